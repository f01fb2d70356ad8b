// Simulates a synchronous standby whose data are replaced by a copy of a replica that lags. The key `sync`
// still has the standby's name when the leader is lost.
#include <string>
#include <vector>

#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// The seed chooses the mode and the times.
std::vector<std::string> violations_after_copy(std::uint64_t seed, ha::Identity::Plant plant) {
  auto chosen = options(seed);
  chosen.synchronous_mode = seed % 2 == 0 ? "on" : "quorum";
  // In failsafe mode the rule `race-backup` also keeps the copy from leading.
  chosen.failsafe = false;
  chosen.plant = plant;
  HealthyCluster cluster(chosen);
  auto& world = cluster.world();
  auto& rng = world.rng();
  world.run_for(20s);
  const auto leader = *cluster.leader();
  const auto standby = cluster.host_of(cluster.sync_standbys().at(0).str());
  const auto lagging = 3 - leader - standby;

  cluster.server(leader).faults.refuses_replication = true;
  cluster.server(lagging).kill("kill -9");
  world.run_for(rng.between(1s, 20s));
  REQUIRE(cluster.server(standby).data().end() > cluster.server(lagging).data().end());

  // The leader has the only other copy of the last commits, and stays down for longer than an election takes.
  cluster.restart_after = 0s;
  cluster.kill_host(leader);
  cluster.restart_after = rng.between(500ms, 20s);
  cluster.kill_host(standby);
  cluster.server(standby).replace_data(cluster.server(lagging).data());
  world.run_for(1min);
  cluster.heal();
  if (world.violations().empty())
    CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
  return world.violations();
}

}  // namespace

TEST_CASE("cluster: a standby that was copied from a lagging replica is not elected") {
  for (std::uint64_t seed = 1; seed <= 6; ++seed) {
    INFO("seed ", seed);
    for (const auto& text : violations_after_copy(seed, {})) FAIL_CHECK(text);
  }
}

TEST_CASE("plant no-data-check: a standby leads with the copy of a lagging replica") {
  for (std::uint64_t seed = 1; seed <= 2; ++seed) {
    INFO("seed ", seed);
    const auto found = violations_after_copy(seed, {.no_data_check = true});
    REQUIRE(!found.empty());
    CHECK_MESSAGE(found.front().starts_with("synchronous: "), found.front());
  }
}
