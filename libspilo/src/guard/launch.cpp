#include "launch.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "os/forks.hpp"
#include "os/pidfd.hpp"
#include "os/spawn.hpp"

namespace spilo::guard {
namespace {

Error system_error(std::string what) {
  const int code = errno;
  return Error(errc::command_failed, fmt::format("{}: {}", what, std::strerror(code)));
}

Result<FileDescriptor> make_page_memory() {
  FileDescriptor memory(::memfd_create("spilo-guard", MFD_CLOEXEC | MFD_ALLOW_SEALING));
  if (!memory || ::ftruncate(memory.get(), page_bytes) != 0 ||
      ::fcntl(memory.get(), F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) != 0)
    return system_error("creating the shared page");
  return memory;
}

// Runs the guard program and waits until its first process ends, for at most options.ready_limit.
// That process forks the guard, and ends when the guard is ready. So the guard itself is not a
// child of the agent.
Result<void> run_program(const std::string& program,
                         const GuardOptions& options,
                         const FileDescriptor& memory) {
  const std::string command = fmt::format("starting {} for {}", program, options.data_dir);
  static_assert(page_fd == 3);
  Spawn order;
  order.program = program;
  order.argv = {"spilo-guard", options.data_dir, options.log_file};
  order.environment = {"PATH=/usr/bin:/bin"};
  order.descriptors = {-1, -1, memory.get()};
  const auto [pid, failed] = spawn(std::move(order));
  if (failed != 0)
    return Error(errc::command_failed, fmt::format("{}: {}", command, std::strerror(failed)));
  const FileDescriptor process(open_pidfd(pid));
  if (!process && errno == ESRCH) return {};  // the application has reaped it already
  const auto watched = process ? Result<void>() : system_error(command + ": pidfd_open");
  pollfd ended{process.get(), POLLIN, 0};
  const auto limit_ms = options.ready_limit / std::chrono::milliseconds(1);
  const bool in_time = process && ::poll(&ended, 1, static_cast<int>(limit_ms)) > 0;
  if (!in_time) ::kill(pid, SIGKILL);
  int status = 0;
  // waitpid() fails if the application reaps all children. `status` then stays 0, and the
  // connection to the guard shows whether it runs.
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (!watched) return watched.error();
  if (in_time && WIFEXITED(status) && WEXITSTATUS(status) == 0) return {};
  return Error(errc::command_failed,
               in_time ? fmt::format("{} ended immediately, with {} {}",
                                     command,
                                     WIFSIGNALED(status) ? "signal" : "status",
                                     WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status))
                       : fmt::format("{} did not get ready within {} ms", command, limit_ms));
}

}  // namespace

Result<FileDescriptor> lock_folder(const std::string& data_dir) {
  const auto slash =
      data_dir.find_last_of('/', data_dir.find_last_not_of('/'));  // "/pg/data/" is in /pg
  const std::string folder = slash == 0 ? "/" : data_dir.substr(0, slash);
  FileDescriptor fd(open_withheld_directory(folder));
  if (!fd) return fd;
  for (int attempt = 0; ::flock(fd.get(), LOCK_EX | LOCK_NB) != 0; ++attempt) {
    if (errno != EWOULDBLOCK && errno != EINTR) return fd;
    if (attempt == 250)
      return Error(
          errc::unavailable,
          fmt::format(
              "guard of {}: another agent or program has held a lock (flock) on {} for 500 ms",
              data_dir,
              folder));
    ::poll(nullptr, 0, 2);
  }
  return fd;
}

Result<Link> launch(const GuardOptions& options,
                    std::uint64_t owner,
                    std::int64_t deadline,
                    const DirectoryId& directory) {
  std::string program = options.program;
  if (program.empty()) {
    const auto found = find_guard_program();
    if (!found) return found.error();
    program = *found;
  }
  auto memory = make_page_memory();
  if (!memory) return memory.error();
  Link next;
  next.page = map_page(memory->get());
  if (next.page == nullptr) return system_error("mapping the shared page");
  auto& page = *next.page;
  page.magic = page_magic;
  page.layout = page_layout;
  page.owner.store(owner);
  page.deadline_ns.store(deadline);
  next.set_directory(directory);
  if (auto started = run_program(program, options, *memory); !started) {
    // The guard itself might still become ready later. It then finds neither an owner nor a
    // deadline, and ends.
    page.deadline_ns.store(deadline_none);
    page.owner.store(owner_leaving);
    return started.error();
  }
  next.pid = page.guard_pid.load();
  next.process.reset(open_pidfd(next.pid));
  if (!next.process)
    return system_error(fmt::format("guard of {}: it died at once", options.data_dir));
  return next;
}

}  // namespace spilo::guard
