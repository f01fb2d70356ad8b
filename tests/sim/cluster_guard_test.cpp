// Simulates whole clusters. Tests the guards, which end a server when its lease expires, and
// servers whose agent has died or is frozen.
#include "cluster_bench.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("cluster: a frozen agent's server ends before another node leads, and rejoins") {
  HealthyCluster cluster(options(2));
  const auto old = *cluster.leader();
  cluster.freeze_agent(old, 60s);
  CHECK(new_leader(cluster, old, 20s));
  CHECK(cluster.guard(old).fired() == 1);
  CHECK(cluster.server(old).down());
  cluster.world().run_for(60s);
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE(
    "cluster: without its guard the server of a frozen agent runs on, and the checker reports it") {
  auto chosen = options(2);
  chosen.no_guard = true;
  HealthyCluster cluster(chosen);
  // The other hosts cannot reach the old primary, so they cannot notice that its server still runs.
  const auto old = *cluster.leader();
  isolate(cluster, old);
  cluster.freeze_agent(old, 60s);
  cluster.world().run_for(30s);
  REQUIRE(!cluster.world().violations().empty());
  CHECK(cluster.world().violations().front().find("while") != std::string::npos);
}

TEST_CASE(
    "cluster: after a host has slept past its lease, another node is the primary, and the host's "
    "own server ends") {
  HealthyCluster cluster(options(11));
  const auto old = *cluster.leader();
  // The machine is suspended for less time than its lease has left, so the suspension has no
  // effect.
  cluster.suspend_host(old, 3s);
  cluster.world().run_for(20s);
  CHECK(cluster.leader() == old);
  CHECK(cluster.promotions() == 1);
  cluster.suspend_host(old, 60s);
  REQUIRE(new_leader(cluster, old, 30s));
  // the suspended machine does not know of the new leader yet
  CHECK(cluster.server(old).running());
  cluster.world().run_until([&] { return !cluster.suspended(old); }, 60s);
  CHECK(cluster.world().run_until([&] { return cluster.server(old).down(); }, 200ms));
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE("cluster: a frozen leader whose kernel answers is replaced, and ends when it wakes up") {
  // Agent, guard and server stop and continue together, as with `docker pause`.
  const auto freeze = [](Simulation& cluster, Duration how_long) {
    const auto old = *cluster.leader();
    cluster.server(old).hang(how_long);
    cluster.suspend_host(old, how_long);
    return old;
  };
  const auto wakes_up_harmless = [](Simulation& cluster, std::size_t old) {
    REQUIRE(cluster.world().run_until([&] { return !cluster.suspended(old); }, 60s));
    CHECK(cluster.world().run_until([&] { return !cluster.server(old).writable(); }, 200ms));
    CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    check_clean(cluster);
  };
  for (const std::string mode : {"", "on", "quorum"}) {
    CAPTURE(mode);
    auto chosen = options(11);
    chosen.synchronous_mode = mode;
    const auto ttl = chosen.timing.ttl;
    HealthyCluster cluster(chosen);
    cluster.world().run_for(ttl);
    auto old = freeze(cluster, 4 * ttl);
    // With the fence, the others wait only for the lease.
    const auto wait = mode.empty() ? 2 * ttl : ttl;
    CHECK_FALSE(new_leader(cluster, old, wait - ttl / 2));
    REQUIRE(new_leader(cluster, old, ttl / 2 + 2s));
    wakes_up_harmless(cluster, old);
    // The node wakes up while the others wait for it, during their election, and during the promotion.
    for (Duration time = std::max(ttl, wait - ttl / 2); time <= wait + 1s; time += 1s) {
      cluster.world().run_for(ttl);
      wakes_up_harmless(cluster, freeze(cluster, time));
    }
    if (!mode.empty()) CHECK(cluster.commits().lost_count() == 0);
    cluster.world().run_for(ttl);  // until the leader has listed the woken node in `failsafe`
    old = freeze(cluster, 4 * ttl);
    cluster.request_switchover("", cluster.name((old + 1) % cluster.size()));
    REQUIRE(new_leader(cluster, old, ttl + 4s));
    wakes_up_harmless(cluster, old);
  }
}

TEST_CASE("cluster: a frozen server does not hide the idle primary that a replica follows") {
  auto chosen = options(11);
  chosen.failsafe = false;
  chosen.commit_interval = {};
  HealthyCluster cluster(chosen);
  const auto old = *cluster.leader();
  const auto next = (old + 1) % 3;
  const auto replica = (old + 2) % 3;
  cluster.restart_after = 1h;
  for (const auto host : {next, replica}) cluster.crash_agent(host);
  cluster.server(old).hang(1h);
  cluster.suspend_host(old, 1h);
  // A primary that `term` does not record, as after an election that a Patroni node has won.
  cluster.server(next).promote(
      {}, std::make_shared<SimAnswer<Result<void>>>(cluster.world(), cluster.node(next)));
  cluster.world().run_for(2 * chosen.timing.ttl);
  cluster.server(replica).follow(&cluster.server(next));
  REQUIRE(cluster.world().run_until([&] { return cluster.server(replica).streaming(); }, 10s));
  cluster.world().run_for(5s);
  cluster.start_agent(replica);
  cluster.world().run_for(4 * chosen.timing.ttl);
  CHECK(cluster.server(next).writable());
  CHECK(cluster.server(replica).in_recovery());
}

TEST_CASE("cluster: a primary that answers its agent slowly is not replaced") {
  HealthyCluster cluster(options(29));
  const auto old = *cluster.leader();
  cluster.server(old).faults.answer_delay = 1s;
  cluster.world().run_for(400s);  // longer than primary_start_timeout
  CHECK(cluster.leader() == old);
  CHECK(cluster.promotions() == 1);
  cluster.server(old).faults.answer_delay = {};
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE("cluster: a leader whose agent is down or frozen does not notice a copy of its standby") {
  for (const bool frozen : {false, true}) {
    CAPTURE(frozen);
    auto chosen = options(23);
    chosen.synchronous_mode = "on";
    HealthyCluster cluster(chosen);
    REQUIRE(cluster.world().run_until([&] { return !cluster.sync_standbys().empty(); }, 60s));
    const auto old = *cluster.leader();
    const auto standby = cluster.host_of(cluster.sync_standbys().front().str());
    cluster.restart_after = 60s;
    if (frozen) cluster.freeze_agent(old, 60s);
    if (!frozen) cluster.crash_agent(old);
    // The copy confirms commits that the standby never gets. The checker must not report their loss.
    cluster.stranger().impersonate(cluster.server(standby), cluster.server(old), false);
    cluster.network().cut_both(old, standby);
    // Otherwise the standby would fetch these commits from the third node.
    cluster.server(3 - old - standby).faults.refuses_replication = true;
    REQUIRE(new_leader(cluster, old, 30s));
    CHECK(cluster.commits().lost_count() > 0);
    check_clean(cluster);
  }
}

TEST_CASE("cluster: a primary that has lost its guard keeps its watchdog alive") {
  struct Device final : Watchdog {
    explicit Device(SimWorld& w) : world(w) {}
    Result<void> activate(Duration, Duration) override {
      kept_at = world.now();
      return {};
    }
    void disable() override {}
    bool required() const noexcept override { return false; }
    SimWorld& world;
    TimePoint kept_at{};
  };
  auto chosen = options(13);
  chosen.nodes = 1;
  Simulation cluster(chosen);
  Device device(cluster.world());
  cluster.watchdog = &device;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  cluster.guard(0).broken = true;
  cluster.guard(0).die();
  cluster.world().run_for(60s);
  CHECK(cluster.leader() == 0);
  CHECK(cluster.world().now() - device.kept_at < chosen.timing.ttl / 2);
}

TEST_CASE("cluster: an agent switches off the watchdog that its killed predecessor has left") {
  struct Device final : Watchdog {
    Result<void> activate(Duration, Duration) override {
      open = runs = true;
      return {};
    }
    void disable() override { runs = runs && !std::exchange(open, false); }
    bool required() const noexcept override { return false; }
    bool open = false;
    bool runs = false;
  };
  auto chosen = options(13);
  chosen.nodes = 1;
  Simulation cluster(chosen);
  Device device;
  cluster.watchdog = &device;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  cluster.restart_after = {};
  cluster.crash_agent(0);
  device.open = false;
  cluster.server(0).kill("kill -9");
  REQUIRE(cluster.configure("pause", true));
  cluster.start_agent(0);
  cluster.world().run_for(2s);
  CHECK_FALSE(device.runs);
}

TEST_CASE("cluster: a primary that loses the store ends before its watchdog resets the machine") {
  struct Device final : Watchdog {
    explicit Device(SimWorld& w) : world(w) {}
    Result<void> activate(Duration ttl, Duration loop_wait) override {
      resets_at = world.now() + ttl - margin(ttl, loop_wait);
      return {};
    }
    void disable() override {
      if (resets_at != TimePoint{}) switched_off += world.now() < resets_at ? 1 : 100;
      resets_at = TimePoint{};
    }
    Duration margin(Duration, Duration) const noexcept override { return 2s; }
    bool required() const noexcept override { return false; }
    SimWorld& world;
    TimePoint resets_at{};
    int switched_off = 0;
  };
  auto chosen = options(15);
  chosen.nodes = 1;
  chosen.failsafe = false;
  Simulation cluster(chosen);
  Device device(cluster.world());
  cluster.watchdog = &device;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  cluster.world().run_for(60s);
  REQUIRE(device.switched_off == 0);
  CHECK(cluster.world().now() < device.resets_at);
  cluster.dcs().link(cluster.node(0)).cut = true;
  cluster.world().run_for(60s);
  CHECK_FALSE(cluster.server(0).writable());
  CHECK(device.switched_off == 1);
}

TEST_CASE(
    "cluster: an agent whose guard is frozen ends its primary itself when the lease expires") {
  auto chosen = options(12);
  chosen.failsafe = false;
  HealthyCluster cluster(chosen);
  const auto old = *cluster.leader();
  cluster.dcs().link(cluster.node(old)).cut = true;
  cluster.guard(old).freeze();
  CHECK(new_leader(cluster, old, 20s));
  CHECK(cluster.guard(old).fired() == 0);
  check_clean(cluster);
}

TEST_CASE(
    "cluster: the others do not replace a primary without agent and guard, and a new agent takes "
    "it over") {
  auto chosen = options(14);
  chosen.failsafe = false;
  Simulation cluster(chosen);
  cluster.restart_after = 0s;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  const auto old = *cluster.leader();
  const auto period = cluster.server(old).period();
  const auto leave_alone = [&] {
    cluster.crash_agent(old);
    cluster.guard(old).die();
    cluster.world().run_for(60s);
    CHECK(cluster.server(old).writable());
  };
  leave_alone();
  // The server of another node restarts, and then streams from no server. This node must not be
  // promoted either, because the old primary still runs.
  cluster.server((old + 1) % cluster.size()).kill("by hand");
  cluster.world().run_for(30s);
  CHECK(cluster.promotions() == 1);
  // If the old primary does not answer for a while, the other nodes must still remember it, and not
  // be promoted.
  isolate(cluster, old);
  cluster.world().run_for(20s);
  cluster.network().heal();
  cluster.world().run_for(10s);
  CHECK(cluster.promotions() == 1);
  // The agents and servers of the other nodes restart. These agents have never seen the old
  // primary's member key, but they must not take over either.
  for (std::size_t other = 0; other < cluster.size(); ++other)
    if (other != old) cluster.stop_agent(other);
  cluster.world().run_for(30s);
  for (std::size_t other = 0; other < cluster.size(); ++other)
    if (other != old) cluster.start_agent(other);
  cluster.world().run_for(60s);
  CHECK(cluster.promotions() == 1);
  cluster.start_agent(old);
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  CHECK(cluster.leader() == old);
  CHECK(cluster.server(old).period() == period);
  // When the old primary's server ends, another node leads a few seconds later: a person might only be
  // restarting the server.
  leave_alone();
  cluster.server(old).kill("by hand");
  CHECK(new_leader(cluster, old, 10s));
  cluster.start_agent(old);
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
  // The other nodes do not wait for a server that they cannot reach, because its guard has to end
  // it in time. Here the guard is dead, so the simulator reports two primaries, as expected.
  const auto next = *cluster.leader();
  isolate(cluster, next);
  cluster.crash_agent(next);
  cluster.guard(next).die();
  cluster.world().run_for(60s);
  CHECK(!cluster.world().violations().empty());
}

TEST_CASE(
    "cluster: a hung primary is ended once another member has been able to lead for long enough") {
  // several seeds, because in each of them the agent observes the server at other moments
  for (std::uint64_t seed = 60; seed < 66; ++seed) {
    HealthyCluster cluster(options(seed));
    REQUIRE(cluster.configure("primary_start_timeout", json::Value(5)));
    cluster.world().run_for(5s);
    const auto old = *cluster.leader();
    // With half of the seeds, a load balancer asks each agent for its lag every second.
    std::function<void()> balancer = [&] {
      for (std::size_t host = 0; host < cluster.size(); ++host) cluster.check_health(host);
      cluster.world().after(1s, balancer);
    };
    if (seed % 2 == 0) balancer();
    cluster.server(old).hang(1h);
    CHECK_MESSAGE(new_leader(cluster, old, 20s), "seed " << seed);
    CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    check_clean(cluster);
  }
}

TEST_CASE(
    "cluster: a primary whose guard cannot be started again hands over to a node with a guard") {
  HealthyCluster cluster(options(8));
  const auto old = *cluster.leader();
  const auto best = (old + 1) % cluster.size();
  cluster.guard((old + 2) % cluster.size()).broken = true;
  cluster.guard((old + 2) % cluster.size()).die();
  cluster.world().run_for(5s);
  cluster.commits().expect_all(cluster.server(old));
  cluster.guard(old).broken = true;
  cluster.guard(old).die();
  CHECK(cluster.world().run_until([&] { return cluster.leader() == best; }, 10s));
  cluster.world().run_for(60s);
  CHECK(cluster.leader() == best);
  CHECK_MESSAGE(cluster.unhealthy().empty(), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE("cluster: if no node can start a guard, the primary stays, and no node replaces it") {
  HealthyCluster cluster(options(9));
  const auto old = *cluster.leader();
  const auto promotions = cluster.promotions();
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    cluster.guard(host).broken = true;
    cluster.guard(host).die();
  }
  cluster.world().run_for(2min);
  CHECK(cluster.leader() == old);
  CHECK(cluster.promotions() == promotions);
  // Even if the primary crashes, no node without a guard is promoted.
  cluster.server(old).kill("kill -9");
  cluster.world().run_for(60s);
  CHECK(!cluster.leader());
  CHECK(cluster.promotions() == promotions);
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE(
    "cluster: a primary continues in a directory that was moved away, until its guard ends it") {
  HealthyCluster cluster(options(4));
  const auto old = *cluster.leader();
  cluster.restart_after = 0s;
  cluster.crash_agent(old);
  cluster.server(old).replace_data({});
  cluster.world().run_for(1s);
  CHECK(cluster.server(old).writable());
  CHECK(cluster.server(old).view().data_dir == NodeView::DataDir::empty);
  CHECK(cluster.server(old).view().down());
  CHECK(new_leader(cluster, old, 20s));
  CHECK(cluster.guard(old).fired() == 1);
  CHECK(!cluster.server(old).data().initialized);
  check_clean(cluster);
}
