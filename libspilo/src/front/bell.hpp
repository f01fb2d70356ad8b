// A condition variable that a signal handler can notify. The notifier needs no mutex: a waiter misses
// no change of an atomic variable that comes before notify_all().
#pragma once

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <climits>
#include <mutex>

#include "spilo/core/time.hpp"

namespace spilo::front {

class Bell {
 public:
  void notify_all() noexcept {
    ++rings_;
    ::syscall(SYS_futex, &rings_, FUTEX_WAKE_PRIVATE, INT_MAX, nullptr, nullptr, 0);
  }

  template <class Wanted>
  void wait_for(std::unique_lock<std::mutex>& lock, Duration limit, Wanted wanted) {
    using namespace std::chrono;
    const auto began = steady_clock::now();

    for (auto heard = rings_.load(); !wanted(); heard = rings_.load()) {
      const auto left = std::min<nanoseconds>(limit - (steady_clock::now() - began), 24h);
      if (left <= 0ns) return;

      const timespec span{.tv_sec = left / 1s, .tv_nsec = (left % 1s).count()};
      lock.unlock();
      ::syscall(SYS_futex, &rings_, FUTEX_WAIT_PRIVATE, heard, &span, nullptr, 0);
      lock.lock();
    }
  }

 private:
  std::atomic<unsigned> rings_ = 0;
};

}  // namespace spilo::front
