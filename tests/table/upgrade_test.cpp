// Table tests of a node's decisions: the phases of a major upgrade.
#include "model/upgrade.hpp"

#include <doctest/doctest.h>

#include "rows.hpp"
#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

using UpgradePhase = upgrade::Phase;

const SystemId upgraded_id{"7400000000000000018"};
const std::vector<std::string> yields_to_upgrade{"exit -1: upgrade"};

// Writes what the store has in this phase. The old primary has stopped under grant 3.
void record_upgrade(Case& c, const char* leader, UpgradePhase phase) {
  upgrade::Record record{.id = "run", .to = 18, .from = 15, .leader = NodeName(leader)};
  for (const auto& member : c.cluster().members) record.members[member.name] = {.checked = true};
  record.steps = {{phase}};
  const auto has_reached = [&](UpgradePhase earlier) {
    return phase >= earlier && phase <= UpgradePhase::done;
  };
  if (has_reached(UpgradePhase::convert) || phase == UpgradePhase::undone) {
    record.grant = 3;
    record.old_id = system_id;
  }
  if (has_reached(UpgradePhase::link) || phase == UpgradePhase::undone) record.new_id = upgraded_id;
  if (has_reached(UpgradePhase::start)) {
    record.former = {system_id};
    c.cluster().initialize = upgraded_id.str();
  }
  if (has_reached(UpgradePhase::finish)) c.cluster().term.number = c.memory.last_term.number = 4;
  c.cluster().upgrade = *json::parse(upgrade::dump_record(record));
}

// n1 leads the upgrade. Its server runs, and has the data that the store names.
void leads_upgrade(Case& c, UpgradePhase phase) {
  c.i_lead();
  record_upgrade(c, "n1", phase);
  c.node().system_id = SystemId(*c.cluster().initialize);
}

// n2 leads the upgrade. n1 runs as a replica, and has the data that the store names.
void follows_upgrade(Case& c, UpgradePhase phase) {
  record_upgrade(c, "n2", phase);
  c.node().system_id = SystemId(*c.cluster().initialize);
}

void leader_is_down(Case& c, UpgradePhase phase) {
  leads_upgrade(c, phase);
  c.stopped();
  c.memory.was_primary = false;
}

// The leader has a new supervisor, which finds the lock but was not granted it.
void leader_returns(Case& c, UpgradePhase phase) {
  leader_is_down(c, phase);
  c.facts.lock_granted = {};
}

void upgrade_task_ended(Case& c, ha::TaskKind kind, std::optional<Error> failure) {
  c.facts.last_task = ha::FinishedTask{
      .id = ha::TaskId{6}, .task = {.kind = kind}, .finished = t0 - 200ms, .failure = failure};
  c.memory.last_callback_task = ha::TaskId{6};
}

ha::Decision decision_in_upgrade(void (*state)(Case&, UpgradePhase), UpgradePhase phase) {
  auto c = healthy();
  state(c, phase);
  return ha::decide(c.id, c.facts, c.memory);
}

void check_kills(const Case& c, std::string_view rule) {
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == rule);
  CHECK(effect_of<ha::KillServer>(decision) != nullptr);
  CHECK(texts(decision).size() == 1);
}

void check_record_changes_nothing(void (*state)(Case&, UpgradePhase), UpgradePhase phase) {
  CAPTURE(upgrade::to_text(phase));
  auto c = healthy();
  state(c, phase);
  const auto with_record = ha::decide(c.id, c.facts, c.memory);
  c.cluster().upgrade = {};
  const auto without = ha::decide(c.id, c.facts, c.memory);
  CHECK(with_record.rule == without.rule);
  CHECK(texts(with_record) == texts(without));
}

}  // namespace

TEST_CASE("decide: the leader stops its server for an upgrade") {
  check({
      {"the leader stops its primary and keeps the lock",
       [](Case& c) { leads_upgrade(c, UpgradePhase::stop); },
       "upgrade",
       {"start-task stop checkpoint-first"}},
      {"the leader waits for the stop that has begun",
       [](Case& c) {
         leads_upgrade(c, UpgradePhase::stop);
         c.task(ha::TaskKind::stop);
       },
       "task-running",
       {}},
      {"the leader leaves its stopped server to the upgrade",
       [](Case& c) {
         leader_is_down(c, UpgradePhase::stop);
         upgrade_task_ended(c, ha::TaskKind::stop, {});
       },
       "upgrade",
       yields_to_upgrade},
      {"the leader does not restart a primary that has crashed during the stop",
       [](Case& c) {
         leads_upgrade(c, UpgradePhase::stop);
         c.crashed();
       },
       "upgrade",
       yields_to_upgrade},
  });
}

TEST_CASE("decide: a primary is killed if its stop for an upgrade goes wrong") {
  auto c = healthy();
  leads_upgrade(c, UpgradePhase::stop);
  SUBCASE("the stop has failed") {
    upgrade_task_ended(c, ha::TaskKind::stop, Error(errc::timed_out, "it still runs"));
    check_kills(c, "upgrade");
  }
  SUBCASE("another node has taken the lock") {
    c.lead("n2", "s2");
    check_kills(c, "lock-taken");
  }
}

TEST_CASE("decide: a leader that has lost the lock does not stop for an upgrade") {
  check_record_changes_nothing(
      [](Case& c, UpgradePhase phase) {
        leader_is_down(c, phase);
        c.nobody_leads();
      },
      UpgradePhase::stop);
}

TEST_CASE("decide: the leader of a paused cluster does not stop for an upgrade") {
  check_record_changes_nothing(
      [](Case& c, UpgradePhase phase) {
        leads_upgrade(c, phase);
        c.config().pause = true;
      },
      UpgradePhase::stop);
}

TEST_CASE("decide: a replica streams until the old primary has stopped for an upgrade") {
  check_record_changes_nothing(follows_upgrade, UpgradePhase::stop);
}

TEST_CASE("decide: a replica leaves its data to an upgrade until the new primary has run") {
  for (const auto phase : {UpgradePhase::convert, UpgradePhase::link, UpgradePhase::start})
    for (const bool runs : {true, false})
      for (const bool has_leader : {true, false}) {
        INFO(upgrade::to_text(phase), " runs: ", runs, " has a leader: ", has_leader);
        const auto state = [&](Case& c) {
          follows_upgrade(c, phase);
          if (!runs) c.stopped();
          if (!has_leader) c.nobody_leads();
        };
        check_row({"", state, "upgrade", yields_to_upgrade});
      }
}

TEST_CASE("decide: the leader starts no server while an upgrade converts and links") {
  for (const auto phase : {UpgradePhase::convert, UpgradePhase::link})
    for (const auto down : {leader_is_down, leader_returns})
      for (const bool has_lock : {true, false}) {
        INFO(upgrade::to_text(phase), " has the lock: ", has_lock);
        const auto state = [&](Case& c) {
          down(c, phase);
          if (!has_lock) c.nobody_leads();
        };
        check_row({"", state, "upgrade", yields_to_upgrade});
      }
}

TEST_CASE("decide: a supervisor that yields to an upgrade keeps the session of its lock") {
  const auto decision = decision_in_upgrade(leader_is_down, UpgradePhase::stop);
  const auto* exit = effect_of<ha::Exit>(decision);
  REQUIRE(exit != nullptr);
  CHECK(exit->status == upgrade::yields);
  CHECK_FALSE(exit->end_session);
}

TEST_CASE("decide: the leader starts the new primary of an upgrade") {
  check({
      {"the leader takes its lock again without an election",
       [](Case& c) { leader_returns(c, UpgradePhase::start); },
       "upgrade-returns",
       {"acquire-lock rebind term=3"}},
      {"the leader starts the new version as a primary after its grant",
       [](Case& c) {
         leader_is_down(c, UpgradePhase::start);
         c.cluster().term.number = c.memory.last_term.number = 4;
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"the new primary runs while the phase is still `start`",
       [](Case& c) {
         leads_upgrade(c, UpgradePhase::start);
         upgrade_task_ended(c, ha::TaskKind::start, {});
       },
       "keep-lock",
       {}},
      {"a new primary that has failed to start gets no second attempt",
       [](Case& c) {
         leader_is_down(c, UpgradePhase::start);
         upgrade_task_ended(c, ha::TaskKind::start, Error(errc::command_failed, "FATAL"));
       },
       "upgrade",
       yields_to_upgrade},
      {"a leader whose lock has expired does not start the new primary",
       [](Case& c) {
         leader_returns(c, UpgradePhase::start);
         c.nobody_leads();
       },
       "upgrade",
       yields_to_upgrade},
      {"a leader that still has the old data does not start them",
       [](Case& c) {
         leader_returns(c, UpgradePhase::start);
         c.node().system_id = system_id;
       },
       "upgrade",
       yields_to_upgrade},
  });
}

TEST_CASE("decide: the leader passes on why the new primary has not started") {
  const auto failed = [](Case& c, UpgradePhase phase) {
    leader_is_down(c, phase);
    upgrade_task_ended(c, ha::TaskKind::start, Error(errc::command_failed, "no such library"));
  };
  CHECK(decision_in_upgrade(failed, UpgradePhase::start).summary.find("no such library") !=
        std::string::npos);
}

TEST_CASE("decide: the leader returns from an upgrade") {
  check({
      {"after the way back the leader takes its lock again without an election",
       [](Case& c) { leader_returns(c, UpgradePhase::undone); },
       "upgrade-returns",
       {"acquire-lock rebind term=3"}},
      {"a lock of a later grant needs an election",
       [](Case& c) {
         leader_returns(c, UpgradePhase::undone);
         c.cluster().term.number = 4;
       },
       "lock-of-before",
       {"release-lock "}},
      {"a lock in a restored store needs an election after the way back",
       [](Case& c) {
         leader_returns(c, UpgradePhase::undone);
         c.memory.restored_at = t0 - 1s;
       },
       "lock-of-before",
       {"release-lock "}},
      {"a lock in a restored store needs an election in the phase `start`",
       [](Case& c) {
         leader_returns(c, UpgradePhase::start);
         c.memory.restored_at = t0 - 1s;
       },
       "lock-of-before",
       {"release-lock "}},
      {"a leader that has a replica's data needs an election",
       [](Case& c) {
         leader_returns(c, UpgradePhase::undone);
         c.node().role = NodeView::Role::replica;
         c.node().control_state = "shut down in recovery";
       },
       "lock-of-before",
       {"release-lock "}},
      {"a node that has not led the upgrade needs an election",
       [](Case& c) {
         leader_returns(c, UpgradePhase::undone);
         record_upgrade(c, "n2", UpgradePhase::undone);
       },
       "lock-of-before",
       {"release-lock "}},
  });
}

TEST_CASE("decide: the leader can return from an upgrade without an election only once") {
  for (const auto phase : {UpgradePhase::start, UpgradePhase::undone}) {
    const auto decision = decision_in_upgrade(leader_returns, phase);
    const auto* request = effect_of<ha::AcquireLock>(decision);
    REQUIRE(request != nullptr);
    CHECK(request->next.number > 3);
  }
}

TEST_CASE("decide: data that the cluster has left by an upgrade or by its way back") {
  for (const auto phase :
       {UpgradePhase::start, UpgradePhase::finish, UpgradePhase::done, UpgradePhase::undone}) {
    CAPTURE(upgrade::to_text(phase));
    const auto replica = [&](Case& c) {
      follows_upgrade(c, phase);
      c.node().system_id = phase == UpgradePhase::undone ? upgraded_id : system_id;
    };
    const auto stopped = [&](Case& c) {
      replica(c);
      c.stopped();
    };
    check_row({"", replica, "upgrade", yields_to_upgrade});
    check_row({"", stopped, "upgrade", yields_to_upgrade});
    auto c = healthy();
    replica(c);
    c.i_lead();
    check_kills(c, "upgrade");
    // The upgrade must not replace the data of another cluster.
    c = healthy();
    follows_upgrade(c, phase);
    c.node().system_id = SystemId("7000000000000000001");
    if (phase != UpgradePhase::start)
      CHECK(ha::decide(c.id, c.facts, c.memory).rule == "system-id-mismatch");
  }
}

TEST_CASE("decide: no rule of an upgrade applies before its outage or after it") {
  for (const auto phase : {UpgradePhase::check,
                           UpgradePhase::finish,
                           UpgradePhase::done,
                           UpgradePhase::checked,
                           UpgradePhase::refused})
    for (const auto state : {leads_upgrade, follows_upgrade, leader_is_down, leader_returns})
      check_record_changes_nothing(state, phase);
  for (const auto state : {leads_upgrade, follows_upgrade, leader_is_down})
    check_record_changes_nothing(state, UpgradePhase::undone);
}

TEST_CASE("decide: a synchronous standby that returns from an upgrade") {
  const auto absent = [](Case& c, std::string_view state, bool just_opened) {
    leads(c, "on", "2", 0, "n2");
    c.cluster().members[1].state = state;
    c.node().just_opened = just_opened;
  };
  const std::vector<std::string> dropped{
      R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"};
  check({
      {"commits keep waiting for an upgrading standby just after the primary's start",
       [&](Case& c) { absent(c, upgrade::member_state, true); },
       "keep-lock",
       {}},
      {"an upgrading standby leaves `sync` if it has not connected soon after the start",
       [&](Case& c) { absent(c, upgrade::member_state, false); },
       "keep-lock",
       dropped},
      {"a stopped standby leaves `sync` even just after the primary's start",
       [&](Case& c) { absent(c, "stopped", true); },
       "keep-lock",
       dropped},
  });
}
