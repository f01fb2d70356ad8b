#include "kernel.hpp"

#include <fmt/format.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "file_descriptor.hpp"
#include "os/pidfd.hpp"

namespace spilo {
namespace {

std::string problem_of_failed_call(const char* name) {
  const int reason = errno;
  // A shortage passes, and says nothing about the kernel.
  if (reason == EMFILE || reason == ENFILE || reason == ENOMEM) return {};
  return fmt::format(
      "the system call {} fails here ({}), so the agent can't supervise PostgreSQL. Use the kernel "
      "Linux 5.9 or later. In a container or a systemd unit, allow pidfd_open and "
      "pidfd_send_signal in the seccomp profile",
      name,
      std::strerror(reason));
}

}  // namespace

std::string kernel_problem() {
  const FileDescriptor self(open_pidfd(::getpid()));
  if (!self) return problem_of_failed_call("pidfd_open");
  if (::syscall(SYS_pidfd_send_signal, self.get(), 0, nullptr, 0) != 0)
    return problem_of_failed_call("pidfd_send_signal");
  return {};
}

}  // namespace spilo
