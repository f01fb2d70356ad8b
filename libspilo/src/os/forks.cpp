#include "forks.hpp"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>

namespace spilo {
namespace {

// The kernel keeps the mark with the open file, as its signal for O_ASYNC. So no list of numbers
// becomes outdated when Asio or libpq closes a socket. The signal is never sent, because these
// descriptors lack O_ASYNC. The C library reserves this number, so the program does not use it.
constexpr int withheld_mark = 33;

// These are atomics, so that fork() never waits for a thread of the library.
std::atomic<int> highest_withheld = -1;
std::atomic<unsigned> forks_begun = 0;
std::atomic<unsigned> forks_ended = 0;

// Runs in the child. The numbers stay in use, because a destructor there may still close them.
void drop_withheld() noexcept {
  const int before = errno;
  forks_ended = forks_begun.load();

  const int null = ::open("/dev/null", O_RDWR | O_CLOEXEC);
  for (int fd = highest_withheld.exchange(-1); fd >= 0; --fd)
    if (::fcntl(fd, F_GETSIG) == withheld_mark && ::dup3(null, fd, O_CLOEXEC) < 0) ::close(fd);
  ::close(null);

  errno = before;
}

}  // namespace

void watch_forks() noexcept {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  ::pthread_once(
      &once, [] { ::pthread_atfork([] { ++forks_begun; }, [] { ++forks_ended; }, drop_withheld); });
}

int withhold(int fd) noexcept {
  if (fd < 0) return fd;

  int highest = highest_withheld;
  while (highest < fd && !highest_withheld.compare_exchange_weak(highest, fd)) continue;
  ::fcntl(fd, F_SETFD, FD_CLOEXEC);
  ::fcntl(fd, F_SETSIG, withheld_mark);
  return fd;
}

int open_withheld(const std::function<int()>& open) noexcept {
  // A program that forks all the time must not hold up the lease.
  for (int attempts_left = 250;; --attempts_left) {
    const unsigned ended = forks_ended;
    const int fd = withhold(open());
    if (fd < 0 || forks_begun == ended || attempts_left == 0) return fd;

    ::close(fd);
    ::poll(nullptr, 0, 1);
  }
}

int open_withheld_directory(const std::string& path) noexcept {
  return open_withheld([&] { return ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC); });
}

}  // namespace spilo
