#include "runtime/with_deadline.hpp"

namespace spilo::detail {

boost::asio::awaitable<First> run_until_limit(boost::asio::awaitable<bool> limit,
                                              boost::asio::awaitable<void> op) {
  namespace asio = boost::asio;
  auto executor = co_await asio::this_coro::executor;
  auto group = asio::experimental::make_parallel_group(
      asio::co_spawn(executor, std::move(op), asio::deferred),
      asio::co_spawn(executor, std::move(limit), asio::deferred));
  auto outcome = co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
  const bool op_was_first = std::get<0>(outcome)[0] == 0;
  const std::exception_ptr failure = std::get<1>(outcome);
  if (op_was_first && !failure) co_return First::op;
  const auto state = co_await asio::this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none) co_return First::cancellation;
  if (op_was_first) std::rethrow_exception(failure);
  co_return First::limit;
}

}  // namespace spilo::detail
