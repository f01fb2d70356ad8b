// All timeouts of the library use these functions. Asio has no fitting function in Boost 1.81:
// cancel_after is missing, and operator|| waits for the first success instead of the first result.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <exception>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo {
namespace detail {

// The part of with_limit() that does not depend on the result's type. It is no template, because
// each instance of Asio's parallel group takes about a second to compile.
enum class First { op, limit, cancellation };
boost::asio::awaitable<First> run_until_limit(boost::asio::awaitable<bool> limit,
                                              boost::asio::awaitable<void> op);

template <class T>
boost::asio::awaitable<void> keep(Async<T> op, std::optional<Result<T>>& result) {
  result.emplace(co_await std::move(op));
}

}  // namespace detail

// Runs `op`, and returns its result. If `limit` completes first, `op` is cancelled, and the result
// is errc::timed_out with the text `what`. If the caller is cancelled with
// cancellation_type::terminal, `op` is cancelled, too, and the result is errc::cancelled. In each
// case the function returns only after `op` has ended.
template <class T>
Async<T> with_limit(boost::asio::awaitable<bool> limit, Async<T> op, std::string what = {}) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  std::optional<Result<T>> result;
  const auto first =
      co_await detail::run_until_limit(std::move(limit), detail::keep(std::move(op), result));
  if (first == detail::First::op) co_return std::move(*result);
  if (first == detail::First::cancellation) co_return Error(errc::cancelled, std::move(what));
  // `op` might have been completed before the cancellation took effect. Return its value then: it
  // says that something was done.
  if (result && result->has_value()) co_return std::move(*result);
  co_return Error(errc::timed_out, std::move(what));
}

// Like with_limit(), but `op` may run until the time `at`.
template <class T>
Async<T> with_deadline(Clock& clock, TimePoint at, Async<T> op, std::string what = {}) {
  return with_limit(sleep_until(clock, at), std::move(op), std::move(what));
}

}  // namespace spilo
