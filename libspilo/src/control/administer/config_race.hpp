// Lets a merge into the configuration try again after another client has written first.
#pragma once

#include <random>

#include "control/base/caller.hpp"

namespace spilo::control {

// Waits for a random time, so that the clients do not meet again. Returns false if the caller must
// give up. `attempt` counts from 1.
inline bool pause_after_conflict(Caller& caller, int attempt) {
  using std::chrono::milliseconds;
  constexpr int most_attempts = 40;
  std::random_device dice;
  const milliseconds pause(dice() % static_cast<unsigned>(10 * attempt));
  // An attempt at the end of the time limit would turn a refusal into an unknown outcome.
  const Duration needed = pause + milliseconds(500);
  const TimePoint now = caller.clock().now();
  if (attempt >= most_attempts || caller.in(needed) < now + needed) return false;
  caller.run_until([] { return false; }, now + pause);
  return true;
}

}  // namespace spilo::control
