#include "server/server_module.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <filesystem>

#include "base/files.hpp"
#include "base/warn_of.hpp"
#include "guard/places.hpp"
#include "pg/base/connection.hpp"

namespace spilo::pg {
namespace {

bool allows_code(const std::string& directory) {
  struct statvfs volume{};
  return ::statvfs(directory.c_str(), &volume) == 0 && (volume.f_flag & ST_NOEXEC) == 0;
}

// In a directory such as /tmp, another user could have created the file, and could change it.
bool belongs_to_this_user(const std::string& path) {
  struct stat info{};
  return ::lstat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && info.st_uid == ::geteuid();
}

}  // namespace

Result<std::string> find_module(int major) {
  const auto name = fmt::format("spilo-module-{}.so", major);
  for (const auto& guard : guard::places_of_program()) {
    auto path = from_root(std::filesystem::path(guard).replace_filename(name));
    if (::access(path.c_str(), R_OK) == 0) return path;
  }
  return Error(errc::not_found,
               fmt::format("the server module {} is not beside spilo-guard: install a package "
                           "spilo that has it, or build libspilo with the server headers of "
                           "PostgreSQL {}",
                           name,
                           major));
}

void ServerModule::read_installed() {
  if (major_ == programs_.major()) return;
  const auto path = find_module(programs_.major());
  const auto content = path.has_value() ? read_file(*path) : path;
  missing_ = content.has_value() ? "" : content.error().detail();
  major_ = content.has_value() ? programs_.major() : 0;
  if (content.has_error()) return;
  installed_ = *path;
  content_ = *content;
}

boost::asio::awaitable<void> ServerModule::prepare(TimePoint deadline) {
  files_.clear();
  refusal_.clear();
  read_installed();
  if (major_ == 0) {
    log_.warning("PostgreSQL starts without the server module: {}", missing_);
    co_return;
  }
  files_.push_back(installed_);

  // A copy inside the data directory would reach backups and other nodes.
  const auto copy = from_root(places_.beside() + ".module.so");
  if (!places_.inside().empty() || !allows_code(parent_of(copy))) co_return;
  std::vector<NewFile> files(1);
  files[0].path = copy;
  files[0].content = content_;
  const auto written = co_await writer_.write(std::move(files), deadline);
  warn_of(log_, written);
  if (written.has_value() && belongs_to_this_user(copy)) files_.push_back(copy);
}

std::vector<std::string> ServerModule::added_to(std::vector<std::string> arguments) const {
  if (files_.empty()) return arguments;
  // Quote only where the list needs it: `pg_ctl restart` can't repeat an argument with quotes.
  const auto& file = files_.back();
  const bool plain = !file.contains(',');
  arguments.push_back("--shared_preload_libraries=" + (plain ? file : sql_identifier(file)));
  return arguments;
}

// In each language, PostgreSQL names the file that it can't load.
bool ServerModule::choose_other(const std::string& messages) {
  if (files_.empty()) return false;
  const auto name = std::filesystem::path(files_.back()).filename().string();
  if (!messages.contains(name)) return false;
  files_.pop_back();
  if (!files_.empty()) return true;

  refusal_ = fmt::format(
      "PostgreSQL can't load the server module: {}; install PostgreSQL's latest minor version, or "
      "build libspilo with the server headers of this PostgreSQL",
      messages);
  log_.warning("{}. PostgreSQL starts without the module", refusal_);
  major_ = 0;  // the next start reads the file again
  return true;
}

void ServerModule::report(NodeView& view) {
  if (refusal_.empty()) read_installed();
  if (view.has_module) return;
  view.module_problem = refusal_.empty() ? missing_ : refusal_;
  if (!view.module_problem.empty()) return;

  auto reason = json::Value::object();
  reason.set("old_value", "off").set("new_value", "on");
  view.pending_restart_reason.set("spilo.module", reason);
  view.pending_restart = true;
}

}  // namespace spilo::pg
