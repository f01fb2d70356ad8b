// Simulates synchronous clusters that lose a leader before the standbys have reached its timeline.
#include <array>

#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

Simulation::Options strict(std::uint64_t seed, const char* mode) {
  auto chosen = options(seed);
  chosen.synchronous_mode = mode;
  chosen.synchronous_mode_strict = true;
  return chosen;
}

void power_off_all(Simulation& cluster) {
  cluster.restart_after = 0s;
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
}

// All machines lose power. Only the leader comes back, begins a timeline, and is lost again. Then the other machines start.
std::size_t lose_leader_on_its_own_timeline(Simulation& cluster) {
  auto& world = cluster.world();
  world.run_for(15s);
  const auto leader = cluster.leader().value();
  const auto timeline = cluster.server(leader).data().timeline();
  power_off_all(cluster);
  world.run_for(25s);
  cluster.start_agent(leader);
  REQUIRE(world.run_until([&] { return cluster.leader() == leader; }, 1min));
  world.run_for(5s);
  REQUIRE(cluster.server(leader).data().timeline() > timeline);
  cluster.kill_host(leader);
  for (std::size_t host = 0; host < cluster.size(); ++host)
    if (host != leader) cluster.start_agent(host);
  return leader;
}

void check_heals(Simulation& cluster) {
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
  check_clean(cluster);
}

}  // namespace

TEST_CASE("cluster: after a power failure of all nodes the timeline grows by one") {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    CAPTURE(seed);
    auto chosen = options(seed);
    chosen.synchronous_mode = std::array{"", "on", "quorum"}[seed % 3];
    HealthyCluster cluster(chosen);
    auto& world = cluster.world();
    world.run_for(15s);
    const auto timeline = cluster.server(cluster.leader().value()).data().timeline();
    power_off_all(cluster);
    world.run_for(25s);
    // The machines boot one after the other. In half of the runs the last one misses the election.
    cluster.start_agent(seed / 4 % 3);
    world.run_for(2s);
    cluster.start_agent((seed / 4 + 1) % 3);
    world.run_for(seed % 2 == 0 ? 2s : 1min);
    check_heals(cluster);
    CHECK(to_int(cluster.server(cluster.leader().value()).data().timeline()) ==
          to_int(timeline) + 1);
  }
}

TEST_CASE("cluster: voters elect a leader if none of them has reached the newest timeline") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    CAPTURE(seed);
    HealthyCluster cluster(strict(seed, "quorum"));
    const auto lost = lose_leader_on_its_own_timeline(cluster);
    CHECK(new_leader(cluster, lost, 1min));
    check_heals(cluster);
  }
}

TEST_CASE("cluster: a successor on an old timeline leads after a failure before its promotion") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    CAPTURE(seed);
    HealthyCluster cluster(strict(seed, seed % 2 == 0 ? "on" : "quorum"));
    auto& world = cluster.world();
    const auto lost = lose_leader_on_its_own_timeline(cluster);
    const auto elected = [&] {
      const auto holder = cluster.truth().holder();
      return !holder.empty() && holder != cluster.name(lost);
    };
    REQUIRE(world.run_until(elected, 1min));
    const auto successor = cluster.host_of(cluster.truth().holder());
    cluster.kill_host(successor);
    world.run_for(25s);
    cluster.start_agent(successor);
    CHECK(new_leader(cluster, lost, 1min));
    check_heals(cluster);
  }
}

// The checkers would report a leader that lacks an acknowledged commit.
TEST_CASE("cluster: no commit is lost if one new leader after the other loses power") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    CAPTURE(seed);
    auto rng = Rng(seed).fork("moments");
    auto chosen = strict(seed, rng.chance(750) ? "quorum" : "on");
    chosen.nodes = rng.chance(500) ? 3 : 5;
    HealthyCluster cluster(chosen);
    auto& world = cluster.world();
    world.run_for(15s);
    for (int round = 0; round < 4; ++round) {
      power_off_all(cluster);
      for (std::size_t host = 0; host < cluster.size(); ++host) {
        auto& faults = cluster.server(host).faults;
        faults.replication_lag = rng.chance(500) ? rng.between(0ms, 2s) : 0s;
        faults.replay_max = rng.chance(500) ? 5s : 0s;
        if (rng.chance(750)) cluster.start_agent(host);
      }
      const auto promotions = cluster.promotions();
      world.run_until([&] { return cluster.promotions() > promotions; }, 45s);
      world.run_for(rng.between(0ms, rng.chance(500) ? 300ms : 5000ms));
    }
    check_heals(cluster);
  }
}
