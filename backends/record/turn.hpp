// Lets one of several coroutines do a job, while the others wait for its end.
#pragma once

#include <algorithm>
#include <cstdint>
#include <list>

#include "runtime/signal.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::record {

class Turn {
 public:
  Turn(const boost::asio::any_io_executor& executor, Clock& clock)
      : executor_(executor), clock_(clock) {}

  bool is_taken() const noexcept { return clock_.now() < until_; }
  // The turn ends with end(), or at `until`.
  void take(TimePoint until) noexcept { until_ = until; }
  void end() {
    until_ = TimePoint::min();
    ++ends_;
    for (auto& waiter : waiters_) waiter.notify();
  }
  // Waits until the present turn has ended, or until `deadline`. False: the wait was cancelled.
  boost::asio::awaitable<bool> wait(TimePoint deadline) {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    auto waiting = wait_after(ends_);
    const auto done =
        co_await with_deadline(clock_, std::min(deadline, until_), std::move(waiting));
    co_return done.has_value() || !done.error().is(errc::cancelled);
  }

 private:
  // A coroutine starts later than its call, so the turn may have ended already.
  Async<void> wait_after(std::uint64_t ends) {
    if (ends != ends_) co_return Result<void>();
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    const auto waiter = waiters_.emplace(waiters_.end(), executor_);
    co_await waiter->wait();
    waiters_.erase(waiter);
    co_return Result<void>();
  }

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  std::list<Signal> waiters_;
  TimePoint until_ = TimePoint::min();
  std::uint64_t ends_ = 0;
};

}  // namespace spilo::record
