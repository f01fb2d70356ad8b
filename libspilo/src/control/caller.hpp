// The program that gives a command to a cluster. A command blocks the thread of its caller, and runs
// the caller's event loop in the meantime. One thread at a time may use a Caller.
#pragma once

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "control/phases.hpp"
#include "control/stop.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/runtime/call_set.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "spilo/runtime/with_deadline.hpp"

namespace spilo::control {

// Calls std::terminate() with an exception that describes the bug.
[[noreturn]] void terminate_as_stuck() noexcept;

// A running operation. The destructor cancels it and waits until it has ended.
template <class T>
class Pending {
 public:
  Pending(boost::asio::io_context& io, Async<T> operation)
      : io_(io),
        call_(std::make_shared<CallSet>(
            io.get_executor(),
            [this](std::exception_ptr failure) { failure_ = failure; },
            nullptr)) {
    call_->start(spilo::detail::keep(std::move(operation), result_));
  }
  Pending(const Pending&) = delete;
  Pending& operator=(const Pending&) = delete;
  ~Pending() {
    if (done()) return;
    cancel();
    while (!done()) step();
  }

  bool done() const noexcept { return call_->idle(); }
  void cancel() { call_->cancel_all(); }
  Result<T> get() {
    while (!done()) step();
    if (failure_) std::rethrow_exception(failure_);
    return std::move(*result_);
  }

 private:
  void step() {
    if (io_.stopped()) io_.restart();
    if (io_.run_one() == 0 && !done()) terminate_as_stuck();
  }

  boost::asio::io_context& io_;
  std::shared_ptr<CallSet> call_;
  std::optional<Result<T>> result_;
  std::exception_ptr failure_;
};

class Caller {
 public:
  explicit Caller(bool compat) : compat_(compat), clock_(io_.get_executor()) {}
  virtual ~Caller() = default;

  // The progress of a command. Its result is a return value.
  virtual void say(std::string_view line) = 0;
  virtual void announce(std::string_view line) = 0;  // like say(), but the time of day matters
  virtual void note(std::string_view line) = 0;      // a problem that does not end the command
  virtual void phase(const Decision& decision, WallTime start) = 0;  // `start`: of the first one
  // A command that consists of other commands sets this, so that all phases have the same `start`.
  std::optional<WallTime> phases_since;

  // Whether commands have the checks, texts and exit codes of patronictl.
  bool compat() const noexcept { return compat_; }

  // The exit code if the REST API has refused a request. With --compat it is 0, as with patronictl.
  Exit refused(Exit code = Exit::refused) const noexcept { return compat_ ? Exit::done : code; }

  boost::asio::io_context& io() noexcept { return io_; }
  SystemClock& clock() noexcept { return clock_; }
  const SystemClock& clock() const noexcept { return clock_; }
  // The deadline of a step that may take `time`. It is never later than the time of end_at().
  TimePoint in(Duration time) const noexcept { return std::min(end_, clock_.now() + time); }
  void end_at(TimePoint end) noexcept { end_ = end; }

  // Waits until the operation has ended. Other operations go on in the meantime.
  template <class T>
  Result<T> wait(Async<T> operation) {
    Pending<T> pending(io_, std::move(operation));
    return pending.get();
  }
  template <class T>
  std::unique_ptr<Pending<T>> start(Async<T> operation) {
    return std::make_unique<Pending<T>>(io_, std::move(operation));
  }
  // Runs the event loop until the condition holds, but not longer than `until`. Returns false if
  // the condition does not hold by then.
  bool run_until(const std::function<bool()>& condition, TimePoint until);

 private:
  bool compat_;
  TimePoint end_ = TimePoint::max();
  boost::asio::io_context io_{1};
  SystemClock clock_;
};

}  // namespace spilo::control
