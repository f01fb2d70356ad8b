// Table tests of a node's decisions: data that a backup tool has restored.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: data that were restored from a backup") {
  const auto restored = [](Case& c) {
    c.nobody_leads();
    c.stopped();
    c.node().streaming = false;
    c.node().role = NodeView::Role::primary;
    c.node().process = NodeView::Process::crashed;
    c.node().control_state = "in production";
    c.node().from_backup = true;
  };
  const auto unknown = [&](Case& c) {
    restored(c);
    c.wiped();
    c.cluster().initialize = system_id.str();
    c.cluster().members.clear();
    c.facts.known_members.clear();
    c.memory.unlocked_since = t0 - 1h;
  };
  const auto recovers = [&](Case& c) {
    restored(c);
    c.node().role = NodeView::Role::replica;
    c.node().process = NodeView::Process::starting;
    c.node().control_state = "in archive recovery";
    c.task(ha::TaskKind::start);
    c.facts.task->task.recovers_backup = c.node().recovers_backup = true;
  };
  check({
      {"a member that was restored from a backup waits for a leader", restored, "start-server", {}},
      {"a last leader that was restored from a backup waits for a leader too",
       [&](Case& c) {
         restored(c);
         c.cluster().term.holder = c.memory.last_leader = c.id.node;
       },
       "start-server",
       {}},
      {"a leader that was restored from a backup releases its lock",
       [&](Case& c) {
         restored(c);
         c.lead("n1", "s1");
       },
       "older-data",
       {"release-lock "}},
      {"a member that was restored from a backup recovers if an operator names it",
       [&](Case& c) {
         restored(c);
         c.request("", "n1");
       },
       "start-server",
       {"start-task start recovers-backup"}},
      {"a member that was restored from a backup waits while another one is named",
       [&](Case& c) {
         restored(c);
         c.request("", "n3");
       },
       "start-server",
       {}},
      {"the recovery of a backup continues while no node leads", recovers, "task-running", {}},
      {"the recovery of a backup is cancelled once another node leads",
       [&](Case& c) {
         recovers(c);
         c.lead("n2", "s2");
       },
       "task-running",
       {"cancel-task"}},
      {"a backup recovers if neither the store nor a member knows the cluster",
       unknown,
       "start-server",
       {"start-task start recovers-backup"}},
      {"a backup does not recover before members of a cluster that the store has lost can report",
       [&](Case& c) {
         unknown(c);
         c.memory.unlocked_since = t0 - 5s;
       },
       "start-server",
       {}},
      {"a backup does not recover if the store has lost everything and a member has data",
       [&](Case& c) {
         unknown(c);
         c.facts.known_members[NodeName("n2")].name = NodeName("n2");
         c.facts.known_members[NodeName("n2")].role = "replica";
       },
       "start-server",
       {}},
      {"a member that was restored from a backup joins the leader",
       [&](Case& c) {
         restored(c);
         c.lead("n2", "s2");
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a restored member with the tag nostream begins no timeline while another node leads",
       [&](Case& c) {
         restored(c);
         c.lead("n2", "s2");
         c.node().role = NodeView::Role::replica;
         c.id.tags.nostream = true;
       },
       "start-server",
       {"start-task start"}},
  });
}

TEST_CASE("decide: a replica that was restored from a backup while no node led") {
  const auto restored = [](Case& c) {
    c.nobody_leads();
    c.node().streaming = false;
    c.node().upstream.clear();
    c.cluster().term.ttl = 10s;
    c.memory.remembered = ClusterMemory{};
  };
  check({
      {"a restored replica does not lead while a member of the last leader is silent",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-backup",
       {}},
      {"a restored replica does not lead while a member still reads its own log",
       [&](Case& c) {
         restored(c);
         c.answered("n2", 900).has_more = true;
         c.answered("n3", 900);
       },
       "race-backup",
       {}},
      {"a restored replica takes the lock if it has the newest data of all members",
       [&](Case& c) {
         restored(c);
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a restored replica does not wait for a member without data",
       [&](Case& c) {
         restored(c);
         c.answered("n2", 900);
         c.has_no_data("n3");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a restored replica that has the whole log of a stopped leader leads without the others",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.unreachable("n3");
         c.cluster().term.released = true;
         c.cluster().term.end = Lsn{1000};
         c.cluster().term.end_timeline = TimelineId{2};
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"after an upgrade from the first release a replica without notes leads without the others",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.unreachable("n3");
         c.cluster().term.ttl = {};
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica without notes leads without the others if Patroni led last",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.unreachable("n3");
         c.cluster().term.holder = NodeName();
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica without notes that lacks WAL of a Patroni leader asks the others",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.unreachable("n3");
         c.cluster().term.holder = NodeName();
         c.cluster().status.optime = Lsn{1001};
       },
       "race-backup",
       {}},
      {"a restored replica leads without the other members if an operator names it",
       [&](Case& c) {
         restored(c);
         c.unreachable("n2");
         c.unreachable("n3");
         c.request("", "n1");
       },
       "race-by-request",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: a restored replica asks the members at their present addresses") {
  auto c = healthy();
  c.nobody_leads();
  c.node().streaming = false;
  c.node().upstream.clear();
  c.memory.remembered = ClusterMemory{};
  c.cluster().term.ttl = 10s;
  const std::string moved = "http://10.0.0.99:8008/patroni";
  c.facts.known_members[NodeName("n2")].api_url = moved;
  REQUIRE(c.cluster().failsafe->at(NodeName("n2")) != moved);
  std::string asked;
  for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
    if (const auto* question = std::get_if<ha::ProbePeer>(&effect);
        question != nullptr && question->node == NodeName("n2"))
      asked = question->api_url;
  CHECK(asked == moved);
}

TEST_CASE("decide: a restored replica belongs to the cluster once it has followed a leader") {
  auto c = healthy();
  c.memory.remembered = ClusterMemory{};
  const auto noted = [&c] { return ha::decide(c.id, c.facts, c.memory).memory.remembered; };
  CHECK(noted().newest_grant == c.cluster().term.number);
  c.node().streaming = false;
  CHECK(noted().newest_grant == 0);
  // The data that it had before do not count.
  c.memory.remembered.newest_grant = 3;
  c.node().data_dir = NodeView::DataDir::empty;
  CHECK(noted().newest_grant == 0);
}

TEST_CASE("machine: a new copy belongs to the cluster before it is seen to stream") {
  for (const bool led : {true, false}) {
    CAPTURE(led);
    auto c = healthy();
    c.id.copies_without_leader = true;
    if (!led) c.cluster().leader.reset();
    c.cluster().read_started = t0;
    ha::Machine machine(c.id);
    machine.step(t0, {}, ha::GuardReady{.ready = true});
    machine.step(t0, {}, ha::LeaseRenewed{SessionId("s1"), t0 + 10s});
    machine.step(t0, {}, ha::ClusterRead{c.cluster()});
    NodeView empty;
    empty.observed_at = t0;
    machine.step(t0, {}, ha::PostgresObserved{empty});
    REQUIRE(machine.facts().task);
    REQUIRE(machine.facts().task->task.kind == ha::TaskKind::clone);
    machine.step(t0 + 1s, {}, ha::TaskDone{machine.facts().task->id, {}});
    c.node().streaming = false;
    c.node().observed_at = t0 + 1s;
    machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
    CHECK(machine.memory().remembered.newest_grant == (led ? c.cluster().term.number : 0));
  }
}

TEST_CASE("decide: once an agent no longer relies on failsafe, it asks all members again") {
  auto c = healthy();
  c.nobody_leads();
  c.memory.unlocked_since = t0 - 500ms;
  c.memory.started_at = t0 - c.id.timing.ttl;
  // These answers came from the addresses in `failsafe`, which may be outdated.
  c.unreachable("n2", t0 - 100ms);
  c.unreachable("n3", t0 - 100ms);
  int asked = 0;
  for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects) {
    CHECK_FALSE(std::holds_alternative<ha::AcquireLock>(effect));
    asked += std::holds_alternative<ha::ProbePeer>(effect) ? 1 : 0;
  }
  CHECK(asked == 2);
}

TEST_CASE("decide: a server that recovers a backup is not reloaded") {
  auto c = healthy();
  c.memory.reload_due = true;
  c.node().from_backup = true;  // a standby that streams may still have recovery.signal
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).memory.reload_due);
  c.node().streaming = false;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.reload_due);
}

TEST_CASE("decide: an operator chooses the leader if a person has promoted a member in a pause") {
  auto c = healthy();
  c.nobody_leads();
  c.answered("n2", 900);
  c.answered("n3", 2000).timeline = TimelineId{3};
  auto& promoted = c.cluster().members[2];
  promoted.own_history = Member::by_hand;
  c.facts.known_members[promoted.name] = promoted;
  const auto waits = [&] {
    const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
    return summary.find("`spiloctl failover --candidate n3`") != std::string::npos;
  };
  CHECK_FALSE(waits());
  SUBCASE("the store has a record of the pause") {
    c.cluster().status.paused = c.id.node;
  }
  SUBCASE("only this node remembers the pause") {
    c.memory.servers_of_pause[promoted.name].answered_at = t0;
  }
  CHECK(waits());
}

TEST_CASE("decide: a server that recovers a backup is neither promoted nor restarted") {
  auto c = healthy();
  c.nobody_leads();
  c.node().from_backup = c.node().recovers_backup = true;
  c.request("", "n1");
  c.answered("n2", 900);
  c.answered("n3", 900);
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-recovering");
  SUBCASE("its recovery has paused at the target") {
    c.node().replay_paused = true;
    CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  }
  SUBCASE("an operator requests a restart") {
    c.facts.requests.push_back({.id = 7, .kind = ha::OperatorRequest::Kind::restart});
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* reply = effect_of<ha::Reply>(decision);
    REQUIRE(reply != nullptr);
    CHECK(reply->text.starts_with("PostgreSQL recovers a backup"));
  }
}

TEST_CASE("decide: a backup that a person has recovered does not count as the newest data") {
  auto c = healthy();
  c.nobody_leads();
  c.answered("n2", 1000);
  c.answered("n3", 1000);
  c.cluster().term.holder = NodeName("n2");
  c.cluster().term.reserved = TimelineId{2};
  c.cluster().term.ttl = c.config().timing.ttl;
  c.cluster().status.optime = Lsn{1000};
  c.memory.shared_history = false;
  c.memory.remembered = c.node().remembered = {};
  c.node().streaming = false;
  c.node().timeline = TimelineId{3};
  c.node().history = {{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}},
                      {.timeline = TimelineId{2}, .switch_lsn = Lsn{950}}};
  SUBCASE("in a new directory") {}
  SUBCASE("in a cluster that is still on the timeline of its adoption") {
    c.cluster().losses = {LogPosition{TimelineId{2}, Lsn{900}}};
    c.cluster().term.origin = "s0";
    c.cluster().term.timeline = TimelineId{2};
  }
  SUBCASE("in a cluster that was adopted") {
    c.cluster().losses = {LogPosition{TimelineId{1}, Lsn{500}}};
    c.cluster().term.origin = "s0";
    c.cluster().term.timeline = TimelineId{2};
  }
  SUBCASE("in a replica's directory, where the notes from the backup are valid") {
    c.node().remembered.newest_grant = c.cluster().term.number;
    c.node().remembered.origin = c.cluster().term.origin;
    c.memory.remembered = c.node().remembered;
  }
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  CHECK(c.memory.own_history);
  c.memory.compared_since = c.memory.unlocked_since = t0 - 1min;
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.find("are from a backup, and lack WAL") != std::string::npos, summary);
}

TEST_CASE("decide: a backup that a person has recovered is not adopted as the last leader") {
  auto c = healthy();
  c.i_lead();
  c.nobody_leads();
  c.cluster().term.ttl = c.config().timing.ttl;
  c.cluster().term.conn_url = c.id.conn_url;
  c.memory = ha::Memory{};
  c.memory.started_at = c.memory.unlocked_since = t0 - 100ms;
  c.facts.lock_granted = dcs::Version{};
  const auto takes_lock = [&c] {
    return effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK(takes_lock());
  c.node().timeline = TimelineId{3};
  c.node().history = {{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}},
                      {.timeline = TimelineId{2}, .switch_lsn = Lsn{1000}}};
  CHECK_FALSE(takes_lock());
  // After a restore into the existing directory, the notes from the backup are valid.
  c.node().remembered.newest_grant = c.cluster().term.number;
  c.cluster().term.reserved = TimelineId{2};
  CHECK(takes_lock());
  c.node().history.back().switch_lsn = Lsn{900};
  CHECK_FALSE(takes_lock());
}

TEST_CASE("decide: a standby cluster starts a named backup without ending its recovery") {
  auto c = healthy();
  c.nobody_leads();
  c.node().process = NodeView::Process::stopped;
  c.node().from_backup = true;
  c.request("", "n1");
  const auto recovers = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::StartTask>(decision);
    REQUIRE_MESSAGE(order != nullptr, decision.summary);
    return order->task.recovers_backup;
  };
  CHECK(recovers());
  c.config().standby_cluster.emplace().restore_command = "cp /archive/%f %p";
  c.cluster().term.follows_outside = true;
  c.facts.led_itself = false;
  CHECK_FALSE(recovers());
  c.cluster().term = {};
  CHECK_FALSE(recovers());
}
