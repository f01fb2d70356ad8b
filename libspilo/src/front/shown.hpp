// A value that the worker's thread changes, and that other threads read or wait for.
#pragma once

#include <mutex>

#include "bell.hpp"

namespace spilo::front {

template <class T>
class Shown {
 public:
  T get() const {
    const std::lock_guard lock(mutex_);
    return value_;
  }

  template <class Change>
  void change(Change apply) {
    const std::lock_guard lock(mutex_);
    apply(value_);
    changed_.notify_all();
  }

  // Returns the value as soon as it is the wanted one, or at the limit.
  template <class Wanted>
  T wait(Duration limit, Wanted wanted) const {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, limit, [&] { return wanted(value_); });
    return value_;
  }

  // Lets each waiter test its condition again. A signal handler can call this.
  void wake() const noexcept { changed_.notify_all(); }

 private:
  mutable std::mutex mutex_;
  mutable Bell changed_;
  T value_;
};

}  // namespace spilo::front
