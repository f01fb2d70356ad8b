#include "server/server_lock.hpp"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <filesystem>

#include "base/files.hpp"
#include "guard/end_server.hpp"
#include "os/file_descriptor.hpp"
#include "os/forks.hpp"
#include "server/postmaster.hpp"

namespace spilo::pg {
namespace {

// Returns the number of the namespace to which a link such as /proc/1/ns/pid leads. 0: unknown.
off_t namespace_at(const char* link) noexcept {
  struct stat info{};
  return ::stat(link, &info) == 0 ? static_cast<off_t>(info.st_ino) : 0;
}

off_t our_namespace() noexcept {
  return namespace_at("/proc/self/ns/pid");
}

struct flock range(short type, off_t start, off_t length) noexcept {
  return {.l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = length, .l_pid = 0};
}

// A `length` of 0 means all bytes from `start` on.
bool is_locked(int fd, off_t start, off_t length) noexcept {
  auto bytes = range(F_WRLCK, start, length);
  return ::fcntl(fd, F_OFD_GETLK, &bytes) == 0 && bytes.l_type != F_UNLCK;
}

// Linux refuses a read lease on a file that any process has open for writing.
bool is_open_for_writing(const std::string& path) noexcept {
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  // We get a signal if a writer opens the file during the lease. The default, SIGIO, would end this
  // process. SIGURG is ignored.
  return file.get() >= 0 && ::fcntl(file.get(), F_SETSIG, SIGURG) == 0 &&
         ::fcntl(file.get(), F_SETLEASE, F_RDLCK) != 0 && errno == EAGAIN;
}

// Checks only files whose names are numbers: tables and WAL segments.
bool has_writer_in(const std::string& directory) {
  // Network file systems also refuse leases for other reasons.
  constexpr std::uint32_t zfs_magic = 0x2fc12fc1;
  constexpr std::array<std::uint32_t, 6> local{EXT4_SUPER_MAGIC,
                                               XFS_SUPER_MAGIC,
                                               BTRFS_SUPER_MAGIC,
                                               zfs_magic,
                                               TMPFS_MAGIC,
                                               OVERLAYFS_SUPER_MAGIC};
  struct statfs disk{};
  if (::statfs(directory.c_str(), &disk) != 0 ||
      !std::ranges::contains(local, static_cast<std::uint32_t>(disk.f_type)))
    return false;
  return std::ranges::any_of(names_in(directory), [&](const std::string& name) {
    return name.find_first_not_of("0123456789ABCDEF") == std::string::npos &&
           is_open_for_writing(directory + "/" + name);
  });
}

bool has_our_server_lock(const std::string& data_dir) noexcept {
  const FileDescriptor directory(::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  return directory.get() >= 0 && is_locked(directory.get(), our_namespace(), 1);
}

}  // namespace

int open_server_lock(const std::string& data_dir) noexcept {
  const int fd = open_withheld_directory(data_dir);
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

bool has_server_in_container(const std::string& data_dir) {
  guard::DirectoryId id;
  const off_t ours = our_namespace();
  if (ours == 0 || guard::directory_id(data_dir.c_str(), id) != 0) return false;
  return std::ranges::any_of(names_in("/proc"), [&](const std::string& name) {
    if (!guard::is_server_process(std::atoi(name.c_str()), id)) return false;
    // A script such as postgres_backup.sh also passes that check. So look at the first word of the command line.
    const auto line = read_file("/proc/" + name + "/cmdline");
    if (line.has_error()) return false;
    const auto program =
        std::filesystem::path(line->substr(0, line->find_first_of(std::string_view(":\0", 2))))
            .filename();
    if (program != "postgres") return false;
    const off_t theirs = namespace_at(("/proc/" + name + "/ns/pid").c_str());
    return theirs != 0 && theirs != ours;
  });
}

bool has_invisible_server(const std::string& data_dir) {
  if (!exists(data_dir + "/postmaster.pid")) return false;
  // An agent that can see the server must start, and then adopt or end that server.
  if (may_be_server_process(guard::postmaster_pid(data_dir.c_str()))) return false;
  // A program that our last server has started, such as a restore_command, inherits that server's lock
  // and open files.
  if (has_our_server_lock(data_dir)) return false;
  return (has_writer_in(data_dir + "/global") || has_writer_in(data_dir + "/pg_wal")) &&
         !guard::server_processes_exist(data_dir.c_str());
}

std::string foreign_server_advice(const std::string& data_dir) {
  return "PostgreSQL or its agent already uses " + data_dir +
         ", in another container or on the host. A second server would damage the data. First stop "
         "that agent, its server and the programs that the server has started";
}

}  // namespace spilo::pg
