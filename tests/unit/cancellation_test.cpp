#include "runtime/cancellation.hpp"

#include <doctest/doctest.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/redirect_error.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "runtime/call_set.hpp"

using namespace spilo;
using namespace std::chrono_literals;

namespace {

// Waits for an hour, or until it is cancelled. Adds 1 to `steps` before the wait and after it.
boost::asio::awaitable<void> wait_long(int* steps) {
  ++*steps;
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  boost::asio::steady_timer timer(co_await boost::asio::this_coro::executor, 1h);
  boost::system::error_code ignored;
  co_await timer.async_wait(boost::asio::redirect_error(boost::asio::use_awaitable, ignored));
  ++*steps;
}

// Lets other handlers run once, and then adds 1 to `ended`.
boost::asio::awaitable<void> wait_a_turn(int* ended) {
  co_await boost::asio::post(boost::asio::use_awaitable);
  ++*ended;
}

}  // namespace

TEST_CASE("an operation that is cancelled before run() begins, and ends by the cancellation") {
  boost::asio::io_context io;
  bool threw = false;
  const auto operations = std::make_shared<CallSet>(
      io.get_executor(), [&](const std::exception_ptr&) { threw = true; }, nullptr);
  int steps = 0;
  const auto first = operations->start(wait_long(&steps));
  operations->start(wait_long(&steps));
  operations->cancel(first);
  operations->cancel_all();
  io.run();
  CHECK(steps == 4);
  CHECK(operations->idle());
  CHECK_FALSE(threw);
}

TEST_CASE("an operation that ends before its cancellation arrives, and the next operation") {
  boost::asio::io_context io;
  bool threw = false;
  const auto operations = std::make_shared<CallSet>(
      io.get_executor(), [&](const std::exception_ptr&) { threw = true; }, nullptr);
  int ended = 0;
  const auto first = operations->start(wait_a_turn(&ended));
  io.run_one();  // the operation begins, and its end is in the queue
  operations->cancel(first);
  while (!operations->idle()) io.run_one();
  operations->start(wait_a_turn(&ended));
  CHECK_NOTHROW(io.run());
  CHECK(ended == 2);
  CHECK(operations->idle());
  CHECK_FALSE(threw);
}
