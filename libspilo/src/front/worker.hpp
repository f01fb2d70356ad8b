// The thread on which an object of the front door runs its coroutines, and the blocking calls that
// lead there. No code of the program runs on this thread: see callbacks.hpp.
//
//   struct Thing::Impl {
//     ~Impl() { worker.close(); callbacks.close(); }
//     front::Worker worker;  // first, because the members below use its executor
//     front::Callbacks callbacks;
//     OpenedStore store;
//   };
#pragma once

#include <atomic>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/awaitable.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "failure.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::front {

// from_seconds() prevents an overflow with TimeLimit::max().
constexpr Duration span_of(TimeLimit limit) noexcept {
  return from_seconds(std::chrono::duration<double>(limit).count());
}

class Worker {
 public:
  // Throws a std::runtime_error if the process can have no further thread or descriptor.
  Worker();
  ~Worker();

  boost::asio::any_io_executor executor() const noexcept;
  // Any thread can call now() of this clock.
  Clock& clock() const noexcept;
  // The time at which this limit passes if it begins now.
  TimePoint deadline(TimeLimit limit) const noexcept;

  // Runs `work` on the worker's thread and waits for its result. Any other thread can call this.
  // `work` gets the deadline and should keep it, because its own error tells more than ours. If it
  // has no result a second later, it is cancelled, and the call returns Code::timed_out. So `work`
  // can outlive the call, and must capture by value. It lives until its coroutine has ended.
  // To end the wait early, set `*cancelled` and call wake(). Work that has begun then goes on.
  template <class T>
  Expected<T> call(TimeLimit limit,
                   std::function<Async<T>(TimePoint deadline)> work,
                   const std::atomic<bool>* cancelled = nullptr) {
    const auto result = std::make_shared<std::optional<Result<T>>>();
    const auto until = deadline(limit);
    const auto ended = wait_for(
        until,
        [work = std::move(work), result, until] { return keep(work(until), *result); },
        cancelled);
    if (!ended) return ended.error();
    return expected_of(std::move(**result));
  }

  // A signal handler can call this.
  void wake() noexcept;

  // Starts `work` on the worker's thread, and returns at once. Any thread can call this. The
  // coroutine runs until it ends or close() cancels it.
  using Work = std::function<boost::asio::awaitable<void>()>;
  void start(Work work);
  // Queues a function for the worker's thread. After close() it does nothing.
  void post(std::function<void()> function);

  // Cancels all coroutines with cancellation_type::terminal, waits for their end, and ends the
  // thread. The caller can then destroy the objects that use the executor. Calls that wait, and
  // later calls, return Code::cancelled. Call it from one thread at a time.
  void close();

 private:
  template <class T>
  static boost::asio::awaitable<void> keep(Async<T> work, std::optional<Result<T>>& result) {
    result.emplace(co_await std::move(work));
  }
  Expected<void> wait_for(TimePoint deadline, Work work, const std::atomic<bool>* cancelled);

  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace spilo::front
