// Simulates whole clusters with silence_timeout. `spilo-sim --fence` adds random faults to these.
#include "armed_cluster.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("silence: a leader that is cut off is replaced at once, and ends with its lease") {
  for (const std::string mode : {"on", "strict", "quorum"})
    for (const std::size_t nodes : {3U, 5U}) {
      INFO(mode, ", ", nodes, " nodes");
      ArmedCluster cluster(mode, nodes);
      auto& world = cluster.world();
      const auto lost = world.now();
      cluster.cut_off_leader();

      REQUIRE(cluster.revokes());
      CHECK(in_seconds(world.now() - lost) > 0.39);
      // Fences and votes take a few round trips, and no step waits for the old leader.
      REQUIRE(world.run_until(
          [&] { return cluster.dcs().peek(cluster.scope(), keys::leader).has_value(); }, 1min));
      CHECK(in_seconds(world.now() - lost) < 0.65);
      REQUIRE(new_leader(cluster, cluster.first, 1min));
      REQUIRE(cluster.commits_again());
      CHECK(in_seconds(world.now() - lost) < 2);

      CHECK(cluster.server(cluster.first).writable());
      world.run_until(lost + cluster.ttl);
      CHECK_FALSE(cluster.server(cluster.first).writable());
      cluster.heal();
      CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
      check_clean(cluster);
    }
}

TEST_CASE_FIXTURE(ArmedCluster, "silence: a leader that others can reach keeps its lock") {
  const auto before = term();
  SUBCASE("its agent and its server are frozen for a while") {
    server(first).hang(2s);
    freeze_agent(first, 2s);
  }
  SUBCASE("the agents of the standbys are frozen for a while") {
    for (const auto number : {1U, 2U}) freeze_agent(standby(number), 2s);
  }
  SUBCASE("a fifth of the probes is lost") {
    network().lost_handshakes_permille = 200;
  }
  SUBCASE("the whole network stalls") {
    network().stalls_until = world().now() + 1500ms;
  }
  SUBCASE("one standby is cut off") {
    network().cut_both(standby(1), first);
  }
  SUBCASE("one standby is cut off from all members") {
    isolate(*this, standby(1));
  }
  SUBCASE("the leader is cut off for less than the timeout") {
    cut_off_leader();
    world().run_for(350ms);
    heal();
  }

  CHECK_FALSE(revokes());
  CHECK(term() == before);
  check_clean(*this);
}

TEST_CASE_FIXTURE(ArmedCluster, "silence: the lease applies") {
  SUBCASE("with silence_timeout: 0, and no probe is sent") {
    REQUIRE(configure("silence_timeout", 0));
    world().run_for(1s);
    const auto sent = network().handshakes;
    world().run_for(1s);
    CHECK(network().handshakes == sent);
  }
  SUBCASE("with fast_failover: false") {
    REQUIRE(configure("fast_failover", false));
  }
  SUBCASE("if a standby has not heard the leader for a whole ttl") {
    network().cut_both(standby(1), first);
    world().run_for(1s);
    CHECK(probes_of(standby(1)) == ha::LeaderProbe::silent);
    network().heal();
    world().run_for(1s);
    CHECK(probes_of(standby(1)) == ha::LeaderProbe::interrupted);
  }
  SUBCASE("if the agent of a standby has just started") {
    crash_agent(standby(1));
    start_agent(standby(1));
    world().run_for(1s);
    CHECK(probes_of(standby(1)) == ha::LeaderProbe::arming);
  }
  SUBCASE("if the agent of a standby is down") {
    crash_agent(standby(1));
  }

  world().run_for(100ms);
  cut_off_leader();
  CHECK_FALSE(revokes());
}

TEST_CASE("silence: a minority does not revoke the lock, although it has the only voter") {
  ArmedCluster cluster("on", 5);
  const auto voter = cluster.host_of(cluster.sync_standbys().at(0).str());
  const auto companion = cluster.standby(cluster.standby(1) == voter ? 2 : 1);
  for (const auto inside : {voter, companion})
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != voter && host != companion) cluster.network().cut_both(inside, host);
  CHECK_FALSE(cluster.revokes());
}

TEST_CASE_FIXTURE(ArmedCluster,
                  "silence: a leader that reaches the store loses its key only once") {
  isolate(*this, first);
  REQUIRE(revokes());
  world().run_for(1s);
  REQUIRE(leader() == first);

  const auto again = term();
  world().run_for(2s);
  CHECK(term() == again);
  CHECK(probes_of(standby(1)) == ha::LeaderProbe::interrupted);
  heal();
  CHECK_MESSAGE(run_until_healthy(1min), unhealthy());
  check_clean(*this);
}

TEST_CASE_FIXTURE(ArmedCluster, "silence: an idle cluster makes no further call to the store") {
  const auto reads_and_probes = [&] {
    const auto before = std::pair(dcs().requests().at("read"), network().handshakes);
    world().run_for(10s);
    return std::pair(dcs().requests().at("read") - before.first,
                     network().handshakes - before.second);
  };
  const auto [reads, probes] = reads_and_probes();
  CHECK(probes <= 2 * 101);

  REQUIRE(configure("silence_timeout", 0));
  world().run_for(1s);
  CHECK(reads <= reads_and_probes().first * 11 / 10 + 3);
}
