// Table tests of a node's decisions: an operator's requests to this node.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: operators' requests") {
  const auto ask = [](Case& c, ha::OperatorRequest::Kind kind) {
    ha::OperatorRequest request;
    request.id = 5;
    request.kind = kind;
    c.facts.requests.push_back(request);
  };
  using Kind = ha::OperatorRequest::Kind;
  check({
      {"a request restarts the server",
       [&](Case& c) { ask(c, Kind::restart); },
       "restart",
       {"start-task restart"}},
      {"in pause a request for a restart starts a replica that is down",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.stopped();
         c.config().pause = true;
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"in pause a request for a restart does not start an old primary because its commits would "
       "be lost",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.stopped();
         c.node().role = NodeView::Role::primary;
         c.config().pause = true;
       },
       "down-while-paused",
       {"reply 503 PostgreSQL is not running, and while the cluster is paused only a replica of a "
        "leader is started: resume the cluster"}},
      {"a request for a restart is refused while the next attempt must wait",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.stopped();
         c.config().pause = true;
         c.memory.attempt_not_before = t0 + 3s;
       },
       "start-server",
       {"reply 503 waiting before the next attempt: the last one failed"}},
      {"a request for a restart gets its reply when the server has started",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.config().pause = true;
         c.memory.serving = c.facts.requests[0];
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::rejoin},
                                              .started = t0 - 1s,
                                              .finished = t0 - 200ms,
                                              .failure = {}};
         c.memory.last_callback_task = ha::TaskId{6};
       },
       "secondary",
       {"reply 200 restarted successfully"}},
      {"a request for a restart is refused while another task runs",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 503 follow already in progress"}},
      {"a request for a restart is refused while the leader hands over to this node",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.request("n2", "n1");
       },
       "secondary",
       {"reply 503 switchover already in progress. To withdraw it: `spiloctl flush batman "
        "switchover`"}},
      {"a request for a copy is refused while the leader may hand over to this node",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.request("n2", "");
       },
       "secondary",
       {"reply 503 switchover already in progress. To withdraw it: `spiloctl flush batman "
        "switchover`"}},
      {"a request restarts a replica while the leader hands over to another one",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.request("n2", "n3");
       },
       "restart",
       {"start-task restart"}},
      {"a scheduled restart waits while the leader hands over to this node",
       [&](Case& c) {
         c.memory.scheduled_restart = ha::OperatorRequest{};
         c.memory.scheduled_restart->schedule = c.facts.wall;
         c.request("n2", "n1");
       },
       "secondary",
       {}},
      {"a request for a restart waits for a reload",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.task(TaskKind::reload);
       },
       "task-running",
       {}},
      {"a reload is cancelled if its server has died",
       [](Case& c) {
         c.stopped();
         c.task(TaskKind::reload);
       },
       "task-running",
       {"cancel-task"}},
      {"a request for a restart is refused if its conditions do not match",
       [&](Case& c) {
         ask(c, Kind::restart);
         c.facts.requests[0].role = "primary";
       },
       "secondary",
       {"reply 503 restart conditions are not satisfied"}},
      {"a request reloads the configuration",
       [&](Case& c) { ask(c, Kind::reload); },
       "secondary",
       {"reply 202 reload scheduled", "start-task reload force"}},
      {"a switchover goes before a requested reload",
       [&](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         ask(c, Kind::reload);
       },
       "switchover",
       {"reply 202 reload scheduled", "start-task stop checkpoint-first"}},
      {"a scheduled restart goes before a requested reload",
       [&](Case& c) {
         ask(c, Kind::reload);
         c.memory.scheduled_restart = c.facts.requests[0];
         c.memory.scheduled_restart->schedule = c.facts.wall;
       },
       "restart",
       {"reply 202 reload scheduled", "start-task restart"}},
      {"a scheduled restart is kept if the server tells no start time",
       [&](Case& c) {
         c.memory.scheduled_restart = ha::OperatorRequest{};
         c.memory.scheduled_restart->schedule = c.facts.wall;
         c.memory.restart_planned_for = "2026-01-01 00:00:00.000001+00:00";
         c.facts.node->start_time = "";
       },
       "restart",
       {"start-task restart"}},
      {"a scheduled restart is kept if the time zone changes",
       [&](Case& c) {
         c.memory.scheduled_restart = ha::OperatorRequest{};
         c.memory.scheduled_restart->schedule = c.facts.wall;
         c.memory.restart_planned_for = "2026-01-01 00:00:00.000001+00:00";
         c.facts.node->start_time = "2026-01-01 01:00:00.000001+01:00";
       },
       "restart",
       {"start-task restart"}},
      {"a scheduled restart that was missed is reported",
       [&](Case& c) {
         c.memory.scheduled_restart = ha::OperatorRequest{};
         c.memory.scheduled_restart->schedule = c.facts.wall - 1h;
       },
       "restart",
       {}},
      {"a scheduled restart can be deleted while a task runs",
       [&](Case& c) {
         ask(c, Kind::cancel_restart);
         c.memory.scheduled_restart = c.facts.requests[0];
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 200 scheduled restart deleted"}},
      {"a request to delete a scheduled restart is refused if there is none",
       [&](Case& c) { ask(c, Kind::cancel_restart); },
       "secondary",
       {"reply 404 no restarts are scheduled"}},
      {"a request reinitializes a replica",
       [&](Case& c) { ask(c, Kind::reinitialize); },
       "reinitialize",
       {"start-task rejoin upstream=n2 force", "callback on_stop replica"}},
      {"a forced reinitialization cancels another task",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.facts.requests[0].force = true;
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {"cancel-task"}},
      {"a request to reinitialize a replica that is ahead of its standby leader is refused",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.cluster().term.follows_outside = true;
         c.cluster().members[1].xlog_location = Lsn{500};
         c.node().streaming = false;
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {"reply 503 this member has more WAL than the standby leader n2 has reported. If the other "
        "site is lost, that WAL may exist only here. To delete it, repeat the command with "
        "--force"}},
      {"a request to reinitialize names the data that it would delete although a task runs",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.cluster().losses = {{TimelineId{2}, Lsn{900}}};
         c.node().streaming = false;
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {"reply 503 the store has lost everything once, and this member may have data that n2 "
        "lacks. To delete these data, repeat the command with --force"}},
      {"a request reinitializes a stopped replica that has followed a leader since the store was "
       "lost",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.stopped();
         c.node().streaming = false;
         c.node().timeline = TimelineId{3};
         c.cluster().losses = {{TimelineId{1}, Lsn{900}}};
         c.cluster().history =
             std::vector{HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{900}},
                         HistoryLine{.timeline = TimelineId{2}, .switch_lsn = Lsn{950}}};
       },
       "reinitialize",
       {"start-task rejoin upstream=n2 force"}},
      {"a forced reinitialization does not cancel its own task",
       [&](Case& c) {
         ask(c, Kind::reinitialize);
         c.facts.requests[0].force = true;
         c.memory.serving = c.facts.requests[0];
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {}},
      {"a synchronous standby leaves `sync` before it is reinitialized",
       [&](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}};
         ask(c, Kind::reinitialize);
       },
       "reinitialize",
       {}},
      {"a request to reinitialize the leader is refused",
       [&](Case& c) {
         c.i_lead();
         ask(c, Kind::reinitialize);
       },
       "keep-lock",
       {"reply 503 I am the leader, can not reinitialize"}},
      {"a request to reinitialize a replica is refused while no node leads",
       [&](Case& c) {
         c.nobody_leads();
         c.config().pause = true;
         ask(c, Kind::reinitialize);
       },
       "race-excluded",
       {"reply 503 Cluster has no leader, can not reinitialize"}},
  });
}

TEST_CASE("decide: a scheduled restart of a standby waits until no commit waits for it") {
  const auto planned = [](Case& c) {
    auto document = json::Value::object();
    document.set("synchronous_mode", "on");
    c.config() = *parse_dynamic_config(document);
    c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
    ha::OperatorRequest request;
    request.kind = ha::OperatorRequest::Kind::restart;
    request.schedule = WallTime{};
    c.memory.scheduled_restart = request;
  };
  check({
      {"a synchronous standby leaves `sync` before a scheduled restart", planned, "restart", {}},
      {"a standby that has left `sync` restarts although the scheduled time has passed",
       [&](Case& c) {
         planned(c);
         c.cluster().sync.voters = {NodeName("n3")};
         c.memory.leaving_sync_since = t0 - 5s;
         c.facts.wall = WallTime(6s);
       },
       "restart",
       {"start-task restart"}},
  });
}

TEST_CASE("decide: the restart of a replica is cancelled while no node leads") {
  // The replica serves clients until its checkpoint is written, which can take minutes. If the
  // leader is lost in this time, the replica might be needed as the next leader. So the restart is
  // cancelled.
  auto c = healthy();
  c.nobody_leads();
  c.task(TaskKind::restart);
  CHECK(effect_of<ha::CancelTask>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  c.node().process = NodeView::Process::stopping;
  CHECK(effect_of<ha::CancelTask>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.node().process = NodeView::Process::running;
  c.lead("n2", "s2");
  CHECK(effect_of<ha::CancelTask>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
}

TEST_CASE("decide: a member that is being copied does not count as another copy of the data") {
  auto c = healthy();
  for (auto& member : c.cluster().members) member.replication_state = "streaming";
  ha::OperatorRequest request;
  request.kind = ha::OperatorRequest::Kind::reinitialize;
  request.from_leader = true;
  c.facts.requests.push_back(request);
  const auto is_only_copy = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* rejoin = effect_of<ha::StartTask>(decision);
    REQUIRE(rejoin != nullptr);
    return rejoin->task.only_copy;
  };
  CHECK_FALSE(is_only_copy());
  c.cluster().members[2].state = "creating replica";
  CHECK(is_only_copy());
}

TEST_CASE("decide: a copy is cancelled if it hangs while no node leads") {
  auto c = healthy();
  auto& running = c.facts.task.emplace();
  running.task.kind = ha::TaskKind::rejoin;
  running.leader = c.cluster().leader->holder;
  running.started = c.facts.now - std::chrono::minutes(1);
  c.facts.node->process = NodeView::Process::crashed;
  const auto cancels = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    return effect_of<ha::CancelTask>(decision) != nullptr;
  };
  c.facts.node->copy_hangs = true;
  CHECK_FALSE(cancels());
  c.cluster().leader.reset();
  c.memory.unlocked_since = c.facts.now;
  CHECK_FALSE(cancels());
  c.memory.unlocked_since = running.started;
  CHECK(cancels());
  c.facts.node->copy_hangs = false;
  CHECK_FALSE(cancels());
}

TEST_CASE("decide: a copy counts as failed if it is refused while the standby leaves `sync`") {
  auto c = healthy();
  c.nobody_leads();
  c.facts.requests.emplace_back().kind = ha::OperatorRequest::Kind::reinitialize;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.last_copy_problem.empty());
  c.memory.leaving_sync_since = t0 - 1s;
  const auto after = ha::decide(c.id, c.facts, c.memory).memory;
  CHECK((after.last_copy != c.memory.last_copy));
  CHECK(after.last_copy_problem == "Cluster has no leader, can not reinitialize");
}
