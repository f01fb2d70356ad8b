// Simulates disks that go back to a snapshot while the key `status` lacks their position: in failsafe mode,
// and right after a change of the synchronous standby.
#include <string>
#include <vector>

#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

enum class Disk { leader, standby };

// The seed chooses the mode, the times, and whether the agent ends together with its disk. One other
// member lags, so it can't show that WAL is missing. Its agent keeps running: see limits.md.
std::vector<std::string> violations_after_snapshot(Disk disk,
                                                   std::uint64_t seed,
                                                   ha::Identity::Plant plant) {
  auto chosen = options(seed);
  chosen.synchronous_mode = seed % 2 == 0 ? "on" : "quorum";
  chosen.failsafe = true;
  chosen.plant = plant;
  HealthyCluster cluster(chosen);
  auto& world = cluster.world();
  auto& rng = world.rng();
  world.run_for(20s);
  const auto leader = *cluster.leader();
  const auto standby = cluster.host_of(cluster.sync_standbys().at(0).str());
  const auto lagging = 3 - leader - standby;
  const auto victim = disk == Disk::leader ? leader : standby;

  cluster.dcs().set_down(SimDcs::Down::refusing);
  world.run_for(rng.between(1s, 20s));
  cluster.server(leader).faults.refuses_replication = true;
  cluster.server(lagging).kill("kill -9");
  world.run_for(1s);
  const auto snapshot = cluster.server(victim).data();
  world.run_for(rng.between(12s, 30s));
  REQUIRE(cluster.server(leader).writable());
  REQUIRE(cluster.server(victim).data().end() > snapshot.end());
  REQUIRE(cluster.server(lagging).data().end() <= snapshot.end());

  // The only other copy of the last commits stays down for longer than an election takes.
  cluster.restart_after = 0s;
  cluster.kill_host(disk == Disk::leader ? standby : leader);
  cluster.restart_after = rng.between(500ms, 20s);
  if (rng.chance(500)) cluster.kill_host(victim);
  cluster.server(victim).kill("its disk fails");
  cluster.server(victim).set_back(snapshot);
  cluster.server(leader).faults.refuses_replication = false;
  world.run_for(rng.between(100ms, 20s));
  cluster.dcs().set_down(SimDcs::Down::no);
  world.run_for(1min);
  cluster.heal();
  if (world.violations().empty())
    CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
  return world.violations();
}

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

TEST_CASE("cluster: a snapshot from the time in failsafe mode loses no commit") {
  for (const auto disk : {Disk::leader, Disk::standby})
    for (std::uint64_t seed = 1; seed <= 4; ++seed) {
      INFO("seed ", seed, ", the leader's disk: ", disk == Disk::leader);
      for (const auto& text : violations_after_snapshot(disk, seed, {})) FAIL_CHECK(text);
    }
}

TEST_CASE("plant no-failsafe-positions: a member leads with the data of a snapshot") {
  for (const auto disk : {Disk::leader, Disk::standby}) {
    const auto found = violations_after_snapshot(disk, 2, {.no_failsafe_positions = true});
    REQUIRE(!found.empty());
    CHECK_MESSAGE(found.front().starts_with("synchronous: "), found.front());
  }
}

TEST_CASE("plant no-voter-positions: a new standby leads with the data of a snapshot") {
  for (const auto& text : violations_with_new_standby({})) FAIL_CHECK(text);
  const auto found = violations_with_new_standby({.no_voter_positions = true});
  REQUIRE(!found.empty());
  CHECK_MESSAGE(found.front().starts_with("synchronous: "), found.front());
}
