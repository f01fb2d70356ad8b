// What an Agent or a LeaderElection does not share with its clones.
#pragma once

#include <algorithm>
#include <atomic>

#include "callbacks.hpp"
#include "worker.hpp"

namespace spilo::front {

struct Handle {
  // Waits for the last callback, until the deadline or a cancellation.
  void flush(Callbacks& callbacks, const Worker& worker, TimePoint deadline) const {
    while (!cancelled) {
      const Duration left = deadline - worker.clock().now();
      const auto step = std::min<Duration>(left, std::chrono::milliseconds(20));
      if (left <= Duration{} || callbacks.flush(step)) return;
    }
  }

  std::atomic<bool> cancelled = false;
  bool is_clone = false;
};

}  // namespace spilo::front
