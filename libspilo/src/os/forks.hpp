// Keeps the library's ports, locks and connections from the children of the program.
//
// Close-on-exec does not help against a worker that is forked without exec(). Its copy of a
// descriptor would keep the port bound or the lock held after the agent has ended or died.
#pragma once

#include <functional>
#include <string>

namespace spilo {

// From now on, each child of fork() has /dev/null in place of the withheld descriptors. Only objects
// that a child can't use call this.
void watch_forks() noexcept;

// Withholds `fd` from children, also from those that call exec(). This ends when `fd` is closed.
// Returns `fd`, and ignores a negative one.
int withhold(int fd) noexcept;

// Calls `open`, and withholds its result. Begins again if another thread has forked between these two
// steps. Use it for a port or a lock, and bind or lock only afterwards.
int open_withheld(const std::function<int()>& open) noexcept;
// The same for a directory that is to be locked.
int open_withheld_directory(const std::string& path) noexcept;

}  // namespace spilo
