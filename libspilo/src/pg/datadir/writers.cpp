#include "datadir/writers.hpp"

#include <fmt/format.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <set>
#include <vector>

#include "base/files.hpp"
#include "guard/end_server.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

namespace {

// True if this process is a pg_basebackup or pg_rewind that writes to `directory`, or belongs to a
// configured program that does.
bool writes_there(const std::string& process, const std::string& directory) {
  const std::string end(1, '\0');
  const auto words = read_file(process + "/cmdline");
  if (words.has_error()) return false;
  if (words->contains("--pgdata=" + directory + end)) return true;
  if (words->contains("pg_rewind") && words->contains(end + "-D" + end + directory + end))
    return true;
  // The environment of other users' processes can't be read. So these processes do not count as
  // writers.
  const auto environment = read_file(process + "/environ");
  return environment.has_value() &&
         (end + *environment).contains(fmt::format("{}{}={}{}", end, writes_to, directory, end));
}

// True if `path` leads this process and the agent through no common directory. The agent of a host
// sees the processes of all containers, and these often use the same path for their own data.
bool has_other_files(const std::string& process, std::string path) {
  for (path = from_root(path);; path = parent_of(path)) {
    guard::DirectoryId ours;
    guard::DirectoryId theirs;
    const int problem =
        guard::directory_id(fmt::format("{}/root{}", process, path).c_str(), theirs);
    if (problem != 0 && problem != ENOENT) return false;
    if (problem == 0 && guard::directory_id(path.c_str(), ours) == 0 && ours == theirs)
      return false;
    if (path == parent_of(path)) return true;
  }
}

std::vector<pid_t> writers_of(const std::string& directory) {
  std::vector<pid_t> out;
  for (const auto& name : names_in("/proc")) {
    if (name[0] < '1' || name[0] > '9') continue;
    const auto process = "/proc/" + name;
    if (writes_there(process, directory) && !has_other_files(process, directory))
      out.push_back(static_cast<pid_t>(std::atol(name.c_str())));
  }
  return out;
}

}  // namespace

// Programs that a dead agent started can continue for a long time. They open files by path. If
// their directory is replaced meanwhile, they would write into the new one.
void end_writers_of(const std::string& directory) {
  std::set<pid_t> killed;
  // A killed process might have started another one just before its end. The next round finds the
  // new one.
  for (int rounds_left = 10; rounds_left > 0; --rounds_left) {
    auto found = writers_of(directory);
    std::erase_if(found, [&](pid_t pid) { return killed.contains(pid); });
    if (found.empty()) return;
    for (const auto pid : found) ::kill(pid, SIGKILL);
    for (const auto pid : found) reap_killed(pid);  // tried once: a hung disk may hold it for ever
    killed.insert(found.begin(), found.end());
  }
}

}  // namespace spilo::pg
