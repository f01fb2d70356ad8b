// Simulates whole clusters. Tests one event at a time that the random runs combine: new leaders,
// crashed agents, and requests of an operator.
#include "cluster_bench.hpp"
#include "model/keys.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("cluster: three empty nodes become one primary and two standbys") {
  Simulation cluster(options(1));
  cluster.start_all();
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  const auto promotions = cluster.promotions();
  cluster.world().run_for(60s);
  CHECK(cluster.unhealthy().empty());
  CHECK(cluster.promotions() == promotions);
  CHECK(cluster.commits().acknowledged_count() > 300);
  check_clean(cluster);
}

TEST_CASE("cluster: a single survivor takes over even with the shortest heartbeat") {
  auto chosen = options(15);
  chosen.failsafe = false;
  HealthyCluster cluster(chosen);
  REQUIRE(cluster.configure("loop_wait", json::Value(1)));
  cluster.world().run_for(10s);
  const auto old = *cluster.leader();
  // No host reaches another one, and only one replica reaches the store.
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    for (std::size_t other = 0; other < host; ++other) cluster.network().cut_both(host, other);
    if (host != (old + 1) % cluster.size()) cluster.dcs().link(cluster.node(host)).cut = true;
  }
  CHECK(new_leader(cluster, old, 30s));
}

TEST_CASE(
    "cluster: in pause the primary survives the end of agents and store, and an operator can hand "
    "it over") {
  HealthyCluster cluster(options(13));
  cluster.world().run_for(10s);
  const auto set_pause = [&](json::Value value) {
    auto config = *json::parse(cluster.dcs().peek(cluster.scope(), keys::config)->value);
    json::merge_patch(config, json::Value::object().set("pause", std::move(value)));
    cluster.dcs().put(cluster.scope(), keys::config, json::dump(config));
    cluster.world().run_for(2s);
  };
  set_pause(true);
  const auto old = *cluster.leader();
  const auto best = (old + 1) % cluster.size();
  const auto promotions = cluster.promotions();
  // The agents end, then the store fails. The agents come back before the store does.
  cluster.restart_after = 20s;
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.crash_agent(host);
  cluster.dcs().set_down(SimDcs::Down::refusing);
  cluster.world().run_for(1min);
  CHECK(cluster.server(old).writable());
  cluster.dcs().set_down(SimDcs::Down::no);
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  CHECK(cluster.promotions() == promotions);

  cluster.commits().expect_all(cluster.server(old));
  cluster.request_switchover(cluster.name(old), cluster.name(best));
  CHECK(cluster.world().run_until([&] { return cluster.leader() == best; }, 10s));
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  set_pause(json::Value());
  cluster.world().run_for(1min);
  CHECK(cluster.leader() == best);
  check_clean(cluster);
}

TEST_CASE("cluster: the lines that readers of Patroni's logs look for") {
  Simulation cluster(options(15));
  std::string log;
  cluster.world().trace_to([&log](std::string_view line) { (log += line) += '\n'; });
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  const auto old = *cluster.leader();
  const auto next = (old + 1) % cluster.size();
  log.clear();
  cluster.request_switchover(cluster.name(old), cluster.name(next));
  REQUIRE(cluster.world().run_until([&] { return cluster.leader() == next; }, 10s));
  REQUIRE(cluster.run_until_healthy(30s));
  auto config = *json::parse(cluster.dcs().peek(cluster.scope(), keys::config)->value);
  config.set("pause", true);
  cluster.dcs().put(cluster.scope(), keys::config, json::dump(config));
  cluster.world().run_for(2s);
  cluster.stop_agent(next);
  cluster.world().run_for(5s);
  std::size_t at = 0;  // the log must have these lines in this order
  for (const char* line : {"Demoting self (graceful)",
                           "Leader key released",
                           "promoted self to leader by acquiring session lock",
                           "PAUSE: stopping; the cluster is paused"}) {
    CAPTURE(line);
    const auto found = log.find(line, at);
    CHECK(found != log.npos);
    if (found != log.npos) at = found;
  }
}

TEST_CASE(
    "cluster: a refused switchover is recorded with its reason, and an agent that stops reports it "
    "at once") {
  HealthyCluster cluster(options(14));
  const auto old = *cluster.leader();
  const auto dead = (old + 1) % cluster.size();
  cluster.kill_host(dead);
  cluster.request_switchover(cluster.name(old), cluster.name(dead));
  const auto& board = cluster.board(old);
  // The leader first asks the candidate, then refuses the switchover. Both decisions come from the
  // same rule, so recognise the refusal by its text.
  const bool refused = cluster.world().run_until(
      [&] {
        return !board.records().empty() &&
               board.records().back().sentence.starts_with("switchover refused: ");
      },
      10s);
  CHECK(refused);
  CHECK_FALSE(board.get()->stopping);
  cluster.stop_agent(old);
  CHECK(cluster.world().run_until([&] { return board.get()->stopping; }, 1ms));
  CHECK(cluster.server(old).writable());
  CHECK(new_leader(cluster, old, 10s));
  check_clean(cluster);
}

TEST_CASE("cluster: a node that leaves the lock free records its reason, and only once") {
  auto chosen = options(17);
  chosen.synchronous_mode = "quorum";
  HealthyCluster cluster(chosen);
  const auto old = *cluster.leader();
  const auto survivor = (old + 1) % cluster.size();
  cluster.restart_after = 0s;
  cluster.kill_host(old);
  cluster.kill_host((old + 2) % cluster.size());
  const auto told = [&] {
    const auto records = cluster.board(survivor).records();
    return std::ranges::count_if(records, [](const DecisionRecord& record) {
      return record.sentence.starts_with("not taking the lock: this node may lack commits");
    });
  };
  CHECK(cluster.world().run_until([&] { return told() > 0; }, 60s));
  cluster.world().run_for(60s);
  CHECK(told() == 1);
}

TEST_CASE("cluster: an agent that is killed and comes back in time adopts the running server") {
  HealthyCluster cluster(options(3));
  const auto old = *cluster.leader();
  const auto promotions = cluster.promotions();
  cluster.restart_after = 1s;
  cluster.crash_agent(old);
  cluster.world().run_for(60s);
  CHECK(cluster.leader() == old);
  CHECK(cluster.promotions() == promotions);
  CHECK(cluster.guard(old).fired() == 0);
  CHECK(cluster.unhealthy().empty());
  check_clean(cluster);
}

TEST_CASE("cluster: a last leader with replaced data does not lead while it is alone") {
  auto chosen = options(16);
  chosen.wait_for_all_standbys = true;
  HealthyCluster cluster(chosen);
  const auto old = *cluster.leader();
  const auto backup = cluster.server(old).data();
  cluster.world().run_for(5s);
  cluster.restart_after = 0s;
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
  cluster.server(old).replace_data(backup);
  SUBCASE("without synchronous_mode it waits for the other members, too") {
    cluster.start_agent(old);
    cluster.world().run_for(60s);
    CHECK(!cluster.leader());
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != old) cluster.start_agent(host);
    CHECK(cluster.world().run_until([&] { return cluster.leader().has_value(); }, 60s));
    CHECK(cluster.commits().lost_count() == 0);
    check_clean(cluster);
  }
  SUBCASE("it must not be restarted in place as the primary") {
    const auto done = std::make_shared<SimAnswer<Result<void>>>(cluster.world(), cluster.node(old));
    cluster.server(old).launch(true, done);
    cluster.world().run_for(2s);
    REQUIRE(cluster.world().violations().size() == 1);
    CHECK(cluster.world().violations().front().starts_with("lost commits: "));
  }
}

TEST_CASE("cluster: a member that was restored from a backup begins no timeline of its own") {
  HealthyCluster cluster(options(18));
  const auto old = *cluster.leader();
  auto restored = (old + 1) % cluster.size();
  SUBCASE("a replica") {}
  SUBCASE("the last leader") {
    restored = old;
  }
  auto backup = cluster.server(restored).data();
  backup.from_backup = true;
  cluster.world().run_for(5s);
  cluster.restart_after = 0s;
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
  cluster.server(restored).replace_data(backup);
  cluster.world().run_for(15s);  // the lock expires
  cluster.start_agent(restored);
  cluster.world().run_for(30s);
  CHECK(!cluster.leader());
  SUBCASE("it follows a member that has the newer data") {
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != restored) cluster.start_agent(host);
    CHECK(cluster.run_until_healthy(60s));
    CHECK(cluster.leader() != restored);
    CHECK(cluster.commits().lost_count() == 0);
    check_clean(cluster);
  }
  SUBCASE("it leads if an operator names it") {
    cluster.request_switchover("", cluster.name(restored));
    CHECK(cluster.world().run_until([&] { return cluster.leader() == restored; }, 60s));
  }
}

TEST_CASE("cluster: an agent reports a member that is registered with its PostgreSQL address") {
  HealthyCluster cluster(options(31));
  std::string log;
  cluster.world().trace_to([&](std::string_view line) { log.append(line).append("\n"); });
  cluster.dcs().put(
      cluster.scope(),
      "members/copied",
      R"({"conn_url":"postgres://)" + cluster.name(0) +
          R"(:5432/postgres","api_url":"http://copied:8008/patroni","state":"running"})");
  cluster.world().run_for(5s);
  CHECK(log.find("copied is registered with the PostgreSQL address of this node") != log.npos);
}
