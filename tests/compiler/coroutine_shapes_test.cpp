#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>

namespace asio = boost::asio;

TEST_CASE("a co_await is skipped if it is the last operand of an `if` or an assignment") {
  int calls = 0;
  const auto call = [&]() -> asio::awaitable<bool> { co_return ++calls > 0; };
  const auto shapes = [&](bool no) -> asio::awaitable<int> {
    int branches = 0;
    if (no && co_await call()) ++branches;
    if (no && !co_await call()) ++branches;
    if (!no || co_await call()) ++branches;
    bool result = no && co_await call();
    result = !result || co_await call();
    co_return branches + (result ? 1 : 0);
  };

  asio::io_context io{1};
  int taken = 0;
  asio::co_spawn(io, shapes(false), [&](std::exception_ptr, int count) { taken = count; });
  io.run();
  CHECK(taken == 2);
  CHECK(calls == 0);
}
