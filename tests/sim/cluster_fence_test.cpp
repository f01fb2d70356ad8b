// Simulates whole clusters in a synchronous mode whose leader dies, freezes or loses a link.
#include "cluster_bench.hpp"
#include "model/codec.hpp"
#include "model/keys.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

Simulation::Options fenced_options(std::string_view mode, std::size_t nodes = 3) {
  auto chosen = options(65);
  chosen.nodes = nodes;
  chosen.synchronous_mode = mode == "strict" ? "on" : mode;
  chosen.synchronous_mode_strict = mode == "strict";
  return chosen;
}

// Its agents have run for a ttl, so they have no promise of an earlier run to wait for.
struct SettledCluster : HealthyCluster {
  explicit SettledCluster(Options chosen) : HealthyCluster(std::move(chosen)) {
    world().run_for(options().timing.ttl);
    first = *leader();
    restart_after = 0s;
  }

  std::size_t voter() { return host_of(sync_standbys().at(0).str()); }
  bool has_key(const std::string& key) { return dcs().peek(scope(), key).has_value(); }
  bool acknowledges_within(Duration at_most) {
    const auto since = world().now();
    return world().run_until([&] { return commits().last_acknowledged() > since; }, at_most);
  }
  // Kills all processes of the leader. A lease that is not revoked lasts for two thirds of the ttl.
  bool revokes_after_kill() {
    kill_host(first);
    return world().run_until([&] { return !has_key(keys::leader); }, options().timing.ttl / 2);
  }
  void restart_agents_of_standbys() {
    for (const auto next : {1U, 2U}) {
      crash_agent((first + next) % 3);
      start_agent((first + next) % 3);
    }
    world().run_for(500ms);
  }
  void wall_off(std::size_t standby) {
    network().refuse(standby, first);
    server(standby).reset_stream();
  }

  std::size_t first = 0;  // the leader at the beginning
};

}  // namespace

TEST_CASE("fence: a leader whose processes are killed is replaced long before its lease ends") {
  for (const std::string mode : {"on", "strict", "quorum"}) {
    CAPTURE(mode);
    SettledCluster cluster(fenced_options(mode));
    const auto killed = cluster.world().now();
    REQUIRE(cluster.revokes_after_kill());
    REQUIRE(new_leader(cluster, cluster.first, 1min));
    REQUIRE(cluster.acknowledges_within(1min));
    CHECK(in_seconds(cluster.world().now() - killed) < 1.5);
    CHECK_FALSE(cluster.has_key(keys::member(NodeName(cluster.name(cluster.first)))));
    check_clean(cluster);
  }
}

TEST_CASE("fence: the winner fetches the WAL of a standby that is ahead") {
  auto chosen = fenced_options("strict");
  chosen.primary_start_timeout = 0s;
  SettledCluster cluster(chosen);
  auto& world = cluster.world();
  const auto winner = cluster.voter();
  const auto other = 3 - winner - cluster.first;
  auto& server = cluster.server(winner);
  const auto pid = cluster.server(other).pid();
  server.faults.replication_lag = 400ms;
  REQUIRE(world.run_until([&] { return cluster.server(other).data().end() > server.data().end(); },
                          5s));

  const auto begins_fetch = [&] {
    return world.run_until([&] { return server.upstream() == &cluster.server(other); }, 2s);
  };
  const auto lose_leader = [&] {
    cluster.kill_host(cluster.first);
    server.faults.replication_lag = {};
    REQUIRE(begins_fetch());
    CHECK(server.data().fenced_in != 0);
  };
  bool needs_rewind = false;
  SUBCASE("after a revocation") {
    lose_leader();
    CHECK(new_leader(cluster, cluster.first, 1s));
  }
  SUBCASE("after a crash of the primary, whose agent releases the lock") {
    cluster.server(cluster.first).kill("kill -9");
    server.faults.replication_lag = {};
    REQUIRE(begins_fetch());
  }
  SUBCASE("the winner's agent dies during the fetch") {
    lose_leader();
    cluster.crash_agent(winner);
    cluster.start_agent(winner);
  }
  SUBCASE("the winner's agent wakes a minute later") {
    lose_leader();
    cluster.freeze_agent(winner, 1min);
  }
  SUBCASE("a source that refuses the stream delays the failover by a second") {
    cluster.server(other).faults.refuses_replication = needs_rewind = true;
    lose_leader();
    CHECK(new_leader(cluster, cluster.first, 2s));
  }

  REQUIRE(new_leader(cluster, cluster.first, 2min));
  CHECK(cluster.leader() == winner);
  REQUIRE(world.run_until([&] { return cluster.server(other).follows(server); }, 1min));
  CHECK(cluster.acknowledges_within(1min));
  CHECK((cluster.server(other).pid() != pid) == needs_rewind);
  check_clean(cluster);
}

TEST_CASE("fence: voters whose agents have just started replace a killed leader at once") {
  SettledCluster cluster(fenced_options("quorum"));
  cluster.restart_agents_of_standbys();

  const auto killed = cluster.world().now();
  REQUIRE(cluster.revokes_after_kill());
  REQUIRE(new_leader(cluster, cluster.first, 1min));
  REQUIRE(cluster.acknowledges_within(1min));
  CHECK(in_seconds(cluster.world().now() - killed) < 1.5);
  check_clean(cluster);
}

TEST_CASE("fence: a leader that lives on forgotten promises loses no commit") {
  auto chosen = fenced_options("quorum");
  bool has_key = true;
  SUBCASE("its lock is revoked, and only the fence stops it") {
    chosen.checks_leases = false;
  }
  SUBCASE("its lock has expired, so the standbys wait for the end of their promises") {
    has_key = false;
  }
  SettledCluster cluster(chosen);
  cluster.dcs().link(cluster.node(cluster.first)).cut = true;
  const auto promised = [&] { return cluster.board(cluster.voter()).get()->failsafe_active; };
  REQUIRE(cluster.world().run_until(
      [&] { return promised() && cluster.has_key(keys::leader) == has_key; }, 1min));
  cluster.world().run_for(100ms);  // the leader has the answers
  const std::vector standbys{(cluster.first + 1) % 3, (cluster.first + 2) % 3};
  for (const auto standby : standbys) cluster.network().refuse(cluster.first, standby);
  cluster.restart_agents_of_standbys();

  for (const auto standby : standbys) cluster.wall_off(standby);
  const auto promotions = cluster.promotions();
  REQUIRE(cluster.world().run_until([&] { return cluster.promotions() > promotions; }, 1min));
  CHECK(cluster.server(cluster.first).writable() == has_key);

  cluster.world().run_for(chosen.timing.ttl);
  CHECK_FALSE(cluster.server(cluster.first).writable());
  CHECK(cluster.acknowledges_within(1min));
  check_clean(cluster);
}

TEST_CASE("fence: one broken link of one standby does not cost a healthy leader its role") {
  for (const std::string mode : {"on", "strict", "quorum"})
    for (const std::size_t nodes : {2U, 3U})
      for (const bool refuses : {true, false}) {
        INFO(mode, ", ", nodes, " nodes, refuses: ", refuses);
        auto chosen = fenced_options(mode, nodes);
        chosen.timing = {.ttl = 5s, .loop_wait = 1s, .retry_timeout = 2s};
        SettledCluster cluster(chosen);
        const auto promotions = cluster.promotions();
        if (refuses) cluster.wall_off(cluster.voter());
        if (!refuses) cluster.network().cut_both(cluster.voter(), cluster.first);
        cluster.world().run_for(2 * chosen.timing.ttl);
        cluster.network().heal();
        CHECK(cluster.run_until_healthy(1min));
        CHECK(cluster.leader() == cluster.first);
        CHECK(cluster.promotions() == promotions);
        check_clean(cluster);
      }
}

TEST_CASE("a standby that follows during the promotion of a switchover loses no commit") {
  SettledCluster cluster(fenced_options("quorum"));
  const auto candidate = (cluster.first + 1) % 3;
  const auto other = (cluster.first + 2) % 3;
  cluster.request_switchover(cluster.name(cluster.first), cluster.name(candidate));
  REQUIRE(cluster.world().run_until(
      [&] { return cluster.server(other).upstream() == &cluster.server(candidate); }, 1min));
  CHECK_FALSE(cluster.server(candidate).writable());

  SUBCASE("the promotion ends") {}
  SUBCASE("the candidate loses power") {
    cluster.kill_host(candidate);
  }
  SUBCASE("the candidate's agent wakes a minute later") {
    cluster.freeze_agent(candidate, 1min);
  }
  SUBCASE("the standby's agent dies") {
    cluster.crash_agent(other);
  }
  CHECK(cluster.acknowledges_within(2min));
  for (const auto host : {candidate, other})
    if (!cluster.agent_runs(host)) cluster.start_agent(host);
  CHECK(cluster.run_until_healthy(3min));
  check_clean(cluster);
}

TEST_CASE("fence: a frozen leader is replaced when its lease ends") {
  SettledCluster cluster(fenced_options("quorum"));
  cluster.truth().unfenced.insert(cluster.name(cluster.first));
  cluster.server(cluster.first).hang(1h);
  cluster.guard(cluster.first).freeze();
  cluster.freeze_agent(cluster.first, 1h);
  const auto frozen = cluster.world().now();
  REQUIRE(cluster.world().run_until([&] { return !cluster.has_key(keys::leader); }, 1min));
  CHECK(cluster.world().now() > frozen + cluster.options().timing.ttl / 2);
  CHECK(new_leader(cluster, cluster.first, 2s));
  CHECK(cluster.acknowledges_within(5s));
  check_clean(cluster);
}

TEST_CASE("fence: the lock of a dead leader is not revoked in asynchronous mode") {
  SettledCluster cluster(fenced_options(""));
  CHECK_FALSE(cluster.revokes_after_kill());
}

TEST_CASE("fence: the lock of a dead leader is not revoked") {
  SettledCluster cluster(fenced_options("quorum"));
  SUBCASE("with fast_failover: false") {
    REQUIRE(cluster.configure("fast_failover", false));
  }
  SUBCASE("during a pause") {
    REQUIRE(cluster.configure("pause", true));
  }
  SUBCASE("under a failsafe promise") {
    auto& link = cluster.dcs().link(cluster.node(cluster.first));
    link.cut = true;
    const auto promised = [&] { return cluster.board(cluster.voter()).get()->failsafe_active; };
    REQUIRE(cluster.world().run_until(promised, 1min));
    link.cut = false;  // the leader renews its session, and the promise still lasts
    cluster.world().run_for(2s);
    REQUIRE(promised());
  }
  SUBCASE("while a member can't fence itself") {
    const Member older{.name = NodeName("older"), .api_url = "http://older:8008/patroni"};
    cluster.dcs().put(cluster.scope(), keys::member(older.name), codec::dump_member(older));
  }
  cluster.world().run_for(1s);
  CHECK_FALSE(cluster.revokes_after_kill());
}

TEST_CASE("fence: a standby that has voted gives no promise, and does not follow without a key") {
  auto chosen = fenced_options("quorum");
  chosen.checks_leases = false;
  chosen.no_guard = true;
  SettledCluster cluster(chosen);
  auto& world = cluster.world();
  const auto voter = cluster.voter();
  const auto other = 3 - voter - cluster.first;
  // The leader's clock is slow, so it asks for promises long after the revocation. The other
  // standby gives no vote, so no node is elected.
  world.clock(cluster.node(cluster.first)).set_drift(-500'000);
  for (const auto host : {cluster.first, other}) cluster.dcs().link(cluster.node(host)).cut = true;
  for (const auto host : {voter, other}) cluster.wall_off(host);
  REQUIRE(world.run_until([&] { return cluster.board(voter).get()->ballot.fenced_in != 0; }, 2s));
  SUBCASE("in the same run of its agent") {}
  SUBCASE("after a restart of its machine") {
    cluster.kill_host(voter);
    cluster.start_agent(voter);
  }
  cluster.network().heal();
  const auto promised = [&](std::size_t host) {
    return cluster.board(host).get()->failsafe_active;
  };
  const auto gives_in = [&] {
    return promised(voter) || cluster.server(voter).upstream() != nullptr;
  };
  world.run_until([&] { return gives_in() || cluster.server(cluster.first).down(); }, 1min);
  CHECK(promised(other));  // so the leader has asked
  CHECK_FALSE(gives_in());
  check_clean(cluster);
}

TEST_CASE("fence: a server that did not listen when its agent died never opens as a primary") {
  const auto has_two_primaries = [](bool no_guard) {
    auto chosen = fenced_options("quorum");
    chosen.no_guard = no_guard;
    SettledCluster cluster(chosen);
    auto& server = cluster.server(cluster.first);
    server.faults.listen_delay = 3s;
    cluster.ask(cluster.first, {.kind = ha::OperatorRequest::Kind::restart});
    REQUIRE(cluster.world().run_until(
        [&] { return server.process() == NodeView::Process::starting; }, 5s));

    cluster.crash_agent(cluster.first);
    REQUIRE(new_leader(cluster, cluster.first, 3s));
    return cluster.world().run_until([&] { return server.writable(); }, 5s);
  };

  CHECK_FALSE(has_two_primaries(false));
  CHECK(has_two_primaries(true));
}

TEST_CASE("fence: a leader whose server has not shown its gate is replaced only after its lease") {
  SettledCluster cluster(fenced_options("quorum"));
  auto& server = cluster.server(cluster.first);
  server.faults.listen_delay = 3s;
  server.kill("kill -9");
  REQUIRE(cluster.world().run_until([&] { return server.process() == NodeView::Process::starting; },
                                    5s));

  cluster.crash_agent(cluster.first);
  CHECK_FALSE(new_leader(cluster, cluster.first, 3s));
  CHECK(new_leader(cluster, cluster.first, 1min));
  check_clean(cluster);
}

TEST_CASE("fence: a voter that is ahead but can't fence itself delays the election only") {
  auto chosen = fenced_options("quorum");
  SUBCASE("the other voter has confirmed every commit") {
    chosen.synchronous_node_count = 2;
  }
  SUBCASE("unless the other voter lacks commits") {
    chosen.synchronous_node_count = 1;
  }
  SettledCluster cluster(chosen);
  const auto behind = (cluster.first + 1) % 3;
  const auto ahead = (cluster.first + 2) % 3;
  cluster.network().cut_both(behind, cluster.first);
  cluster.world().run_for(500ms);
  cluster.server(ahead).faults.disk_full = true;
  cluster.kill_host(cluster.first);
  REQUIRE(cluster.server(ahead).data().end() > cluster.server(behind).data().end());

  const bool complete = chosen.synchronous_node_count == 2;
  CHECK(new_leader(cluster, cluster.first, 40s) == complete);
  if (!complete)
    CHECK(
        cluster.world().run_until([&] { return cluster.board(behind).get()->needs_operator; }, 5s));
  check_clean(cluster);
}

TEST_CASE(
    "fence: a standby that reboots without the store supports its leader unless it has voted") {
  for (const bool voted : {false, true}) {
    CAPTURE(voted);
    auto chosen = fenced_options("strict", 2);
    chosen.stand_in = true;
    SettledCluster cluster(chosen);
    const auto voter = cluster.voter();
    const auto term = codec::parse_term(cluster.dcs().peek(cluster.scope(), keys::term)->value);
    const auto done =
        std::make_shared<SimAnswer<Result<void>>>(cluster.world(), cluster.node(voter));
    if (voted) cluster.server(voter).fence_standby(term.number, done);

    cluster.dcs().set_down(SimDcs::Down::refusing);
    cluster.kill_host(voter);
    cluster.start_agent(voter);
    cluster.world().run_for(2 * chosen.timing.ttl);
    CHECK(cluster.board(voter).get()->rule == "waiting-for-store");
    CHECK(cluster.server(cluster.first).writable() == !voted);
    CHECK(cluster.acknowledges_within(1s) == !voted);

    cluster.heal();
    CHECK_MESSAGE(cluster.run_until_healthy(1min), cluster.unhealthy());
    check_clean(cluster);
  }
}
