// Simulates whole clusters with random faults.
#include <doctest/doctest.h>

#include "schedules/sim_swarm.hpp"
#include "support/effort.hpp"

using namespace spilo;
using namespace spilo::testing;
using spilo::test::tries;

TEST_CASE("swarm: the same seed gives the same run") {
  for (int seed = 1; seed <= tries(3); ++seed) {
    const auto plan = draw_plan(static_cast<std::uint64_t>(seed), {}, Plant::none);
    const auto first = run_swarm(plan);
    CHECK(run_swarm(plan).hash == first.hash);
    std::size_t lines = 0;
    CHECK(run_swarm(plan, [&](std::string_view) { ++lines; }).hash == first.hash);
    CHECK(lines > 1000);
  }
}
