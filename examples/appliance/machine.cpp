#include "machine.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sched.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <limits>
#include <optional>
#include <sstream>

#include "variables.hpp"

namespace appliance {
namespace {

namespace fs = std::filesystem;

constexpr const char* system_ids = "/system_identifiers";

std::string first_line(const std::string& path) {
  std::ifstream file(path);
  std::string out;
  std::getline(file, out);
  return out;
}

std::optional<double> number(std::string_view text) {
  double out = 0;
  const auto read = std::from_chars(text.data(), text.data() + text.size(), out);
  return read.ec == std::errc() ? std::optional(out) : std::nullopt;  // "max" means no limit
}

// Returns the directories of this process's control group and of all groups above it. In a
// container, the path from /proc/self/cgroup might not exist below the mount point. Then the mount
// point itself is the container's group.
std::vector<std::string> control_groups(const std::string& root, const std::string& controller) {
  const auto mount = root + "/sys/fs/cgroup" + (controller.empty() ? "" : "/" + controller);
  std::ifstream groups(root + "/proc/self/cgroup");
  std::string path;
  for (std::string line; std::getline(groups, line);) {
    const auto names = line.find(':');
    const auto rest = line.find(':', names + 1);
    if (names == line.npos || rest == line.npos) continue;
    const auto controllers = "," + line.substr(names + 1, rest - names - 1) + ",";
    if (controllers == ",,"
            ? controller.empty()
            : !controller.empty() && controllers.find("," + controller + ",") != line.npos)
      path = line.substr(rest + 1);
  }
  std::vector<std::string> out;
  for (; path.size() > 1; path.resize(path.rfind('/'))) out.push_back(mount + path);
  out.push_back(mount);
  return out;
}

// Returns the first address that other machines can reach, preferably IPv4. Skips link-local IPv6
// addresses, which other machines cannot use without an interface name.
std::string first_address() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return {};
  std::string out;
  for (const int family : {AF_INET, AF_INET6})
    for (const auto* at = all; at != nullptr && out.empty(); at = at->ifa_next) {
      if (at->ifa_addr == nullptr || at->ifa_addr->sa_family != family ||
          (at->ifa_flags & IFF_LOOPBACK) != 0 || (at->ifa_flags & IFF_UP) == 0)
        continue;
      const void* address = &reinterpret_cast<const sockaddr_in*>(at->ifa_addr)->sin_addr;
      if (family == AF_INET6) {
        const auto& six = reinterpret_cast<const sockaddr_in6*>(at->ifa_addr)->sin6_addr;
        if (IN6_IS_ADDR_LINKLOCAL(&six)) continue;
        address = &six;
      }
      std::array<char, INET6_ADDRSTRLEN> text{};
      if (::inet_ntop(family, address, text.data(), text.size()) != nullptr) out = text.data();
    }
  ::freeifaddrs(all);
  return out;
}

std::map<int, std::string> installed_engines() {
  std::map<int, std::string> out;
  std::error_code failed;
  for (const auto& entry : fs::directory_iterator("/usr/lib/postgresql", failed)) {
    const auto major = number(entry.path().filename().string());
    const auto programs = (entry.path() / "bin").string();
    if (major && ::access((programs + "/postgres").c_str(), X_OK) == 0)
      out[static_cast<int>(*major)] = programs;
  }
  return out;
}

}  // namespace

std::int64_t memory_mib(const std::string& root) {
  double bytes = std::numeric_limits<double>::max();
  std::ifstream machine(root + "/proc/meminfo");
  std::string word;
  for (double kib = 0; machine >> word;)
    if (word == "MemTotal:" && machine >> kib) bytes = kib * 1024;
  for (const auto& [controller, file] :
       {std::pair("memory", "memory.limit_in_bytes"), std::pair("", "memory.max")})
    for (const auto& group : control_groups(root, controller))
      if (const auto limit = number(first_line(group + "/" + file)))
        bytes = std::min(bytes, *limit);
  return bytes == std::numeric_limits<double>::max() ? 0
                                                     : static_cast<std::int64_t>(bytes / 1048576);
}

int processors(const std::string& root) {
  cpu_set_t usable;
  double out = ::sched_getaffinity(0, sizeof usable, &usable) == 0 ? CPU_COUNT(&usable) : 1;
  const auto limit = [&](std::optional<double> quota, std::optional<double> period) {
    if (quota && period && *quota > 0 && *period > 0) out = std::min(out, *quota / *period);
  };
  for (const auto& group : control_groups(root, "cpu"))
    limit(number(first_line(group + "/cpu.cfs_quota_us")),
          number(first_line(group + "/cpu.cfs_period_us")));
  for (const auto& group : control_groups(root, "")) {
    std::istringstream both(first_line(group + "/cpu.max"));
    std::string quota, period;
    both >> quota >> period;
    limit(number(quota), number(period));
  }
  return std::max(1, static_cast<int>(std::ceil(out)));
}

int data_major(const std::string& data_dir) {
  return static_cast<int>(number(first_line(data_dir + "/PG_VERSION")).value_or(0));
}

void note_system_id(const std::string& data_dir, const std::string& system_id) {
  if (had_system_id(data_dir, system_id)) return;
  const int fd = ::open(
      (data_dir + system_ids).c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_DSYNC, 0600);
  if (fd < 0) return;  // the next call tries again
  ::dprintf(fd, "%s\n", system_id.c_str());
  ::close(fd);
}

bool had_system_id(const std::string& data_dir, const std::string& system_id) {
  return !system_id.empty() &&
         ("\n" + read_text(data_dir + system_ids)).find("\n" + system_id + "\n") !=
             std::string::npos;
}

Facts read_facts() {
  Facts out;
  std::array<char, 256> host{};
  if (::gethostname(host.data(), host.size() - 1) == 0) out.host_name = host.data();
  out.address = first_address();
  out.memory_mib = memory_mib();
  out.processors = processors();
  struct statvfs shared {};
  if (::statvfs("/dev/shm", &shared) == 0)
    out.shared_memory_mib = static_cast<std::int64_t>(
        (shared.f_blocks * shared.f_frsize + 1048575) >> 20);  // rounded up: 0 means "not known"
  out.engines = installed_engines();
  return out;
}

std::string read_text(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  return std::string(std::istreambuf_iterator<char>(file), {});
}

bool write_private(const std::string& path, std::string_view text) {
  const auto fresh = path + ".new";
  ::unlink(fresh.c_str());
  const int fd = ::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
  const bool written =
      fd >= 0 && ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size());
  if (fd >= 0) ::close(fd);
  if (written && ::rename(fresh.c_str(), path.c_str()) == 0) return true;
  std::printf("spilo-appliance: can't write %s: %s\n", path.c_str(), std::strerror(errno));
  return false;
}

std::vector<std::string> read_secret_files(spilo::config::Environment& environment) {
  std::vector<std::string> problems;
  const auto read = [&](const std::string& secret) {
    const auto name = secret + "_FILE";
    const auto given = environment.find(name);
    if (given == environment.end() || given->second.empty()) return;
    auto& value = environment[secret];
    if (!value.empty()) {
      problems.push_back(fmt::format("{}: stands beside {}; keep one of them", name, secret));
      return;
    }
    value = first_line(given->second);
    if (value.ends_with('\r')) value.pop_back();
    if (!value.empty()) return;
    problems.push_back(fmt::format("{}: can't read a password from {}", name, given->second));
    value = "unreadable";  // otherwise a second error would say that the password is not set
  };
  for (const auto& row : variables())
    if (row.type == Type::secret)
      for (const char* prefix : {"", "CLONE_"}) read(prefix + std::string(row.name));
  return problems;
}

}  // namespace appliance
