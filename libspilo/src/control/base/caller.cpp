#include "control/base/caller.hpp"

#include <stdexcept>

namespace spilo::control {

void terminate_as_stuck() noexcept {
  try {
    throw std::logic_error("an operation can't complete, because it waits for no event");
  } catch (const std::logic_error&) {
    std::terminate();
  }
}

void cancel_and_await(boost::asio::io_context& io, CallSet& calls) {
  calls.cancel_all();
  while (!calls.idle()) {
    if (io.stopped()) io.restart();
    if (io.run_one_for(std::chrono::milliseconds(10)) > 0) continue;
    if (io.stopped()) terminate_as_stuck();
    // A coroutine misses a cancellation that comes between two of its waits.
    calls.cancel_all();
  }
}

bool Caller::run_until(const std::function<bool()>& condition, TimePoint until) {
  // run_one() waits until something happens. This timer ends the wait at `until` at the latest.
  struct Timer {
    static Async<void> run(Clock& clock, TimePoint at) {
      co_await sleep_until(clock, at);
      co_return Result<void>();
    }
  };
  Pending<void> timer(*io_, Timer::run(clock_, until));
  while (!condition()) {
    if (is_cancelled()) throw Cancelled();
    if (timer.done()) return condition();
    if (io_->stopped()) io_->restart();
    io_->run_one();
  }
  return true;
}

}  // namespace spilo::control
