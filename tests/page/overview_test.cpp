// Tests what the status page says about a cluster, from the answers of its members.
#include "status_page/overview.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include "model/upgrade.hpp"
#include "status_page/leader_change.hpp"

namespace spilo::page {
namespace {

// n1 leads, and n2 and n3 stream from it without lag.
struct Members {
  Members() {
    status.identity.node = NodeName("n3");
    status.store_answers = true;
    status.cluster.emplace();
    view().config.emplace();
    view().leader.emplace().holder = NodeName("n1");
    view().status.optime = Lsn{9'000'000};
    for (const char* name : {"n1", "n2", "n3"}) {
      view().members.emplace_back().name = reports.emplace_back().name = NodeName(name);
      tell(name, R"({"state": "running", "role": "replica", "timeline": 1, "spilo": {},
          "replication_state": "streaming",
          "xlog": {"received_location": 9000000, "replayed_location": 9000000}})");
    }
    tell("n1", R"({"role": "primary", "xlog": {"location": 9000000}, "spilo": {"lease_ms": 5000},
        "replication_state": null})");
  }
  ClusterView& view() { return *status.cluster; }
  Report& member(const std::string& name) {
    return *std::ranges::find(reports, NodeName(name), &Report::name);
  }
  void tell(const std::string& name, const char* patch) {
    auto& told = member(name).status;
    if (told.is_null()) told = json::Value::object();
    json::merge_patch(told, json::parse(patch).value());
  }
  void silence(const std::string& name) { member(name).status = json::Value(); }
  void synchronous(std::vector<NodeName> voters, int quorum) {
    view().config->synchronous_mode = true;
    view().sync.leader = NodeName("n1");
    view().sync.voters = std::move(voters);
    view().sync.quorum = quorum;
  }
  void decide(int ms, const std::string& name, const char* rule, const char* holder) {
    auto& decision = member(name).decisions.emplace_back();
    decision.time = WallTime(std::chrono::milliseconds(ms));
    decision.node = name;
    decision.rule = rule;
    decision.inputs.set("leader", holder);
  }

  json::Value page() const { return overview_json(status, reports, WallTime()); }
  std::string headline() const {
    return fmt::format("{}: {}", page().get_string("level"), page().get_string("headline"));
  }
  // The values of these keys, from each row of a list.
  std::string column(const char* list, std::initializer_list<const char*> keys) const {
    const auto document = page();
    std::string out;
    for (const auto& row : *document.find(list)->as_array()) {
      for (const char* key : keys)
        if (const auto* value = row.find(key)) out += value->scalar_text() + " ";
      out += "| ";
    }
    return out;
  }
  std::string obstacles() const { return column("members", {"obstacle"}); }
  std::string notices() const { return column("notices", {"text"}); }
  std::string phases() const {
    const auto change = last_leader_change(reports);
    if (!change) return "none";
    auto out = change->from + (change->whole ? " whole" : " partly");
    for (const auto& phase : change->phases)
      out += fmt::format(", {} {}", phase.name, phase.took.count());
    return out;
  }

  PublicStatus status;
  std::vector<Report> reports;
};

TEST_CASE_FIXTURE(Members, "page: an upgrade replaces the advice about stopped servers") {
  const auto enter = [&](upgrade::Phase phase) {
    upgrade::Record record{.to = 18, .leader = NodeName("n1"), .steps = {{phase}}};
    for (const char* name : {"n1", "n2", "n3"}) record.members[NodeName(name)] = {};
    view().upgrade = json::parse(dump_record(record)).value();
  };
  enter(upgrade::Phase::check);
  CHECK(headline().starts_with("ok: Writes work on n1."));
  CHECK(notices() == "Now: upgrading to PostgreSQL 18: checking each member | ");
  enter(upgrade::Phase::start);
  for (const char* name : {"n1", "n2", "n3"}) tell(name, R"({"state": "upgrading", "xlog": null})");
  CHECK(headline() ==
        "warning: Writes have stopped for the upgrade to PostgreSQL 18. Nothing waits for you.");
  view().leader.reset();
  view().term.number = 1;
  CHECK(headline().starts_with("critical: Writes have stopped for the upgrade"));
  CHECK(notices().ends_with("`spiloctl upgrade --abort` | "));
}

TEST_CASE_FIXTURE(Members, "page: the sentence tells whether writes work") {
  CHECK(headline() ==
        "ok: Writes work on n1. A failover could go to n2 or n3. Nothing waits for you.");
  SUBCASE("commits wait") {
    tell("n1", R"({"spilo": {"sync_problem": "commits wait: no standby"}})");
    CHECK(headline().starts_with("critical: Commits may wait on n1."));
    CHECK(notices() == "n1: commits wait: no standby | ");
  }
  SUBCASE("an unfit member") {
    view().members[1].unfit = {"the library hstore"};
    CHECK(headline().find("go to n2 or n3, preferably to n3.") != std::string::npos);
    CHECK(notices() == "n2: it lacks the library hstore | ");
  }
  SUBCASE("full disks") {
    view().members[0].disk_low = view().members[1].disk_low = true;
    CHECK(
        headline() ==
        "critical: Writes may fail on n1. A failover could go to n2 or n3. 2 things wait for you:");
  }
  SUBCASE("the leader's server is down") {
    tell("n1", R"({"state": "crashed", "xlog": null, "spilo": {"summary": "starting it"}})");
    CHECK(headline().starts_with("critical: Writes have stopped."));
    CHECK(notices() == "n1: starting it | ");
  }
  SUBCASE("a silent leader may write until its lock has expired") {
    silence("n1");
    CHECK(headline().starts_with("critical: Writes may have stopped (n1 does not answer)."));
    view().leader.reset();
    CHECK(headline().starts_with("critical: Writes have stopped because no node leads."));
    tell("n2", R"({"spilo": {"rule": "race-outlived"}})");
    CHECK(headline().starts_with("critical: Writes may have stopped"));
  }
  SUBCASE("a leader that runs Patroni tells no lease") {
    tell("n1", R"({"role": "master", "spilo": null})");
    CHECK(headline().starts_with("ok: Writes work on n1."));
  }
  SUBCASE("the answer of the old leader is older than that of the new one") {
    tell("n2", R"({"role": "primary", "timeline": 2, "spilo": {"lease_ms": 5000}})");
    CHECK(page().get_string("headline").starts_with("Writes work on n2."));
  }
  SUBCASE("a standby cluster") {
    tell("n1", R"({"role": "standby_leader", "replication_state": "streaming"})");
    CHECK(headline().starts_with("ok: n1 leads this standby cluster, which accepts no writes."));
  }
}

TEST_CASE_FIXTURE(Members, "page: the forecast tells why a member would not be elected") {
  SUBCASE("the limit of the lag") {
    tell("n2", R"({"xlog": {"received_location": 7951424, "replayed_location": 1}})");
    tell("n3", R"({"xlog": {"received_location": 7951423, "replayed_location": 1}})");
    CHECK(obstacles() == "|  | lag above maximum_lag_on_failover | ");
    synchronous({NodeName("n3")}, 0);
    CHECK(obstacles() == "| not synchronous |  | ");
  }
  SUBCASE("a quorum needs the other voter") {
    synchronous({NodeName("n2"), NodeName("n3")}, 1);
    CHECK(obstacles() == "|  |  | ");
    silence("n2");
    CHECK(obstacles() == "| | too few votes of the quorum | ");
  }
  SUBCASE("a voter that is far ahead gives no vote") {
    synchronous({NodeName("n2"), NodeName("n3")}, 1);
    tell("n3", R"({"xlog": {"received_location": 8999000, "replayed_location": 1}})");
    CHECK(obstacles() == "|  |  | ");
    tell("n3", R"({"xlog": {"received_location": 1000}})");
    CHECK(obstacles() == "|  | too few votes of the quorum | ");
  }
  SUBCASE("a voter without the store gives no vote") {
    synchronous({NodeName("n2"), NodeName("n3")}, 1);
    tell("n2", R"({"spilo": {"store_problem": "timed out"}})");
    CHECK(obstacles() == "| no store | too few votes of the quorum | ");
  }
  SUBCASE("members that have declined the free lock") {
    view().leader.reset();
    silence("n1");
    tell("n2", R"({"spilo": {"outcome": "declines_lock"}})");
    tell("n3", R"({"spilo": {"outcome": "needs_leader"}})");
    CHECK(headline().find("No member can take over by itself") != std::string::npos);
  }
  SUBCASE("a tag and a guard") {
    tell("n2", R"({"tags": {"failover_priority": 0}})");
    tell("n3", R"({"watchdog_failed": true})");
    CHECK(headline() ==
          "warning: Writes work on n1. A failover would fail now. 2 things wait for you:");
    CHECK(
        notices().ends_with("No replica can take over: n2 (tagged nofailover) and n3 (guard or "
                            "watchdog fails). Remove a cause, or add a node. | "));
  }
  SUBCASE("histories") {
    view().members[1].own_history = "timeline 7";
    view().history.emplace().emplace_back().timeline = TimelineId{1};
    CHECK(obstacles() == "| history differs from the leader's | old timeline | ");
  }
  SUBCASE("a member that has just joined") {
    view().failsafe.emplace()[NodeName("n2")] = "http://n2";
    CHECK(obstacles() == "|  | not listed by the leader | ");
  }
  SUBCASE("the store") {
    status.store_answers = false;
    tell("n3", R"({"spilo": {"store_problem": "timed out"}})");
    CHECK(headline().find("This node can't judge a failover") != std::string::npos);
    for (const char* name : {"n1", "n2"})
      tell(name, R"({"spilo": {"store_problem": "timed out"}})");
    CHECK(headline().find("A failover would fail now. One thing") != std::string::npos);
    for (const char* name : {"n1", "n2"}) silence(name);
    CHECK(headline().find("This node can't judge a failover") != std::string::npos);
  }
}

TEST_CASE_FIXTURE(Members, "page: without a leader only the newest member's command is shown") {
  view().leader.reset();
  silence("n1");
  tell("n2",
       R"({"spilo": {"needs_operator": true, "rule": "race-behind", "summary": "`name n2`"}})");
  tell("n3", R"({"spilo": {"needs_operator": true, "rule": "race-behind", "summary": "`name n3`"},
      "xlog": {"received_location": 9000001}})");
  CHECK(headline().ends_with("No member can take over by itself. 2 things wait for you:"));
  CHECK(notices() ==
        "n1 does not answer. Check its machine, and start its agent. | "
        "n3 (at least as new as n2): `name n3` | ");
}

TEST_CASE_FIXTURE(Members,
                  "page: no command waits for the operator while an election can succeed") {
  view().leader.reset();
  reports.erase(reports.begin());
  tell("n3", R"({"spilo": {"needs_operator": true, "summary": "`name n3`"}})");
  CHECK(headline().ends_with("A failover could go to n2. Nothing waits for you."));
  view().config->pause = true;
  CHECK(column("notices", {"level"}) == "critical | warning | ");
}

TEST_CASE_FIXTURE(Members, "page: each member has its address, and the headline has statements") {
  view().members[0].conn_url = "postgres://10.0.0.1:5432/postgres";
  view().members[1].conn_url = "postgres://[fd00::2]:5433/postgres";
  CHECK(column("members", {"address"}) == "10.0.0.1:5432 | [fd00::2]:5433 |  | ");
  CHECK(json::dump(*page().find("statements")) ==
        R"(["Writes work on n1.","A failover could go to n2 or n3.","Nothing waits for you."])");
}

TEST_CASE_FIXTURE(Members, "page: a link shows the real upstream, not the configured one") {
  tell("n1", R"({"replication": [{"application_name": "n2", "sync_state": "quorum"},
                                 {"application_name": "n3", "sync_state": "potential"}]})");
  tell("n3", R"({"tags": {"replicatefrom": "n2"}, "xlog": {"replayed_location": 8999000}})");
  CHECK(column("members", {"upstream", "link", "lag"}) == " none | n1 quorum 0 | n1 async 1000 | ");
  tell("n3", R"({"replication_state": null})");
  CHECK(column("members", {"upstream", "link"}) == " none | n1 quorum | n2 none | ");
}

TEST_CASE_FIXTURE(Members, "page: the phases of the last change of the leader") {
  decide(0, "n1", "bootstrap", "");
  decide(1, "n1", "keep-lock", "n1");
  decide(2, "n2", "secondary", "n1");
  CHECK(phases() == "none");
  decide(1500, "n2", "race-by-request", "");
  decide(1550, "n2", "promote", "n2");
  CHECK(phases() == "none");
  decide(1750, "n2", "keep-lock", "n2");
  CHECK(phases() == "n1 partly, election 50, n2 is promoted 200");
  decide(1000, "n1", "switchover", "n1");
  decide(1010, "n1", "task-running", "n1");
  SUBCASE("a switchover") {
    decide(1400, "n1", "handover-release", "n1");
    decide(1600, "n1", "start-server", "n2");
    CHECK(phases() ==
          "n1 whole, n1 stops 400, n1 gives up the lock 100, election 50, n2 is promoted 200");
  }
  SUBCASE("the old leader's clock is ahead") {
    decide(1540, "n1", "handover-release", "n1");
    CHECK(phases() ==
          "n1 whole, n1 stops 500, n1 gives up the lock 0, election 50, n2 is promoted 200");
  }
  SUBCASE("the steps before the lock is free do not count, and those after it are the election") {
    decide(1800, "n3", "secondary", "n2");
    decide(4990, "n3", "revoke-lock", "n2");
    decide(5000, "n3", "fence", "");
    decide(5001, "n3", "task-running", "");
    decide(5040, "n3", "acquire-lock", "");
    decide(5050, "n3", "promote", "n3");
    decide(5100, "n3", "keep-lock", "n3");
    CHECK(phases() == "n2 partly, election 50, n3 is promoted 50");
  }
  SUBCASE("a later failover") {
    decide(1800, "n3", "secondary", "n2");
    decide(5000, "n3", "acquire-lock", "");
    decide(5010, "n3", "promote", "n3");
    decide(5100, "n3", "keep-lock", "n3");
    CHECK(phases() == "n2 partly, election 10, n3 is promoted 90");
  }
}

}  // namespace
}  // namespace spilo::page
