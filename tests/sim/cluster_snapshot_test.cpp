// Simulates a disk that goes back to a snapshot right after a change of the synchronous standby.
#include <string>
#include <vector>

#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// A replica becomes the synchronous standby. Before the next heartbeat the leader is lost, and the
// replica's disk goes back to an old snapshot.
std::vector<std::string> violations_with_new_standby(ha::Identity::Plant plant) {
  auto chosen = options(2);
  chosen.synchronous_mode = "on";
  chosen.plant = plant;
  HealthyCluster cluster(chosen);
  auto& world = cluster.world();
  world.run_for(20s);
  const auto leader = *cluster.leader();
  const auto standby = cluster.host_of(cluster.sync_standbys().at(0).str());
  const auto next = 3 - leader - standby;
  const auto snapshot = cluster.server(next).data();
  world.run_for(20s);
  cluster.restart_after = 0s;
  cluster.kill_host(standby);
  const auto is_named = [&] {
    const auto names = cluster.sync_standbys();
    return names.size() == 1 && cluster.host_of(names.front().str()) == next;
  };
  REQUIRE(world.run_until(is_named, 1min));
  cluster.kill_host(leader);
  cluster.kill_host(next);
  cluster.server(next).set_back(snapshot);
  cluster.start_agent(next);
  world.run_for(2min);
  return world.violations();
}

}  // namespace

TEST_CASE("plant no-voter-positions: a new standby leads with the data of a snapshot") {
  for (const auto& text : violations_with_new_standby({})) FAIL_CHECK(text);
  const auto found = violations_with_new_standby({.no_voter_positions = true});
  REQUIRE(!found.empty());
  CHECK_MESSAGE(found.front().starts_with("synchronous: "), found.front());
}
