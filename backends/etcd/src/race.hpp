// Coroutines that run side by side for one caller. Private.
#pragma once

#include <boost/asio/steady_timer.hpp>
#include <exception>
#include <memory>

#include "runtime/call_set.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::etcd {

// The runners may use the caller's local variables, because the caller awaits finish() before it
// returns. The caller must have switched throw_if_cancelled off.
class Race {
 public:
  Race(const boost::asio::any_io_executor& executor, Clock& clock);
  ~Race() { runners_->abandon(); }
  Race(const Race&) = delete;
  Race& operator=(const Race&) = delete;

  // A cancellation does not throw in the runner.
  void start(boost::asio::awaitable<void> runner);
  bool is_running() const noexcept { return !runners_->idle(); }
  // Waits until a runner ends, at most until `until`. False: the caller was cancelled, or a runner
  // has thrown.
  boost::asio::awaitable<bool> wait(TimePoint until);
  // Cancels the remaining runners, and waits for their end. Throws if a runner has thrown.
  boost::asio::awaitable<void> finish();

 private:
  Async<void> next_end();

  Clock& clock_;
  boost::asio::steady_timer ended_;  // never fires; cancelled when a runner ends
  bool has_news_ = false;            // a runner has ended since the last wait()
  std::exception_ptr failure_;
  std::shared_ptr<CallSet> runners_;
};

}  // namespace spilo::etcd
