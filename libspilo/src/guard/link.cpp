#include "link.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdlib>
#include <optional>

#include "guard/end_server.hpp"
#include "os/pidfd.hpp"
#include "os/read_file.hpp"
#include "other_view.hpp"

namespace spilo::guard {
namespace {

// Whether a guard that was started for the path `guarded` can end this agent's server. `folder` is
// the guard's directory in /proc. Two different paths can lead to the same directory, through a
// link. In another container, the same path can lead to another directory, and a guard in that
// container can't see this agent's server.
bool guards_here(const std::string& folder,
                 const std::string& guarded,
                 const std::string& data_dir) {
  struct stat theirs{};
  struct stat ours{};
  if (::stat((folder + "ns/pid").c_str(), &theirs) == 0 &&
      ::stat("/proc/self/ns/pid", &ours) == 0 && theirs.st_ino != ours.st_ino)
    return false;
  DirectoryId there, here;
  const int problem = directory_id(data_dir.c_str(), here);
  // Both paths must lead to the same directory. If it does not exist yet, the paths must be equal.
  return directory_id((folder + "root" + guarded).c_str(), there) == problem && there == here &&
         (problem == 0 || guarded == data_dir);
}

// Returns the link to a process if it is a guard of this data directory. The process is recognized
// by its name, its command line and its shared page. The link has no page if the system does not
// let this agent open it. This is so for a guard that an earlier run of the agent has started in
// another user namespace (PrivateUsers=yes in a systemd unit) or with more rights.
std::optional<Link> look_at(int pid, const std::string& data_dir) {
  const std::string folder = fmt::format("/proc/{}/", pid);
  const auto name = read_whole_file(folder + "comm");
  if (!name || *name != "spilo-guard\n") return std::nullopt;
  const auto arguments = read_whole_file(folder + "cmdline");
  const auto first = arguments ? arguments->find('\0') : std::string::npos;
  if (first == std::string::npos) return std::nullopt;
  const std::string guarded = arguments->c_str() + first + 1;
  Link link;
  link.pid = pid;
  link.process.reset(open_pidfd(pid));
  const std::string path = folder + fmt::format("fd/{}", page_fd);
  const FileDescriptor memory(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  struct stat info{};
  if (!memory && (errno == EACCES || errno == EPERM)) {
    const bool ours = ::stat(folder.c_str(), &info) == 0 && info.st_uid == ::geteuid() &&
                      guarded == data_dir && shares_our_processes(folder) &&
                      mounted_at(folder, data_dir) == mounted_at("/proc/self/", data_dir);
    return ours ? std::optional(std::move(link)) : std::nullopt;
  }
  if (!memory || ::fstat(memory.get(), &info) != 0 || info.st_uid != ::geteuid() ||
      info.st_size != static_cast<off_t>(page_bytes) || has_ended(link.process.get()) ||
      !guards_here(folder, guarded, data_dir))
    return std::nullopt;
  link.page = map_page(memory.get());
  if (link.page == nullptr || link.page->magic != page_magic) return std::nullopt;
  return link;
}

}  // namespace

void Link::on_end(boost::asio::posix::stream_descriptor& watcher,
                  std::function<void(boost::system::error_code)> handler) const {
  boost::system::error_code ignored;
  watcher.close(ignored);
  const int copy = ::fcntl(process.get(), F_DUPFD_CLOEXEC, 0);
  if (copy < 0) return;
  watcher.assign(copy, ignored);
  watcher.async_wait(boost::asio::posix::stream_descriptor::wait_read, std::move(handler));
}

GuardPage* map_page(int fd) noexcept {
  void* memory = ::mmap(nullptr, page_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  return memory == MAP_FAILED ? nullptr : static_cast<GuardPage*>(memory);
}

std::vector<Link> find_guards(const std::string& data_dir) {
  std::vector<Link> found;
  DIR* proc = ::opendir("/proc");
  if (proc == nullptr) return found;
  while (const dirent* entry = ::readdir(proc)) {
    if (entry->d_name[0] < '1' || entry->d_name[0] > '9') continue;
    if (auto link = look_at(std::atoi(entry->d_name), data_dir)) found.push_back(std::move(*link));
  }
  ::closedir(proc);
  return found;
}

}  // namespace spilo::guard
