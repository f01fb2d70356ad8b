// A signal that wakes up a waiting coroutine and is never lost: after a notify() without a waiter,
// the next wait() returns immediately. Several notifications before a wait count as one.
#pragma once

#include <boost/asio/any_completion_handler.hpp>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/associated_cancellation_slot.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/system/error_code.hpp>
#include <optional>
#include <tuple>
#include <utility>

namespace spilo {

// Use it from one strand only, with one waiter at a time. While a coroutine waits, the owner must
// keep the signal alive, or call abandon() before destroying it.
class Signal {
 public:
  explicit Signal(boost::asio::any_io_executor executor) : executor_(std::move(executor)) {}
  Signal(const Signal&) = delete;
  Signal& operator=(const Signal&) = delete;

  void notify() {
    if (waiter_) {
      complete({});
    } else {
      notified_ = true;
    }
  }

  // Waits for notify(). Returns false if the wait was cancelled.
  boost::asio::awaitable<bool> wait();

  // Destroys the waiting coroutine. Call this when the coroutine is no longer needed. The coroutine
  // might hold a shared_ptr to the object that contains this signal. Without abandon(), the two
  // would then keep each other alive.
  void abandon() {
    // Move the handler to a local variable first. Destroying the handler also destroys the
    // coroutine, and the destructors of the coroutine's local variables might call functions of
    // this signal.
    const std::optional<Handler> gone(std::move(waiter_));
    waiter_.reset();
  }

 private:
  using Handler = boost::asio::any_completion_handler<void(boost::system::error_code)>;

  void begin(Handler handler);
  void complete(boost::system::error_code ec);

  boost::asio::any_io_executor executor_;
  std::optional<Handler> waiter_;
  bool notified_ = false;
};

}  // namespace spilo
