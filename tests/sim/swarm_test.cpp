// Simulates whole clusters with random faults.
#include <doctest/doctest.h>

#include <set>
#include <string>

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

TEST_CASE("swarm: most seeds have the shipped defaults, and the others have each mode") {
  int with_defaults = 0;
  std::set<std::string> chosen_modes;
  for (std::uint64_t seed = 1; seed <= 1000; ++seed) {
    const auto cluster = draw_plan(seed, {}, Plant::none).cluster;
    CHECK(cluster.sets_defaults.size() == (cluster.mode_is_default ? cluster.nodes : 0));
    if (cluster.mode_is_default)
      ++with_defaults;
    else
      chosen_modes.insert(cluster.synchronous_mode);
  }
  CHECK(with_defaults > 500);
  CHECK(chosen_modes.size() == 3);
}
