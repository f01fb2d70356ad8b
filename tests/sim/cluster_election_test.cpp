// Simulates elections that must wait. Each test plays one schedule with many seeds, so that the faults
// hit the nodes at other moments each time.
#include "cluster_bench.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

constexpr std::uint64_t seeds = 20;

std::uint64_t last_grant(Simulation& cluster) {
  return codec::parse_term(cluster.dcs().peek(cluster.scope(), keys::term)->value).number;
}

}  // namespace

TEST_CASE("cluster: replicas that fell behind during an outage of the store are not elected") {
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    CAPTURE(seed);
    auto chosen = options(seed);
    chosen.maximum_lag_on_failover = 4096;  // the commits of 1.6 s
    HealthyCluster cluster(chosen);
    auto& world = cluster.world();
    auto rng = Rng(seed).fork("moments");
    world.run_for(rng.between(5s, 15s));
    const auto leader = cluster.leader().value();
    const auto promotions = cluster.promotions();
    const auto grant = last_grant(cluster);
    // Either the whole store fails, or only the leader's way to it.
    const bool whole = rng.chance(500);
    auto& link = cluster.dcs().link(cluster.node(leader));
    if (whole)
      cluster.dcs().set_down(rng.chance(500) ? SimDcs::Down::refusing : SimDcs::Down::silent);
    link.cut = !whole;
    cluster.server(leader).faults.refuses_replication = true;
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != leader) cluster.server(host).kill("kill -9");
    world.run_for(rng.between(15s, 40s));
    cluster.dcs().set_down(SimDcs::Down::no);
    link.cut = false;
    // The leader is lost before its next grant, or a moment after it.
    world.run_until([&] { return last_grant(cluster) != grant; }, rng.between(0s, 8s));
    world.run_for(rng.between(0ms, 5ms));
    cluster.restart_after = 0s;
    cluster.kill_host(leader);
    world.run_for(1min);
    CHECK(cluster.promotions() == promotions);
    cluster.heal();
    CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
    check_clean(cluster);
  }
}

// An old leader of etcd ends all sessions after its disk has hung. The checkers would report a second primary.
TEST_CASE(
    "cluster: replicas wait for the lease of a cut-off leader if the store ends all sessions") {
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    CAPTURE(seed);
    auto rng = Rng(seed).fork("moments");
    auto chosen = options(seed);
    chosen.failsafe = rng.chance(500);
    chosen.commit_interval = rng.chance(500) ? 100ms : 0ms;
    HealthyCluster cluster(chosen);
    auto& world = cluster.world();
    world.run_for(rng.between(15s, 30s));
    const auto leader = cluster.leader().value();
    isolate(cluster, leader);
    cluster.dcs().link(cluster.node(leader)).cut = true;
    world.run_for(rng.between(0ms, 3000ms));
    // The store ends one session after the other, in any order.
    for (std::size_t host = 0; host < cluster.size(); ++host)
      world.after(rng.between(0ms, 20ms),
                  [&cluster, host] { cluster.dcs().expire_sessions(cluster.node(host)); });
    CHECK(new_leader(cluster, leader, 1min));
    check_clean(cluster);
  }
}

TEST_CASE("cluster: a replica that has waited for a better member in vain reports what to do") {
  auto chosen = options(1);
  chosen.nodes = 2;
  chosen.maximum_lag_on_failover = 4096;
  HealthyCluster cluster(chosen);
  const auto leader = cluster.leader().value();
  const auto replica = 1 - leader;
  cluster.server(leader).faults.refuses_replication = true;
  cluster.server(replica).kill("kill -9");
  cluster.world().run_for(15s);
  cluster.restart_after = 0s;
  cluster.stop_agent(leader);
  cluster.world().run_for(1min);
  const auto reports = [&](std::string_view text) {
    return std::ranges::count_if(cluster.board(replica).records(), [&](const auto& record) {
      return record.sentence.starts_with(text);
    });
  };
  CHECK(reports("leaving the lock to a member that has every commit") == 1);
  CHECK(reports("not taking the lock: ") == 1);
}

TEST_CASE("cluster: the best replica that can lead is elected") {
  auto chosen = options(1);
  chosen.nodes = 4;
  HealthyCluster cluster(chosen);
  auto& world = cluster.world();
  world.run_for(chosen.timing.ttl);
  const auto leader = cluster.leader().value();
  const auto third = (leader + 1) % 4, second = (leader + 2) % 4, best = (leader + 3) % 4;
  for (const auto host : {third, second}) {
    cluster.network().cut_both(host, leader);
    world.run_for(500ms);
  }
  cluster.restart_after = 0s;
  cluster.kill_host(leader);
  const auto refuse_writes = [&](std::size_t host, bool refuses) {
    cluster.dcs().link(cluster.node(host)).read_only = refuses;
  };

  auto expected = best;
  SUBCASE("the store refuses the writes of the best one") {
    refuse_writes(best, true);
    expected = second;
  }
  SUBCASE("the promotions of two better ones fail in turns") {
    for (const auto host : {best, second})
      cluster.server(host).faults.promote_fails_permille = 1000;
    expected = third;
  }
  SUBCASE("the store refuses all writes for a minute") {
    for (const auto host : {best, second, third}) refuse_writes(host, true);
    world.run_for(1min);
    for (const auto host : {third, second, best}) {
      refuse_writes(host, false);
      world.run_for(2s);
    }
  }

  REQUIRE(new_leader(cluster, leader, 90s));
  CHECK(cluster.leader().value() == expected);
  check_clean(cluster);
}

TEST_CASE("cluster: a leader that is cut off from its standbys hands over each time") {
  auto chosen = options(1);
  chosen.synchronous_mode = "quorum";
  chosen.synchronous_mode_strict = true;
  HealthyCluster cluster(chosen);

  // Among three members, one of them leads for the second time.
  for (int round = 0; round < 4; ++round) {
    CAPTURE(round);
    REQUIRE(cluster.world().run_until([&] { return cluster.sync_standbys().size() == 2; }, 30s));
    const auto leader = *cluster.leader();
    isolate(cluster, leader);
    REQUIRE(new_leader(cluster, leader, 1min));
    cluster.heal();
    REQUIRE(cluster.run_until_healthy(1min));
  }
  check_clean(cluster);
}
