// Shared by all tests that simulate whole clusters.
#pragma once

#include <doctest/doctest.h>

#include "testing/world/simulation.hpp"

namespace spilo::test {

using namespace spilo::testing;
using namespace std::chrono_literals;

inline Simulation::Options options(std::uint64_t seed) {
  Simulation::Options chosen;
  chosen.seed = seed;
  chosen.timing = Timing{.ttl = 10s, .loop_wait = 2s, .retry_timeout = 4s};
  return chosen;
}

// A cluster that is healthy when the test begins.
class HealthyCluster : public Simulation {
 public:
  explicit HealthyCluster(Options chosen) : Simulation(std::move(chosen)) {
    start_all();
    REQUIRE(run_until_healthy(30s));
  }
};

// Cuts the network between `host` and all others.
inline void isolate(Simulation& cluster, std::size_t host) {
  for (std::size_t other = 0; other < cluster.size(); ++other)
    if (other != host) cluster.network().cut_both(host, other);
}

inline void check_clean(Simulation& cluster) {
  for (const auto& text : cluster.world().violations()) FAIL_CHECK(text);
}

// Waits until a host other than `before` leads.
inline bool new_leader(Simulation& cluster, std::size_t before, Duration at_most) {
  return cluster.world().run_until(
      [&] {
        const auto leader = cluster.leader();
        return leader && *leader != before;
      },
      at_most);
}

}  // namespace spilo::test
