#include "doctor/machine_facts.hpp"

#include <glob.h>
#include <sched.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <cstdlib>
#include <filesystem>
#include <set>
#include <sstream>

#include "model/spelling.hpp"
#include "os/host_programs.hpp"
#include "pg/base/files.hpp"
#include "pg/datadir/mounts.hpp"

namespace spilo::doctor {
namespace {

std::vector<std::string> files_matching(const std::string& pattern) {
  std::vector<std::string> out;
  glob_t found{};
  if (::glob(pattern.c_str(), 0, nullptr, &found) == 0)
    out.assign(found.gl_pathv, found.gl_pathv + found.gl_pathc);
  ::globfree(&found);
  return out;
}

// The first two words of each line.
std::vector<std::pair<std::string, std::string>> directives_in(const std::string& text) {
  std::vector<std::pair<std::string, std::string>> out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    auto& [name, value] = out.emplace_back();
    std::istringstream(line) >> name >> value;
    name = lower_case(name);
  }
  return out;
}

bool has_real_time(int guard_pid) {
  if (guard_pid != 0) return (::sched_getscheduler(guard_pid) & ~SCHED_RESET_ON_FORK) == SCHED_RR;

  // Limits, capabilities and cgroups all have a say, so try it. It affects only this thread.
  const sched_param raised{.sched_priority = 1};
  const sched_param usual{};
  if (::sched_setscheduler(0, SCHED_RR, &raised) != 0) return false;
  ::sched_setscheduler(0, SCHED_OTHER, &usual);
  return true;
}

// On Debian, postgresql.service starts only the clusters that have `auto` in their start.conf.
bool plain_unit_starts_server() {
  if (!pg::exists("/usr/bin/pg_ctlcluster")) return true;
  for (const auto& file : files_matching("/etc/postgresql/*/*/start.conf"))
    if (const auto text = pg::read_file(file))
      for (const auto& directive : directives_in(*text))
        if (directive.first == "auto") return true;
  return false;
}

std::vector<std::string> enabled_postgres_units() {
  auto units = pg::names_in("/etc/systemd/system/multi-user.target.wants");
  std::erase_if(units, [](const std::string& unit) {
    if (unit == "postgresql.service") return !plain_unit_starts_server();
    return !unit.starts_with("postgresql@") && !unit.starts_with("postgresql-1");
  });
  return units;
}

// The last `maxslewrate` wins. `rate` is the value before this file.
std::optional<double> slew_after(const std::string& file, std::optional<double> rate, int depth) {
  const auto text = pg::read_file(file);
  if (text.has_error() || depth > 3) return std::nullopt;

  for (const auto& [name, value] : directives_in(*text)) {
    if (name == "maxslewrate") rate = std::atof(value.c_str());
    if (name == "include" || name == "confdir")
      for (const auto& other : files_matching(name == "include" ? value : value + "/*.conf"))
        rate = slew_after(other, rate, depth + 1);
  }
  return rate;
}

// The top directory of the file system that holds `path`. It goes by the device, because the
// sandbox of a systemd unit adds mounts.
std::string volume_of(const std::string& path) {
  std::error_code failed;
  auto top = std::filesystem::canonical(path, failed);
  struct stat own{};
  struct stat above{};
  if (failed || ::stat(top.c_str(), &own) != 0) return {};
  while (top != "/" && ::stat(top.parent_path().c_str(), &above) == 0 && above.st_dev == own.st_dev)
    top = top.parent_path();
  return top.string();
}

std::set<std::string> volumes_of_data(const std::string& data_dir) {
  std::set volumes = {volume_of(data_dir), volume_of(data_dir + "/pg_wal")};
  for (const auto& name : pg::names_in(data_dir + "/pg_tblspc"))
    volumes.insert(volume_of(data_dir + "/pg_tblspc/" + name));
  return volumes;
}

// PostgreSQL can't use the blocks that are reserved for root, so they do not count.
std::optional<int> percent_used(const std::string& volume) {
  struct statvfs disk{};
  if (::statvfs(volume.c_str(), &disk) != 0) return std::nullopt;
  const auto used = disk.f_blocks - disk.f_bfree;
  const auto usable = used + disk.f_bavail;
  if (usable == 0) return std::nullopt;
  return static_cast<int>((100 * used + usable - 1) / usable);
}

std::vector<std::string> mounts_without_fstab(std::set<std::string> volumes) {
  for (const auto& listed : pg::mounts_of("/etc/fstab")) volumes.erase(listed);

  std::vector<std::string> out;
  for (const auto& mounted : pg::mounts_of("/proc/self/mounts"))
    if (volumes.erase(mounted) > 0) out.push_back(mounted);
  return out;
}

}  // namespace

MachineFacts survey_machine(const std::string& data_dir, int guard_pid) {
  MachineFacts out;
  out.real_time = has_real_time(guard_pid);
  out.tools_problem = system_tools_problem(own_search_path());
  const auto volumes = volumes_of_data(data_dir);
  for (const auto& volume : volumes)
    if (const auto percent = percent_used(volume)) out.percent_used[volume] = *percent;
  out.has_systemd = pg::exists("/run/systemd/system");
  if (!out.has_systemd) return out;

  out.postgres_units = enabled_postgres_units();
  out.unlisted_mounts = mounts_without_fstab(volumes);
  const auto selinux_mode = pg::read_file("/sys/fs/selinux/enforce");
  out.selinux_enforces = selinux_mode.has_value() && selinux_mode->starts_with('1');

  constexpr double default_of_chrony = 83333;
  for (const char* file : {"/etc/chrony.conf", "/etc/chrony/chrony.conf"})
    if (pg::exists(file)) out.chrony_file = file;
  if (!out.chrony_file.empty()) out.slew_ppm = slew_after(out.chrony_file, default_of_chrony, 0);
  return out;
}

}  // namespace spilo::doctor
