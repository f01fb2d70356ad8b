// Types for points in time and durations. The clock type MonotonicTime has no now(): only the
// interface Clock (ports/clock.hpp) tells the time. So the code without I/O cannot read a clock,
// and the simulator can set the time.
#pragma once

#include <chrono>

namespace spilo {

// The time on a clock that starts at an arbitrary value, never jumps, and continues while the
// machine is suspended. In production this is CLOCK_BOOTTIME.
struct MonotonicTime {
  using duration = std::chrono::nanoseconds;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<MonotonicTime>;
  static constexpr bool is_steady = true;
};

using Duration = MonotonicTime::duration;
using TimePoint = MonotonicTime::time_point;

// The date and time of the machine. This clock can jump, so it is used for schedules and display,
// but never for a lease.
using WallTime = std::chrono::sys_time<std::chrono::milliseconds>;

// Converts a duration to seconds, for messages and configuration values.
constexpr double in_seconds(Duration span) noexcept {
  return std::chrono::duration<double>(span).count();
}
// Converts a number of seconds that a user typed. Negative numbers become 0. Larger numbers than
// 1e9 become 1e9, so that the sum of two durations cannot overflow.
constexpr Duration from_seconds(double seconds) noexcept {
  constexpr double most = 1e9;
  if (!(seconds < most)) return std::chrono::seconds(static_cast<std::int64_t>(most));
  return std::chrono::duration_cast<Duration>(
      std::chrono::duration<double>(seconds > 0 ? seconds : 0));
}

}  // namespace spilo
