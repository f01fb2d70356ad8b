// Descriptors of processes. Unlike an id, such a descriptor never stands for a later process.
#pragma once

#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace spilo {

// Returns a descriptor that becomes readable when the process ends; -1 if the process has already
// gone.
inline int open_pidfd(pid_t pid) noexcept {
  return static_cast<int>(::syscall(SYS_pidfd_open, pid, 0));
}

// True if the process of `pidfd` has ended. Call this after every wait for the descriptor. The wait
// can also complete because of an earlier, closed descriptor that had the same number.
inline bool has_ended(int pidfd) noexcept {
  pollfd entry{pidfd, POLLIN, 0};
  return pidfd < 0 || ::poll(&entry, 1, 0) > 0;
}

}  // namespace spilo
