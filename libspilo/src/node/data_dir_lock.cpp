#include "node/data_dir_lock.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "guard/end_server.hpp"
#include "os/forks.hpp"
#include "pg/server/server_lock.hpp"

namespace spilo::node {

namespace {

int lock(int fd) noexcept {
  int failed = 0;
  do {
    failed = ::flock(fd, LOCK_EX | LOCK_NB) == 0 ? 0 : errno;
  } while (failed == EINTR);
  return failed;
}

// Creates missing parent folders of the data directory, as initdb does. Errors are ignored here,
// because a later check shows whether the data directory can be used.
void make_parents(const std::string& path) noexcept {
  for (auto slash = path.find('/', 1); slash != path.npos; slash = path.find('/', slash + 1))
    ::mkdir(path.substr(0, slash).c_str(), 0700);
}

}  // namespace

Result<DataDirLock> DataDirLock::take(const std::string& data_dir) {
  std::string path = data_dir;
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  make_parents(path);
  const auto file = path + ".lock";
  int fd = open_withheld(
      [&] { return ::open(file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600); });
  const bool has_text = fd >= 0;
  if (!has_text) fd = open_withheld_directory(path);
  if (fd < 0)
    return Error(
        errc::unavailable,
        fmt::format("neither {} nor {} can be opened: {}", file, path, std::strerror(errno)));
  DataDirLock held;
  held.fd_.reset(fd);
  int failed = lock(fd);
  // Two containers can share the data directory without sharing its parent folder, which contains
  // the lock file. So lock the data directory, too.
  if (has_text && failed == 0) {
    held.directory_.reset(open_withheld_directory(path));
    if (held.directory_ && lock(held.directory_.get()) == EWOULDBLOCK)
      return Error(
          errc::conflict,
          fmt::format("another agent, of another host or container, manages {}: two agents on one "
                      "data directory; end one of them",
                      path));
  }
  if (failed == EWOULDBLOCK) {
    char owner[32] = {};
    if (!has_text || ::pread(fd, owner, sizeof owner - 1, 0) < 0) owner[0] = '\0';
    owner[std::strcspn(owner, "\n")] = '\0';
    return Error(errc::conflict,
                 fmt::format("another agent{}{} manages {}: two agents on one data directory; end "
                             "one of them",
                             owner[0] != '\0' ? ", process " : "",
                             owner,
                             path));
  }
  // No process of a container can stop or kill its first process, and the container ends with it.
  if (guard::DirectoryId id; guard::postmaster_pid(path.c_str()) == 1 &&
                             guard::directory_id(path.c_str(), id) == 0 &&
                             guard::is_server_process(1, id))
    return Error(errc::conflict,
                 fmt::format("the server of {} is the first process of this container, so an agent "
                             "can't stop it; make the agent the container's command instead",
                             path));
  if (pg::has_foreign_server_lock(path) || pg::has_server_in_container(path) ||
      pg::has_invisible_server(path))
    return Error(errc::conflict, pg::foreign_server_advice(path));
  if (failed != 0)
    return Error(
        errc::unavailable,
        fmt::format("{} can't be locked: {}", has_text ? file : path, std::strerror(failed)));
  if (has_text && ::ftruncate(fd, 0) == 0) {
    const auto owner = fmt::format("{}\n", ::getpid());
    // Write our process id for people who look into the file. The lock does not depend on it.
    [[maybe_unused]] const auto n = ::pwrite(fd, owner.data(), owner.size(), 0);
  }
  return held;
}

}  // namespace spilo::node
