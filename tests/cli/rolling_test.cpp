#include <doctest/doctest.h>

#include <algorithm>

#include "control/rolling/observation.hpp"

namespace spilo::control::rolling {
namespace {

// Three members that react to the steps as PostgreSQL does. n1 leads.
struct RolledCluster {
  Server& at(const std::string& name) {
    return *std::ranges::find(now.servers, name, &Server::name);
  }

  void all(bool Server::* flag) {
    for (auto& server : now.servers) {
      server.*flag = true;
      server.pending = server.lowers || server.changes_other;
    }
  }

  void restart_server(Server& server) {
    const bool is_primary = server.name == now.leader && !now.standby_cluster;
    if (is_primary || !at(now.leader).lowers) server.lowers = false;
    server.changes_other = false;
    server.pending = server.lowers;
    if (!in_pods) server.outdated = false;
  }

  // The steps as text, up to the first one that is no action.
  std::string roll(int most = 20) {
    constexpr const char* words[] = {"renew", "restart", "switch", "wait", "degraded", "fail"};
    std::string out;
    auto foreseen = foresee_steps(now, {});
    foreseen.emplace_back();
    const bool as_usual = update_is_installed && !in_pods && after_renewal == Health::ready;
    std::size_t index = 0;
    for (Progress progress; most-- > 0; out += ", ", ++index) {
      const auto step = next_step(now, progress);
      if (as_usual)
        REQUIRE((step.kind == foreseen.at(index).kind && step.member == foreseen[index].member));
      if (step.kind == Step::Kind::done) return out + "done";
      out += words[static_cast<int>(step.kind)] + (" " + step.member);
      if (step.kind > Step::Kind::switch_over) break;

      progress.note(step, now);
      const bool switches = step.kind == Step::Kind::switch_over;
      auto& server = at(switches ? std::exchange(now.leader, step.member) : step.member);
      restart_server(server);
      if (step.kind == Step::Kind::renew) {
        server.outdated = !update_is_installed;
        server.health = after_renewal;
      }
    }
    return out;
  }

  Observation now{{{"n1"}, {"n2"}, {"n3"}}, "n1"};
  bool in_pods = false;
  bool update_is_installed = true;
  Health after_renewal = Health::ready;
};

TEST_CASE_FIXTURE(RolledCluster, "rolling: the order of an update") {
  all(&Server::outdated);
  SUBCASE("the switchover restarts the old leader") {
    CHECK(roll() == "renew n2, renew n3, switch n2, done");
  }
  SUBCASE("the switchover replaces no Pod") {
    in_pods = true;
    CHECK(roll() == "renew n2, renew n3, switch n2, renew n1, done");
  }
  SUBCASE("one node") {
    now.servers.resize(1);
    CHECK(roll() == "renew n1, done");
  }
  SUBCASE("no member can take over") {
    at("n2").can_lead = at("n3").can_lead = false;
    CHECK(roll() == "renew n2, renew n3, renew n1, done");
  }
  SUBCASE("the priority chooses the leader") {
    at("n3").rank.priority = 2;
    CHECK(roll() == "renew n2, renew n3, switch n3, done");
  }
  SUBCASE("a cascade begins at its end") {
    at("n3").depth = 1;
    CHECK(roll() == "renew n3, renew n2, switch n2, done");
  }
  SUBCASE("the synchronous standby is the last replica and the next leader") {
    now.synchronous_mode = at("n2").synchronous = true;
    CHECK(roll() == "renew n3, renew n2, switch n2, done");
  }
  SUBCASE("the switchover waits for a synchronous standby") {
    now.synchronous_mode = true;
    CHECK(roll() == "renew n2, renew n3, wait n2");
  }
  SUBCASE("a degraded cluster is left alone") {
    at("n3").health = Health::detached;
    CHECK(roll() == "degraded n3");
  }
  SUBCASE("a missing update costs one restart") {
    update_is_installed = false;
    CHECK(roll() == "renew n2, fail n2");
  }
  SUBCASE("a broken update costs one replica and a rollback repairs it") {
    after_renewal = Health::down;
    CHECK(roll() == "renew n2, degraded n2");
    CHECK(roll() == "degraded n2");
    for (auto& server : now.servers) server.outdated = !server.outdated;
    after_renewal = Health::ready;
    CHECK(roll() == "renew n2, done");
  }
}

TEST_CASE_FIXTURE(RolledCluster, "rolling: the order of pending restarts") {
  CHECK(roll() == "done");
  SUBCASE("up") {
    all(&Server::changes_other);
    CHECK(roll() == "restart n2, restart n3, switch n2, done");
  }
  SUBCASE("down") {
    all(&Server::lowers);
    CHECK(roll() == "restart n1, restart n2, restart n3, done");
  }
  SUBCASE("down with a delayed replica") {
    all(&Server::lowers);
    at("n2").has_replayed = false;
    CHECK(roll() == "restart n1, restart n3, wait n2");
  }
  SUBCASE("down in a standby cluster before its primary") {
    all(&Server::lowers);
    now.standby_cluster = true;
    CHECK(roll() == "restart n2, fail n2");
  }
  SUBCASE("up and down with an interruption after any step") {
    for (int steps = 0; steps <= 5; ++steps) {
      all(&Server::lowers);
      all(&Server::changes_other);
      const auto first = roll(steps);
      CHECK(first + roll() == "restart n2, restart n3, restart n1, restart n2, restart n3, done");
    }
  }
}

TEST_CASE("rolling: what a replica must show before the next step") {
  ClusterView view;
  view.leader.emplace().holder = NodeName("n1");
  view.config.emplace().synchronous_mode = true;
  auto& key = view.members.emplace_back();
  key.name = NodeName("n2");
  key.state = "running";
  const auto with = [&](std::string_view patch) {
    auto status = *json::parse(R"({"state": "running", "replication_state": "streaming",
        "xlog": {"received_location": 100, "replayed_location": 90}, "spilo": {}})");
    json::merge_patch(status, *json::parse(patch));
    return observe(view, {{"n2", status}}, Lsn{100}).servers.at(0);
  };

  CHECK(with("{}").health == Health::ready);
  CHECK_FALSE(with("{}").has_replayed);
  CHECK(with(R"({"xlog": {"received_location": 99}})").health == Health::recovering);
  CHECK(with(R"({"replication_state": null})").health == Health::detached);
  CHECK(with(R"({"state": "stopped"})").health == Health::down);
  CHECK_FALSE(with(R"({"tags": {"nofailover": true}})").can_lead);
  CHECK_FALSE(with(R"({"tags": {"nosync": true}})").can_lead);

  const auto lowered = with(R"({"pending_restart_reason":
      {"max_connections": {"old_value": "100", "new_value": "90"}}})");
  CHECK((lowered.lowers && !lowered.changes_other));

  key.tags.nosync = true;
  CHECK(with("{}").health == Health::recovering);
  CHECK(with(R"({"tags": {"nosync": true}})").health == Health::ready);

  // Only a replica that is down may be renewed in a degraded cluster.
  const auto silent = [&] {
    return observe(view, {{"n2", json::Value()}}, Lsn{100}).servers.at(0);
  };
  CHECK(silent().health == Health::detached);
  key.state = "stopped";
  CHECK(silent().health == Health::down);
}

}  // namespace
}  // namespace spilo::control::rolling
