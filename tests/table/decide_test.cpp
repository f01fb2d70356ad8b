// Table tests of a node's decisions: how a replica follows its leader, and what each node publishes
// about itself.
#include <doctest/doctest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: following") {
  check({
      {"a streaming replica of the leader has nothing to do", [](Case&) {}, "secondary", {}},
      {"a replica of another server follows the leader without a restart",
       [](Case& c) { c.node().upstream = "10.0.0.3:5432"; },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a replica that streams under its node's name has nothing to do",
       [](Case& c) { c.node().streams_as = "n1"; },
       "secondary",
       {}},
      {"a replica that streams under an earlier name of its node follows the leader again",
       [](Case& c) { c.node().streams_as = "before"; },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a replica recognizes the IPv6 address of its leader with and without brackets",
       [](Case& c) {
         c.cluster().members[1].conn_url = "postgres://[fd00::2]:5432/postgres";
         c.node().upstream = "fd00::2:5432";
       },
       "secondary",
       {}},
      {"a replica follows the member in its tag replicatefrom",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.answered("n3", 1000);  // perhaps it gets its WAL from the archive
       },
       "follow",
       {"start-task follow upstream=n3"}},
      {"a replica that streams from the leader asks the member in its tag replicatefrom first",
       [](Case& c) { c.id.tags.replicatefrom = NodeName("n3"); },
       "secondary",
       {"probe n3"}},
      {"a replica stays with the leader while the member in its tag replicatefrom lacks its WAL",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().received = c.node().replayed = Lsn{2'000'000};
         c.answered("n3", 900'000).streaming = true;
       },
       "secondary",
       {}},
      {"a replica stays with a leader that restarts if the member in replicatefrom lacks its WAL",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().streaming = false;
         c.node().received = c.node().replayed = Lsn{2'000'000};
         c.answered("n3", 900'000).streaming = true;
       },
       "secondary",
       {}},
      {"a replica that does not stream from the leader is checked against the leader",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().streaming = false;
         c.node().received = c.node().replayed = Lsn{2'000'000};
         c.memory.not_streaming_since = t0 - 7s;
         c.answered("n3", 900'000);
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica that waits for the member in its tag still waits while its agent can't log in",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.memory.source_lags_since = t0 - 1min;
         c.node().upstream.clear();
         c.node().problem = "too many clients";
         c.answered("n3", 900'000);
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a replica follows the member in its tag replicatefrom if that does not catch up for long",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.memory.source_lags_since = t0 - 30min;
         c.node().received = c.node().replayed = Lsn{2'000'000};
         c.answered("n3", 900'000);
       },
       "follow",
       {"start-task follow upstream=n3"}},
      {"a synchronous standby stays with the leader while the member in replicatefrom lacks its "
       "WAL",
       [](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
         c.id.tags.replicatefrom = NodeName("n3");
         c.memory.source_lags_since = t0 - 30min;
         c.node().received = c.node().replayed = Lsn{2'000'000};
         c.answered("n3", 900'000);
       },
       "secondary",
       {}},
      {"a synchronous standby stays with the leader until commits no longer wait for it",
       [](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
         c.id.tags.replicatefrom = NodeName("n3");
         c.answered("n3", 1000).streaming = true;
       },
       "secondary",
       {}},
      {"in strict mode a synchronous standby returns to the leader despite its tag replicatefrom",
       [](Case& c) {
         c.config().synchronous_mode = c.config().synchronous_mode_strict = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().upstream = "n3:5432";
         c.answered("n3", 1000).streaming = true;
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a synchronous standby starts with the leader despite its tag replicatefrom",
       [](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().process = NodeView::Process::stopped;
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a replica follows the leader if the member in its tag replicatefrom is absent",
       [](Case& c) { c.id.tags.replicatefrom = NodeName("n9"); },
       "secondary",
       {}},
      {"of two replicas that name each other in replicatefrom the first follows the leader",
       [](Case& c) {
         c.config().use_slots = false;
         c.id.tags.replicatefrom = NodeName("n3");
         c.cluster().members[2].tags.replicatefrom = NodeName("n1");
       },
       "secondary",
       {"warn The tags replicatefrom let members follow each other in a circle, in which no WAL "
        "would arrive. So this node follows the leader, and not n3. Correct the tags"}},
      {"of two replicas that name each other in replicatefrom the second follows the first",
       [](Case& c) {
         c.config().use_slots = false;
         c.id.tags.replicatefrom = NodeName("m3");
         c.answered("m3", 1000).streaming = true;
         c.cluster().members[2].name = NodeName("m3");
         c.cluster().members[2].tags.replicatefrom = NodeName("n1");
       },
       "follow",
       {"start-task follow upstream=m3"}},
      {"a replica follows the leader while the member in its tag replicatefrom is copied anew",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().upstream = "10.0.0.3:5432";
         c.cluster().members[2].state = "creating replica";
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a replica stays with the member in its tag replicatefrom while that member restarts",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.node().upstream = "10.0.0.3:5432";
         c.cluster().members[2].state = "restarting";
       },
       "secondary",
       {}},
      {"a replica that has not streamed for long is checked for divergence",
       [](Case& c) {
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 7s;
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica with the tag nostream is checked if it has passed the end of its timeline",
       [](Case& c) {
         c.id.tags.nostream = true;
         c.node().streaming = false;
         c.node().upstream.clear();
         c.node().timeline = TimelineId{1};
         c.node().replays = true;  // it calls restore_command
         c.cluster().history->front().switch_lsn = Lsn{900};
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica with the tag nostream waits for the archive at the end of its timeline",
       [](Case& c) {
         c.id.tags.nostream = true;
         c.node().streaming = false;
         c.node().upstream.clear();
         c.node().timeline = TimelineId{1};
         c.cluster().history->front().switch_lsn = Lsn{1000};
       },
       "secondary",
       {}},
      {"a replica that is ahead of its primary is checked although it is connected",
       [](Case& c) {
         c.node().streaming = true;
         c.memory.ahead_of_primary = true;
         c.memory.not_streaming_since = t0 - 7s;
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica with a restore_command is also checked if it makes no progress",
       [](Case& c) {
         c.node().streaming = false;
         c.node().restore_command = "cp x";
         c.memory.not_streaming_since = t0 - 61s;
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica with a restore_command has time to look into its archive before it streams again",
       [](Case& c) {
         c.node().streaming = false;
         c.node().restore_command = "cp x";
         c.memory.not_streaming_since = t0 - 59s;
       },
       "secondary",
       {}},
      {"a replica with a restore_command is checked soon if it stays on an old timeline",
       [](Case& c) {
         c.node().streaming = false;
         c.node().restore_command = "cp x";
         c.node().timeline = TimelineId{1};
         c.memory.not_streaming_since = t0 - 7s;
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a replica that could not rejoin tells why until its next attempt",
       [](Case& c) {
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 7s;
         c.memory.attempt_not_before = t0 + 3s;
         c.memory.last_callback_task = ha::TaskId{6};
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::rejoin},
                                              .finished = t0 - 100ms,
                                              .failure = Error(errc::denied, "wrong password")};
       },
       "rejoin",
       {}},
      {"a replica is not checked for divergence after a short gap in its stream",
       [](Case& c) {
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 2s;
       },
       "secondary",
       {}},
      {"a replica does not rejoin a leader that is still starting",
       [](Case& c) {
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 60s;
         c.cluster().members[1].state = "starting";
       },
       "secondary",
       {}},
      {"a server that is down is started as a replica of the leader",
       [](Case& c) { c.stopped(); },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"an old primary compares its history with the leader's even if it is to follow another "
       "member",
       [](Case& c) {
         c.stopped();
         c.node().role = NodeView::Role::primary;
         c.id.tags.replicatefrom = NodeName("n3");
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a server that is down is not started again soon after a failed attempt",
       [](Case& c) {
         c.stopped();
         c.memory.attempt_not_before = t0 + 3s;
       },
       "start-server",
       {}},
      {"a server that is down is started at once if the lock has become free since the failed "
       "attempt",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.memory.attempt_not_before = t0 + 3s;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::rejoin},
                                              .started = t0 - 9s,
                                              .finished = t0 - 5s,
                                              .failure = Error(errc::unavailable)};
         c.memory.last_callback_task = ha::TaskId{6};
       },
       "start-server",
       {"start-task start"}},
      {"in pause a server that is down is started if an operator names its node to lead",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.config().pause = true;
         c.request("", "n1");
       },
       "start-server",
       {"start-task start"}},
      {"in pause a server that is down is not started",
       [](Case& c) {
         c.stopped();
         c.config().pause = true;
       },
       "down-while-paused",
       {}},
      {"a data directory of another cluster ends the agent and is not touched",
       [](Case& c) { c.node().system_id = SystemId("7000000000000000001"); },
       "system-id-mismatch",
       {"exit 1: system ID mismatch, node n1 belongs to a different cluster: 7268616322854375442 "
        "!= "
        "7000000000000000001; the data directory was not touched. Point this node at the right "
        "scope, or move its "
        "data directory away to let it clone the cluster. If the store was restored from a backup "
        "of a cluster that no longer exists, run `spiloctl remove`. If a program in "
        "create_replica_methods has restored these data, correct its source before you move the "
        "directory away"}},
  });
}

// A diverged replica streams the rest of the old timeline again and again.
TEST_CASE("machine: a diverged replica is noticed also while its source is down") {
  auto c = healthy();
  c.id.tags.replicatefrom = NodeName("n3");
  c.node().timeline = TimelineId{1};
  const auto streams = [&c] {
    ha::Machine machine(c.id);
    look(machine, c, t0);
    return machine.memory().not_streaming_since == TimePoint{};
  };
  CHECK(streams());
  c.cluster().members[2].state = "crashed";
  CHECK_FALSE(streams());
}

TEST_CASE("state: what the member key and GET /patroni say while a task runs") {
  struct State {
    const char* sentence;
    ha::Task task;
    const char* state;
    bool down = false;
  };
  const std::vector<State> rows = {
      {"an empty node copies the leader: creating replica",
       {.kind = TaskKind::clone},
       "creating replica"},
      {"a replica with data is reinitialized: creating replica",
       {.kind = TaskKind::rejoin, .force = true},
       "creating replica"},
      {"a server that was down joins the leader again: starting",
       {.kind = TaskKind::rejoin},
       "starting",
       true},
      {"a replica that does not stream is compared with the leader: running",
       {.kind = TaskKind::rejoin},
       "running"},
      {"an operator restarts the server: restarting", {.kind = TaskKind::restart}, "restarting"},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      auto c = healthy();
      c.task(row.task.kind);
      c.facts.task->task = row.task;
      if (row.down) c.stopped();
      CHECK(ha::member_state(c.id, c.facts, c.memory) == row.state);
    }
  }
}

TEST_CASE("state: a server that crashed in pause is shown as stopped") {
  auto c = healthy();
  c.crashed();
  CHECK(ha::member_state(c.id, c.facts, c.memory) == "crashed");
  c.config().pause = true;
  CHECK(ha::member_state(c.id, c.facts, c.memory) == "stopped");
}

TEST_CASE("state: a standby whose replay has locked a system catalogue is still running") {
  auto c = healthy();
  c.node().process = NodeView::Process::starting;
  c.node().waits_for_primary = true;
  c.node().server_version = 0;
  CHECK(ha::member_state(c.id, c.facts, c.memory) == "starting");
  c.node().server_version = 160000;
  CHECK(ha::member_state(c.id, c.facts, c.memory) == "running");
}

TEST_CASE("state: other nodes are told when pg_rewind may look at a new primary") {
  auto c = healthy();
  c.i_lead();
  const auto published = [&] {
    for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
      if (const auto* member = std::get_if<ha::PublishMember>(&effect)) return member->value;
    return std::string();
  };
  c.node().control_timeline = TimelineId{1};
  CHECK(published().find(R"("checkpoint_after_promote":false)") != std::string::npos);
  c.node().control_timeline = c.node().timeline;
  CHECK(published().find("checkpoint_after_promote") == std::string::npos);
}

TEST_CASE("books: the keys that a leader writes beside its lock") {
  check({
      {"a leader repeats a failed write only after a newer read of the store",
       [](Case& c) {
         c.i_lead();
         c.node().timeline = TimelineId{1};
         c.facts.write_ended_at = t0 - 100ms;  // later than the last read of the store
       },
       "keep-lock",
       {}},
      {"a leader adds a new timeline to the history with the name of the node that began it",
       [](Case& c) {
         c.i_lead();
         c.node().timeline = TimelineId{3};
         c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{5}},
                             HistoryLine{.timeline = TimelineId{2},
                                         .switch_lsn = Lsn{900},
                                         .reason = "no recovery target specified",
                                         .timestamp = "2026-01-02T03:04:05+00:00"}};
       },
       "keep-lock",
       {"write "
        "history=[[1,5,\"\"],[2,900,\"no recovery target specified\",\"2026-01-02T03:04:05+00:00\","
        "\"n1\"]] fenced"}},
      {"a leader writes an empty history if the cluster was never promoted",
       [](Case& c) {
         c.i_lead();
         c.node().timeline = TimelineId{1};
       },
       "keep-lock",
       {"write history=[] fenced"}},
      {"a leader writes the configuration again if the store has lost it",
       [](Case& c) {
         c.i_lead();
         c.config().document = json::Value::object();
         c.config().document.set("ttl", 20);
         c.cluster().config_version = dcs::Version{};
       },
       "keep-lock",
       {"write config={\"ttl\":20,\"failsafe_mode\":true} fenced"}},
  });
}

TEST_CASE("books: a leader writes its position only over the one that it knows") {
  auto c = healthy();
  c.i_lead();
  c.node().flushed = Lsn{2000};
  c.cluster().status_version = {13, 70};
  c.memory.status_version = {13, 71};
  const auto replaces = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* write = effect_of<ha::WriteKey>(decision);
    REQUIRE(write != nullptr);
    CHECK(write->kind == ha::InFlight::status);
    return write->at;
  };
  CHECK(replaces() == dcs::Version{13, 70});
  // The last read began before the last write ended, so it may show the version before that write.
  c.memory.status_at = t0 - 1min;
  c.cluster().read_started = t0 - 1min - 1ms;
  CHECK(replaces() == dcs::Version{13, 71});
}

TEST_CASE(
    "publish: after a refusal the member key is written again soon, and at once with a new "
    "session") {
  auto c = healthy();
  const auto publishes = [&] {
    const auto effects = ha::decide(c.id, c.facts, c.memory).effects;
    return std::ranges::any_of(
        effects, [](const auto& e) { return std::holds_alternative<ha::PublishMember>(e); });
  };
  c.memory.published_at = t0 - 100ms;
  CHECK(publishes());
  c.memory.publish_failed_session = SessionId("s1");
  CHECK_FALSE(publishes());
  CHECK(ha::decide(c.id, c.facts, c.memory).wake_at <= t0 + 400ms);
  c.facts.session = SessionId("s4");
  CHECK(publishes());
  c.facts.session = SessionId("s1");
  c.memory.published_at = t0 - 500ms;
  CHECK(publishes());
}

TEST_CASE("decide: in strict mode a cascading standby leaves `sync` only if it can be replaced") {
  auto c = healthy();
  c.config().synchronous_mode = c.config().synchronous_mode_strict = true;
  c.cluster().sync.leader = NodeName("n2");
  c.cluster().sync.voters = {NodeName("n1")};
  c.id.tags.replicatefrom = NodeName("n3");
  c.answered("n3", 1000).streaming = true;
  for (auto& [name, member] : c.facts.known_members) member.replication_state.clear();
  auto& source = c.facts.known_members.at(NodeName("n3"));
  source.replication_state = c.cluster().members[2].replication_state = "streaming";
  const auto leaves = [&c] {
    return ha::decide(c.id, c.facts, c.memory).memory.leaving_sync_since != TimePoint{};
  };
  CHECK(leaves());
  source.tags.nosync = true;
  CHECK_FALSE(leaves());
}

TEST_CASE("rules: a problem that only an operator can solve is marked in the decision") {
  auto c = healthy();
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).needs_operator);
  c.node().data_dir = NodeView::DataDir::unusable;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "data-dir-unusable");
  CHECK(decision.needs_operator);
}

TEST_CASE("rules: a node that can't lead needs an operator only if the election is overdue") {
  auto c = healthy();
  c.nobody_leads();
  SUBCASE("the advice names a command") {
    c.cluster().status.optime = Lsn{900'000'000};
  }
  SUBCASE("the advice names no command") {
    c.facts.guard_ready = false;
  }

  const auto early = ha::decide(c.id, c.facts, c.memory);
  CAPTURE(early.summary);
  CHECK((early.outcome == ha::Outcome::needs_leader));
  CHECK_FALSE(early.needs_operator);

  c.memory.unlocked_since = t0 - 1min;
  const auto late = ha::decide(c.id, c.facts, c.memory);
  CHECK(late.summary == early.summary);
  CHECK(late.needs_operator);
}

TEST_CASE("decide: a replica that fails at each start needs an operator, but no new copy") {
  auto c = healthy();
  c.stopped();
  c.memory.attempt_not_before = t0 + 3s;
  c.memory.attempt_failures = 1;
  CHECK_FALSE(ha::decide(c.id, c.facts, c.memory).needs_operator);

  c.memory.attempt_failures = 4;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.needs_operator);
  CHECK(decision.summary.find("reinit") == std::string::npos);
}

TEST_CASE("decide: an old observation without a stream leads to a new one, not to a rejoin") {
  auto c = healthy();
  c.node().streaming = false;
  c.memory.not_streaming_since = t0 - 6s;
  c.node().observed_at = t0 - 100ms;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "secondary");
  CHECK(effect_of<ha::ObservePostgres>(decision) != nullptr);

  c.node().observed_at = t0;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "rejoin");
}

TEST_CASE("decide: a replica tells which member has the same slot name") {
  auto c = healthy();
  c.node().streaming = false;
  c.memory.not_streaming_since = t0 - 7s;
  c.memory.attempt_not_before = t0 + 3s;
  c.memory.last_callback_task = ha::TaskId{6};
  c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                       .task = {.kind = TaskKind::rejoin},
                                       .finished = t0 - 100ms,
                                       .failure = Error(errc::unavailable, "the slot is active")};
  c.cluster().members[2].replication_state = "streaming";
  CHECK(ha::decide(c.id, c.facts, c.memory).summary.find("Rename") == std::string::npos);
  c.cluster().members[2].name = NodeName("N1");
  CHECK(ha::decide(c.id, c.facts, c.memory).summary.find("Rename") != std::string::npos);
}

TEST_CASE("rules: every name is unique and has a sentence") {
  std::vector<std::string_view> names;
  for (const auto& rule : ha::all_rules()) {
    CHECK(rule.sentence.size() > 10);
    CHECK(rule.sentence.ends_with("."));
    names.push_back(rule.name);
  }
  std::ranges::sort(names);
  CHECK(std::ranges::adjacent_find(names) == names.end());
}

TEST_CASE("decide: a replica that does not stream during a pause says what it waits for") {
  auto c = healthy();
  c.config().pause = true;
  c.node().streaming = false;
  const auto advises_resume = [&](Duration without_stream) {
    c.memory.not_streaming_since = t0 - without_stream;
    return ha::decide(c.id, c.facts, c.memory).summary.find("spiloctl resume") != std::string::npos;
  };
  CHECK_FALSE(advises_resume(1s));
  CHECK(advises_resume(7s));
}

TEST_CASE("decide: a replica that can't get WAL names its full disk") {
  auto c = healthy();
  c.node().streaming = false;
  c.node().disk_low = c.node().disk_full = true;
  c.memory.not_streaming_since = t0;
  c.memory.published = {};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(decision.summary.ends_with("Free some space"), decision.summary);
  CHECK(decision.memory.published.configuration_problem == "its disk is full");
}
