// Cancels a coroutine that was started with co_spawn(), with cancellation_type::terminal.
//
//   co_spawn(executor,
//            cancellation->watch(work()),
//            bind_cancellation_slot(cancellation->slot(), done));
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/dispatch.hpp>
#include <boost/asio/post.hpp>
#include <memory>
#include <utility>

namespace spilo {

// A coroutine that is spawned outside of io_context::run() does not start immediately. If it is
// cancelled before it starts, Asio up to 1.28 (Boost 1.83) throws an exception out of run(). So
// this class delays the cancellation until the coroutine has started.
class Cancellation : public std::enable_shared_from_this<Cancellation> {
 public:
  explicit Cancellation(boost::asio::any_io_executor executor) : executor_(std::move(executor)) {}

  boost::asio::cancellation_slot slot() noexcept { return signal_.slot(); }

  template <class T>
  boost::asio::awaitable<T> watch(boost::asio::awaitable<T> work) {
    return begin(shared_from_this(), std::move(work));
  }

  // Sends the signal from the executor's own thread: at once if the caller runs there, otherwise
  // later. Outside of io_context::run(), co_spawn would pass it on later through a raw pointer. If
  // the coroutine ended before that, the signal could reach a coroutine that was started since.
  void emit();

 private:
  template <class T>
  static boost::asio::awaitable<T> begin(std::shared_ptr<Cancellation> self,
                                         boost::asio::awaitable<T> work) {
    self->begun_ = true;
    co_return co_await std::move(work);
  }

  boost::asio::any_io_executor executor_;
  boost::asio::cancellation_signal signal_;
  bool begun_ = false;
};

}  // namespace spilo
