#include "server_lock.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace spilo::pg {
namespace {

// 0: unknown.
off_t our_namespace() noexcept {
  struct stat info {};
  return ::stat("/proc/self/ns/pid", &info) == 0 ? static_cast<off_t>(info.st_ino) : 0;
}

struct flock range(short type, off_t start, off_t length) noexcept {
  return {.l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = length, .l_pid = 0};
}

// A `length` of 0 means all bytes from `start` on.
bool is_locked(int fd, off_t start, off_t length) noexcept {
  auto bytes = range(F_WRLCK, start, length);
  return ::fcntl(fd, F_OFD_GETLK, &bytes) == 0 && bytes.l_type != F_UNLCK;
}

}  // namespace

int open_server_lock(const std::string& data_dir) noexcept {
  const int fd = ::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  auto byte = range(F_RDLCK, our_namespace(), 1);
  // A failure is ignored, so that the server also starts on a file system without locks.
  if (fd >= 0 && byte.l_start > 0) ::fcntl(fd, F_OFD_SETLK, &byte);
  return fd;
}

bool has_foreign_server_lock(const std::string& data_dir) noexcept {
  const int fd = ::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return false;
  const off_t ours = our_namespace();
  const bool found = ours > 0 && (is_locked(fd, 0, ours) || is_locked(fd, ours + 1, 0));
  ::close(fd);
  return found;
}

std::string foreign_server_advice(const std::string& data_dir) {
  return "PostgreSQL or its agent already uses " + data_dir +
         ", in another container or on the host. A second server would damage the data. First stop "
         "that agent, its server and the programs that the server has started";
}

}  // namespace spilo::pg
