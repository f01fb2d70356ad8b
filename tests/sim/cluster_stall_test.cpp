// Simulates whole clusters whose leader's server or disk hangs.
#include "armed_cluster.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

struct StallingCluster : ArmedCluster {
  explicit StallingCluster(std::string_view mode = "quorum", std::size_t nodes = 3)
      : ArmedCluster(mode, nodes, {.ttl = 10s, .loop_wait = 2s, .retry_timeout = 4s}) {}

  void stall(std::size_t host, std::string_view what) {
    if (what.contains("disk")) server(host).faults.disk_hangs = true;
    if (what.contains("server")) server(host).hang(1min);
    if (what.contains("agent")) freeze_agent(host, 1min);
    if (what.contains("store")) dcs().link(node(host)).cut = true;
  }
  bool loses_lock_within(Duration limit) {
    const auto before = term();
    return world().run_until([&] { return !dcs().peek(scope(), keys::leader) || term() != before; },
                             limit);
  }
  void recovers() {
    for (std::size_t host = 0; host < size(); ++host) server(host).disk_works();
    heal();
    REQUIRE_MESSAGE(run_until_healthy(3min), unhealthy());
    check_clean(*this);
  }
};

}  // namespace

TEST_CASE("stall: the standbys replace a leader that hangs, and name the evidence") {
  for (const std::string what :
       {"server", "server and agent", "disk", "disk and agent", "disk and store"})
    for (const auto& [mode, nodes] : {std::pair("quorum", 3U), {"quorum", 5U}, {"on", 3U}}) {
      INFO(what, ", ", mode, ", ", nodes, " nodes");
      StallingCluster cluster(mode, nodes);
      const auto began = cluster.world().now();
      cluster.stall(cluster.first, what);

      CHECK_FALSE(cluster.loses_lock_within(2900ms));
      REQUIRE(new_leader(cluster, cluster.first, 1min));
      REQUIRE(cluster.commits_again());
      CHECK(in_seconds(cluster.world().now() - began) < 5.5);
      const auto& takeover = cluster.board(*cluster.leader()).takeover;
      REQUIRE(takeover);
      CHECK(takeover->cause.contains(what.contains("disk") ? "its disk" : "no answer"));
      cluster.recovers();
    }
}

TEST_CASE("stall: a disk that wakes up at any step of the election loses no commit") {
  for (auto delay = 0ms; delay < 900ms; delay = delay * 3 / 2 + 2ms)
    for (const std::string what : {"disk", "disk and agent"}) {
      INFO(what, " after ", delay.count(), " ms");
      StallingCluster cluster;
      cluster.stall(cluster.first, what);
      REQUIRE(cluster.loses_lock_within(5s));
      cluster.world().run_for(delay);
      cluster.server(cluster.first).disk_works();
      cluster.world().resume(cluster.node(cluster.first));
      REQUIRE(cluster.commits_again());
      cluster.recovers();
    }
}

TEST_CASE_FIXTURE(StallingCluster, "stall: the leader keeps its lock") {
  SUBCASE("all disks stall, and the leader's wakes up last") {
    for (std::size_t host = 0; host < size(); ++host) stall(host, "disk");
    CHECK_FALSE(loses_lock_within(8s));
    for (const auto number : {1U, 2U}) server(standby(number)).disk_works();
    CHECK_FALSE(loses_lock_within(800ms));
    server(first).disk_works();
  }
  SUBCASE("a standby's disk hangs, too") {
    for (const auto host : {first, standby(1)}) stall(host, "disk");
  }
  SUBCASE("its disk finishes a write every 2.5 s") {
    for (int round = 0; round < 8; ++round) {
      stall(first, "disk");
      CHECK_FALSE(loses_lock_within(2500ms));
      server(first).disk_works();
    }
  }
  SUBCASE("its server hangs, without silence_timeout") {
    REQUIRE(configure("silence_timeout", 0));
    world().run_for(1s);
    stall(first, "server");
  }
  SUBCASE("its disk hangs, without fast_failover") {
    REQUIRE(configure("fast_failover", false));
    world().run_for(1s);
    stall(first, "disk");
  }

  CHECK_FALSE(loses_lock_within(8s));
  recovers();
}

TEST_CASE_FIXTURE(StallingCluster, "stall: a hung disk needs no silence_timeout") {
  REQUIRE(configure("silence_timeout", 0));
  world().run_for(1s);
  stall(first, "disk");
  CHECK(loses_lock_within(5s));
  REQUIRE(new_leader(*this, first, 2s));
  recovers();
}

TEST_CASE_FIXTURE(StallingCluster, "stall: one early failover in ten minutes") {
  stall(first, "server");
  REQUIRE(new_leader(*this, first, 6s));
  recovers();
  world().run_for(2 * ttl);

  const auto second = *leader();
  stall(second, "disk");
  CHECK_FALSE(loses_lock_within(8s));
  recovers();

  world().run_for(10min);
  stall(second, "disk");
  CHECK(new_leader(*this, second, 6s));
}
