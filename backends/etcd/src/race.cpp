#include "race.hpp"

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "runtime/is_cancelled.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::etcd {
namespace asio = boost::asio;
namespace {

asio::awaitable<void> without_throwing(asio::awaitable<void> runner) {
  co_await asio::this_coro::throw_if_cancelled(false);
  co_await std::move(runner);
}

}  // namespace

Race::Race(const asio::any_io_executor& executor, Clock& clock)
    : clock_(clock),
      ended_(executor, asio::steady_timer::time_point::max()),
      runners_(std::make_shared<CallSet>(
          executor,
          [this](std::exception_ptr failure) { failure_ = std::move(failure); },
          [this] {
            has_news_ = true;
            ended_.cancel();
          })) {}

void Race::start(asio::awaitable<void> runner) {
  runners_->start(without_throwing(std::move(runner)));
}

Async<void> Race::next_end() {
  co_await asio::this_coro::throw_if_cancelled(false);
  const bool cancelled = co_await is_cancelled();
  if (!cancelled && !has_news_) co_await ended_.async_wait(asio::as_tuple(asio::use_awaitable));
  co_return boost::system::in_place_value;
}

asio::awaitable<bool> Race::wait(TimePoint until) {
  bool cancelled = co_await is_cancelled();
  if (!cancelled && !has_news_) {
    (void)co_await with_deadline(clock_, until, next_end());
    cancelled = co_await is_cancelled();
  }
  has_news_ = false;
  co_return !cancelled && !failure_;
}

asio::awaitable<void> Race::finish() {
  runners_->cancel_all();
  while (is_running()) co_await ended_.async_wait(asio::as_tuple(asio::use_awaitable));
  if (failure_) std::rethrow_exception(failure_);
}

}  // namespace spilo::etcd
