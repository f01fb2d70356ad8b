// The program that gives a command to a cluster. A command blocks the thread of its caller, and runs
// the caller's event loop in the meantime. One thread at a time may use a Caller.
#pragma once

#include <algorithm>
#include <atomic>
#include <boost/asio/io_context.hpp>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "control/base/stop.hpp"
#include "model/reported_decisions.hpp"
#include "runtime/call_set.hpp"
#include "runtime/with_deadline.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/runtime/system_clock.hpp"

namespace spilo::control {

// Calls std::terminate() with an exception that describes the bug.
[[noreturn]] void terminate_as_stuck() noexcept;
// Cancels the calls, and runs the event loop until they have ended.
void cancel_and_await(boost::asio::io_context& io, CallSet& calls);

// Each wait throws this once the command is cancelled. So no destructor may wait for a result.
struct Cancelled {};

// A running operation. The destructor cancels it and waits until it has ended.
template <class T>
class Pending {
 public:
  Pending(boost::asio::io_context& io,
          Async<T> operation,
          const std::atomic<bool>* cancelled = nullptr)
      : io_(io),
        cancelled_(cancelled),
        call_(std::make_shared<CallSet>(
            io.get_executor(),
            [this](std::exception_ptr failure) { failure_ = failure; },
            nullptr)) {
    call_->start(spilo::detail::keep(std::move(operation), result_));
  }
  Pending(const Pending&) = delete;
  Pending& operator=(const Pending&) = delete;
  ~Pending() { cancel_and_await(io_, *call_); }

  bool done() const noexcept { return call_->idle(); }
  void cancel() { call_->cancel_all(); }
  Result<T> get() {
    while (!done() && !is_cancelled()) step();
    if (is_cancelled()) throw Cancelled();
    if (failure_) std::rethrow_exception(failure_);
    return std::move(*result_);
  }

 private:
  bool is_cancelled() const noexcept { return cancelled_ != nullptr && *cancelled_; }
  void step() {
    if (io_.stopped()) io_.restart();
    if (io_.run_one() == 0 && !done()) terminate_as_stuck();
  }

  boost::asio::io_context& io_;
  const std::atomic<bool>* cancelled_;
  std::shared_ptr<CallSet> call_;
  std::optional<Result<T>> result_;
  std::exception_ptr failure_;
};

class CommandRecord;

class Caller {
 public:
  explicit Caller(bool compat)
      : Caller(compat, std::make_shared<boost::asio::io_context>(1), nullptr) {}
  // Another thread can set `cancelled`, and must then wake `io`.
  Caller(bool compat,
         std::shared_ptr<boost::asio::io_context> io,
         const std::atomic<bool>* cancelled)
      : compat_(compat), cancelled_(cancelled), io_(std::move(io)), clock_(io_->get_executor()) {}
  virtual ~Caller() = default;

  // The progress of a command. Its result is a return value.
  virtual void say(std::string_view line) = 0;
  virtual void announce(std::string_view line) = 0;  // like say(), but the time of day matters
  virtual void note(std::string_view line) = 0;      // a problem that does not end the command
  virtual void phase(const ReportedDecision& decision,
                     WallTime start) = 0;  // `start`: of the first one
  // A command that consists of other commands sets this, so that all phases have the same `start`.
  std::optional<WallTime> phases_since;
  CommandRecord* record = nullptr;  // null: the list of events gets nothing of this caller

  // Whether commands have the checks, texts and exit codes of patronictl.
  bool compat() const noexcept { return compat_; }

  // The exit code if the REST API has refused a request. With --compat it is 0, as with patronictl.
  Exit refused(Exit code = Exit::refused) const noexcept { return compat_ ? Exit::done : code; }

  boost::asio::io_context& io() noexcept { return *io_; }
  SystemClock& clock() noexcept { return clock_; }
  const SystemClock& clock() const noexcept { return clock_; }
  // The deadline of a step that may take `time`. It is never later than the time of end_at().
  TimePoint in(Duration time) const noexcept { return std::min(end_, clock_.now() + time); }
  void end_at(TimePoint end) noexcept { end_ = end; }

  // Waits until the operation has ended. Other operations go on in the meantime.
  template <class T>
  Result<T> wait(Async<T> operation) {
    Pending<T> pending(*io_, std::move(operation), cancelled_);
    return pending.get();
  }
  template <class T>
  std::unique_ptr<Pending<T>> start(Async<T> operation) {
    return std::make_unique<Pending<T>>(*io_, std::move(operation), cancelled_);
  }
  // Runs the event loop until the condition holds, but not longer than `until`. Returns false if
  // the condition does not hold by then.
  bool run_until(const std::function<bool()>& condition, TimePoint until);

  bool is_cancelled() const noexcept { return cancelled_ != nullptr && *cancelled_; }
  // Cluster counts each change before it is sent, and takes back one that was certainly refused.
  void count_change();
  void uncount_change() noexcept { --changes_; }
  bool may_have_changed() const noexcept { return changes_ > 0; }

 private:
  bool compat_;
  const std::atomic<bool>* cancelled_;
  int changes_ = 0;
  TimePoint end_ = TimePoint::max();
  std::shared_ptr<boost::asio::io_context> io_;
  SystemClock clock_;
};

}  // namespace spilo::control
