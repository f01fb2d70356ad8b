#include "runtime/pause.hpp"

#include "runtime/with_deadline.hpp"

namespace spilo {
namespace {

Async<bool> wait_for(Signal& wake) {
  const bool woken = co_await wake.wait();
  if (!woken) co_return Error(errc::cancelled);
  co_return true;
}

}  // namespace

boost::asio::awaitable<bool> pause_until(Clock& clock, TimePoint at, Signal& wake) {
  auto waiting = wait_for(wake);
  const auto result = co_await with_deadline(clock, at, std::move(waiting));
  co_return result.has_value() || !result.error().is(errc::cancelled);
}

}  // namespace spilo
