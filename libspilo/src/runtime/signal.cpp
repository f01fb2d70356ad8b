#include "runtime/signal.hpp"

namespace spilo {

boost::asio::awaitable<bool> Signal::wait() {
  if (std::exchange(notified_, false)) co_return true;
  constexpr auto token = boost::asio::as_tuple(boost::asio::use_awaitable);
  const auto result =
      co_await boost::asio::async_initiate<decltype(token), void(boost::system::error_code)>(
          [this](auto handler) { begin(std::move(handler)); }, token);
  co_return !std::get<0>(result);
}

void Signal::begin(Handler handler) {
  // Use the cancellation slot of the type-erased `handler`. Asio itself already uses the slot of
  // the original handler, and each slot holds only one function.
  auto slot = boost::asio::get_associated_cancellation_slot(handler);
  waiter_.emplace(std::move(handler));
  if (slot.is_connected())
    slot.assign([this](boost::asio::cancellation_type) {
      if (waiter_) complete(boost::asio::error::operation_aborted);
    });
}

// The handler is posted, not called directly. A direct call would run the waiting coroutine
// before notify() returns, while its caller is not prepared for other code.
void Signal::complete(boost::system::error_code ec) {
  Handler handler(std::move(*waiter_));
  waiter_.reset();
  auto slot = boost::asio::get_associated_cancellation_slot(handler);
  if (slot.is_connected()) slot.clear();
  boost::asio::post(executor_,
                    [handler = std::move(handler), ec]() mutable { std::move(handler)(ec); });
}

}  // namespace spilo
