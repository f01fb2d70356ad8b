#include "backup/tool/launchers.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "backup/tool/system_calls.hpp"
#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "config/archiving.hpp"
#include "model/shell_word.hpp"
#include "os/host_programs.hpp"

namespace backup {

using namespace common;

// Extensions such as pg_cron, TimescaleDB and pglogical run their jobs in background workers, and reach
// other servers from there. An agent allows at least two workers, and only a later argument overrides
// its value.
std::string write_launcher(const std::string& directory,
                           int major,
                           const std::string& postgres,
                           bool may_connect) {
  namespace fs = std::filesystem;
  const auto out = fs::path(directory) / std::to_string(major) / "bin";
  const bool is_in_path = !postgres.contains('/');
  const fs::path real =
      is_in_path ? spilo::find_executable(postgres, spilo::own_search_path()) : postgres;
  fs::create_directories(out);
  for (const auto& entry : fs::directory_iterator(real.parent_path()))
    fs::create_symlink(entry.path(), out / entry.path().filename());

  const auto file = (out / launcher_name).string();
  const auto guard = spilo::shell_word(spilo::config::backup_program()) + " without-connections ";
  write_or_throw(
      file,
      fmt::format("#!/bin/sh\n[ \"$1\" != -D ] || set -- \"$@\" --max_worker_processes=0\n"
                  "exec {}{} \"$@\"\n",
                  may_connect ? "" : guard,
                  spilo::shell_word(real.string())));
  if (::chmod(file.c_str(), 0700) != 0 || ::access(file.c_str(), X_OK) != 0)
    fail("{} can't be run; choose a directory on a volume without noexec", file);
  return out;
}

void become_without_connections(const Words& command) {
  if (replace_system_call(SYS_connect, EPERM)) become(command);
  fmt::print(stderr,
             "the copy can't be kept from other servers, because seccomp fails: {}\n",
             std::strerror(errno));
  ::_exit(1);
}

}  // namespace backup
