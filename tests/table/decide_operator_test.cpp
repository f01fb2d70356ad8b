// Table tests of a node's decisions: switchovers and restarts that an operator has requested.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

void stopping(Case& c, std::uint64_t n2_has) {
  c.i_lead();
  c.node().process = NodeView::Process::stopping;
  c.node().control_state = "shut down";
  c.node().checkpoint_end = Lsn{1000};
  c.task(TaskKind::stop);
  c.memory.shut_down_at = t0 - 1s;
  c.answered("n2", n2_has);
  c.answered("n3", 500);
}

const ha::PublishMember* published(Case& c) {
  static ha::Decision decision;
  decision = ha::decide(c.id, c.facts, c.memory);
  for (const auto& effect : decision.effects)
    if (const auto* found = std::get_if<ha::PublishMember>(&effect)) return found;
  return nullptr;
}

}  // namespace

TEST_CASE("decide: a copy from a leader that was replaced is cancelled") {
  const auto copies = [](Case& c, TaskKind kind) {
    c.node().process = NodeView::Process::stopped;
    c.task(kind);
    c.facts.task->leader = c.facts.task->task.upstream.name = NodeName("n2");
    c.lead("n3", "s3");
  };
  check({
      {"a rejoin from a leader that was replaced is cancelled",
       [&](Case& c) { copies(c, TaskKind::rejoin); },
       "task-running",
       {"cancel-task"}},
      {"a first copy from a leader that was replaced is cancelled",
       [&](Case& c) { copies(c, TaskKind::clone); },
       "task-running",
       {"cancel-task"}},
      {"a rejoin from the last leader goes on while no node leads",
       [&](Case& c) {
         copies(c, TaskKind::rejoin);
         c.nobody_leads();
       },
       "task-running",
       {}},
      {"a copy from a replica goes on when another node leads",
       [&](Case& c) {
         copies(c, TaskKind::clone);
         c.facts.task->leader = NodeName("n1");
       },
       "task-running",
       {}},
  });
}

TEST_CASE("decide: a scheduled switchover does not count in pause") {
  const auto planned = [](Case& c) {
    c.config().pause = true;
    c.request("n2", "n1");
    c.cluster().failover.scheduled_at = WallTime(1h);
  };
  check({
      {"in pause the candidate of a scheduled switchover does not take the lock",
       [&](Case& c) {
         planned(c);
         c.nobody_leads();
       },
       "race-excluded",
       {}},
      {"in pause the candidate of a scheduled switchover releases the lock",
       [&](Case& c) {
         planned(c);
         c.lead("n1", "s1");
       },
       "give-back",
       {"release-lock "}},
  });
}

TEST_CASE("decide: a switchover that had begun before the pause goes on") {
  const auto begun = [](Case& c) {
    c.config().pause = true;
    c.request("n2", "n1");
    c.cluster().failover.scheduled_at = WallTime{};
  };
  check({
      {"in pause the candidate of a switchover that has begun takes the released lock",
       [&](Case& c) {
         begun(c);
         c.nobody_leads();
         c.cluster().term.released = true;
         c.cluster().term.end = c.node().last_lsn();
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"in pause the candidate of a crashed leader waits if another member has more WAL",
       [&](Case& c) {
         begun(c);
         c.nobody_leads();
         c.cluster().term.released = true;
         c.unreachable("n2");
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"in pause a request stays void although the cut-off leader writes its member key again",
       [&](Case& c) {
         begun(c);
         c.cluster().failover.scheduled_at.reset();
         c.nobody_leads();
         c.cluster().status.paused = NodeName("n2");
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-excluded",
       {}},
      {"after the pause such a request does not give its candidate the lock either",
       [](Case& c) {
         c.request("n2", "n1");
         c.nobody_leads();
         c.cluster().status.paused = NodeName("n2");
         c.cluster().members[1].pause = false;
         c.answered("n2", 5000).named = true;
         c.answered("n3", 900);
       },
       "acquire-lock",
       {}},
      {"in pause the candidate of a switchover that has begun is promoted",
       [&](Case& c) {
         begun(c);
         c.lead("n1", "s1");
         c.cluster().term.holder = c.id.node;
         c.cluster().term.reserved = TimelineId{3};
         c.memory.served_request = {50, 50};
       },
       "promote",
       {"start-task promote"}},
  });
}

TEST_CASE("decide: after the death of its leader a switchover request names no candidate") {
  const auto lost = [](Case& c) {
    c.nobody_leads();
    c.request("n2", "n1");
    c.unreachable("n2");
    std::erase_if(c.cluster().members, [](const Member& m) { return m.name == NodeName("n2"); });
  };
  check({
      {"the candidate of a lost leader's switchover takes the lock if it has the most WAL",
       [&](Case& c) {
         lost(c);
         c.answered("n3", 1000);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"the candidate of a lost leader's switchover leaves the lock to a member with more WAL",
       [&](Case& c) {
         lost(c);
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"after a crash and a release the candidate leaves the lock to a member with more WAL",
       [&](Case& c) {
         lost(c);
         c.cluster().term.released = true;
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"the candidate of an earlier leader's switchover leaves the lock to a member with more WAL",
       [&](Case& c) {
         lost(c);
         c.request("n3", "n1");
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"a leader that returns after its lock has expired does not revive its switchover",
       [](Case& c) {
         c.nobody_leads();
         c.request("n2", "n1");
         c.answered("n2", 5000);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {}},
      {"a candidate without the lock deletes a lost leader's request because Patroni's nodes would "
       "wait for it",
       [&](Case& c) {
         lost(c);
         c.memory.unlocked_since = t0 - 3s;
         c.memory.could_race_since = t0 - 2s;
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {"write failover={}"}},
      {"a replica does not wait for the candidate of a switchover that is scheduled for later",
       [&](Case& c) {
         lost(c);
         c.request("n2", "n3");
         c.cluster().failover.scheduled_at = WallTime(1h);
         c.answered("n3", 1000);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a candidate takes the lock that was released for it although its clock is behind the "
       "scheduled time",
       [&](Case& c) {
         lost(c);
         c.cluster().term.released = true;
         c.cluster().term.end = c.node().last_lsn();
         c.cluster().failover.scheduled_at = WallTime(1s);
       },
       "race-by-request",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: the members wait for the slow candidate of a switchover") {
  const auto handed_over = [](Case& c) {
    c.nobody_leads();
    c.request("n2", "n3");
    c.cluster().term.released = true;
    c.cluster().term.end = c.node().last_lsn();
    c.memory.unlocked_since = t0 - 1500ms;
    c.unreachable("n2");
  };
  check({
      {"a replica leaves the lock to a candidate that has not answered for 1.5 s",
       [&](Case& c) {
         handed_over(c);
         c.facts.asked[NodeName("n3")] = c.memory.unlocked_since;
       },
       "race-by-request",
       {}},
      {"a replica leaves the lock to a candidate whose server has not told its position yet",
       [&](Case& c) {
         handed_over(c);
         auto& peer = c.answered("n3", 0);
         peer.reachable = false;
         peer.late = true;
       },
       "race-by-request",
       {}},
      {"a replica takes the lock if the candidate answers that its server is down",
       [&](Case& c) {
         handed_over(c);
         c.answered("n3", 0).reachable = false;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica takes the lock if the candidate has not answered for 10 s",
       [&](Case& c) {
         handed_over(c);
         c.memory.unlocked_since = t0 - 10s;
         c.unreachable("n3");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: the wait for a named candidate begins at the end of a failsafe promise") {
  auto c = healthy();
  c.nobody_leads();
  c.request("", "n3");
  c.unreachable("n2");
  c.answered("n3", 1000);
  c.memory.unlocked_since = t0 - 10min;
  c.memory.promises[NodeName("n2")].until = t0 + 1s;
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.memory.promises.clear();
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-by-request");
  c.memory.positions_count_from = t0 - 11s;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
}

TEST_CASE("decide: a candidate that could not be promoted leaves the lock to others") {
  check({{"a candidate whose promotion has just failed does not take the lock",
          [](Case& c) {
            c.nobody_leads();
            c.request("n2", "n1");
            c.memory.promote_failed_at = t0 - 20ms;  // after the request
          },
          "race-excluded",
          {}}});
}

TEST_CASE("decide: a manual failover promotes the named member, even if it lacks commits") {
  const auto named = [](Case& c) {
    c.nobody_leads();
    c.request("", "n1");
    c.node().timeline = TimelineId{1};
    c.unreachable("n2");
    c.unreachable("n3");
  };
  // A member whose agent answers, but whose server is still starting.
  const auto starting = [](Case& c, const char* name, const char* home) -> Member& {
    c.facts.peers[NodeName(name)].home = home;
    auto& member = c.facts.known_members[NodeName(name)];
    member.state = "starting";
    member.home = home;
    return member;
  };
  check({
      {"an operator's candidate takes the lock although it is on an older timeline",
       named,
       "race-by-request",
       {"acquire-lock term=3"}},
      {"an operator's candidate does not take the lock while another member has a newer timeline",
       [&](Case& c) {
         named(c);
         c.answered("n3", 900);
       },
       "race-by-request",
       {}},
      {"an operator's candidate does not take the lock while the server of a member with a newer "
       "timeline is starting",
       [&](Case& c) {
         named(c);
         starting(c, "n3", "7@b");
       },
       "race-by-request",
       {}},
      {"an operator's candidate takes the lock although a member is being copied from a newer "
       "timeline",
       [&](Case& c) {
         named(c);
         starting(c, "n3", "7@b").state = "creating replica";
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"an operator's candidate takes the lock if the data with the newer timeline are gone",
       [&](Case& c) {
         named(c);
         starting(c, "n3", "7@b").home = "6@b";
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a manual failover releases the lock to a candidate that lags by less than the limit",
       [](Case& c) {
         c.i_lead();
         c.stopped();
         c.node().checkpoint_end = Lsn{1000};
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0 - 10s};
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}, .finished = t0 - 5s};
         c.memory.last_callback_task = ha::TaskId{3};
         c.request("", "n2");
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "handover-release",
       {R"(release-lock {"optime":1000})"}},
  });
}

TEST_CASE("decide: a stopped primary does not wait for its archiver") {
  check({
      {"a switchover releases the lock although the archiver still runs",
       [](Case& c) {
         stopping(c, 1000);
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0 - 1s};
       },
       "release-shut-down",
       {R"(release-lock {"optime":1000})"}},
      {"an agent that is told to stop releases the lock although the archiver still runs",
       [](Case& c) {
         stopping(c, 1000);
         c.facts.stop_requested = true;
       },
       "stop-after-task",
       {R"(release-lock {"optime":1000})"}},
      {"a switchover keeps the lock while the archiver runs and the candidate lacks WAL",
       [](Case& c) {
         stopping(c, 999);
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0 - 1s};
       },
       "task-running",
       {}},
      {"an agent that is told to stop releases the lock after a minute although no member has all "
       "WAL",
       [](Case& c) {
         stopping(c, 999);
         c.facts.stop_requested = true;
         c.memory.shut_down_at = t0 - 1min;
       },
       "stop-after-task",
       {R"(release-lock {"optime":1000})"}},
      {"a failed switchover kills a server whose archiver has not ended after a minute",
       [](Case& c) {
         stopping(c, 999);
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0 - 1min};
         c.memory.shut_down_at = t0 - 1min;
       },
       "release-shut-down",
       {"cancel-task", "kill-server: it has shut down, but still waits for its archiver"}},
      {"a demotion of the cluster lets the other site receive the rest of the WAL",
       [](Case& c) {
         stopping(c, 999);
         c.facts.task->task.upstream = {.conn_url = "host='10.9.9.9'", .remote = true};
         c.memory.shut_down_at = t0 - 59s;
       },
       "task-running",
       {}},
      {"a demotion of the cluster ends a server that still archives after a minute and goes on",
       [](Case& c) {
         stopping(c, 999);
         c.facts.task->task.upstream = {.conn_url = "host='10.9.9.9'", .remote = true};
         c.memory.shut_down_at = t0 - 1min;
       },
       "release-shut-down",
       {"kill-server: it has shut down, but still waits for its archiver"}},
      {"a demotion of the cluster waits for the archiver if the other site only has the archive",
       [](Case& c) {
         stopping(c, 999);
         c.facts.task->task.upstream.remote = true;
         c.memory.shut_down_at = t0 - 1h;
       },
       "task-running",
       {}},
      {"a manual failover does not wait for a candidate that receives nothing",
       [](Case& c) {
         stopping(c, 999);
         c.request("", "n2");
         c.memory.handover =
             ha::Handover{.candidate = NodeName("n2"), .started = t0 - 10s, .received = Lsn{999}};
         c.memory.shut_down_at = t0 - 10s;
       },
       "release-shut-down",
       {"cancel-task", "kill-server: it has shut down, but still waits for its archiver"}},
      {"a manual failover waits for a candidate that still receives WAL",
       [](Case& c) {
         stopping(c, 999);
         c.request("", "n2");
         c.memory.handover =
             ha::Handover{.candidate = NodeName("n2"), .started = t0 - 10s, .received = Lsn{998}};
         c.memory.shut_down_at = t0 - 10s;
       },
       "task-running",
       {}},
      {"in pause a server that has shut down without a candidate keeps the lock",
       [](Case& c) {
         stopping(c, 1000);
         c.config().pause = true;
         c.memory.handover = ha::Handover{.started = t0 - 1s};
       },
       "task-running",
       {}},
      {"a switchover keeps the lock while the last checkpoint is being written",
       [](Case& c) {
         stopping(c, 1000);
         c.node().control_state = "shutting down";
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0 - 1s};
       },
       "task-running",
       {}},
      {"a server that is being restarted keeps the lock while its archiver runs",
       [](Case& c) {
         stopping(c, 1000);
         c.task(TaskKind::restart);
       },
       "task-running",
       {}},
      {"a server that has shut down except for its archiver is not killed when another node leads",
       [](Case& c) {
         stopping(c, 1000);
         c.lead("n2", "s2");
       },
       "task-running",
       {}},
  });
}

TEST_CASE(
    "decide: a primary that cannot be started again counts as none, and its callbacks are called") {
  check({{"the callback of a primary that can't be started again reports that it was demoted",
          [](Case& c) {
            c.i_lead();
            c.crashed();
            c.memory.last_callback_role = "primary";
            c.memory.attempt_not_before = t0 + 1s;
            c.facts.last_task =
                ha::FinishedTask{.id = ha::TaskId{3},
                                 .task = {.kind = TaskKind::start, .as_primary = true},
                                 .finished = t0 - 1s,
                                 .failure = Error(errc::command_failed, "no space left")};
          },
          "restart-in-place",
          {"callback on_role_change demoted"}}});
}

TEST_CASE("decide: a primary that resumes calls on_start, and then on_role_change") {
  auto c = healthy();
  c.i_lead();
  c.memory.last_callback_role.clear();
  c.facts.last_task = ha::FinishedTask{
      .id = ha::TaskId{3}, .task = {.kind = TaskKind::start, .as_primary = true}, .finished = t0};
  const auto callbacks = [&] {
    auto decision = ha::decide(c.id, c.facts, c.memory);
    c.memory = std::move(decision.memory);
    std::string called;
    for (const auto& effect : decision.effects)
      if (const auto* call = std::get_if<ha::RunCallback>(&effect))
        called += call->action + " " + call->role;
    return called;
  };
  CHECK(callbacks() == "on_start primary");
  CHECK(callbacks().empty());

  c.facts.last_task->finished = t0 - 1s;
  CHECK(callbacks() == "on_role_change primary");
  CHECK(callbacks().empty());
}

TEST_CASE("books: a key that was deleted from the store is written again") {
  auto c = healthy();
  c.memory.published_session = c.facts.session;
  const auto* first = published(c);
  REQUIRE(first != nullptr);
  auto again = ha::decide(c.id, c.facts, c.memory).memory;
  again.published_at = t0 - 1s;
  c.memory = again;
  CHECK(published(c) == nullptr);
  c.cluster().members[0].session = SessionId{};  // an import has replaced the key
  CHECK(published(c) != nullptr);
  std::erase_if(c.cluster().members,
                [&](const Member& member) { return member.name == c.id.node; });
  CHECK(published(c) != nullptr);
  c.memory.published_at = t0;  // later than the last read of the store
  CHECK(published(c) == nullptr);
}
