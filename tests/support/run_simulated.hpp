// Runs one asynchronous operation on a node of a simulated world until it has ended.
#pragma once

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>
#include <utility>

#include "testing/world/sim_world.hpp"

namespace spilo::test {

template <class T>
T run_simulated(testing::SimWorld& world,
                testing::NodeId node,
                boost::asio::awaitable<T> operation) {
  std::optional<T> out;
  boost::asio::co_spawn(
      world.executor(node), std::move(operation), [&](std::exception_ptr failure, T result) {
        if (failure) std::rethrow_exception(failure);
        out.emplace(std::move(result));
      });
  world.run_until([&] { return out.has_value(); }, std::chrono::hours(1));
  REQUIRE(out.has_value());
  return std::move(*out);
}

}  // namespace spilo::test
