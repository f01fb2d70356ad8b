// Table tests of a node's decisions about a server that stops or has to be stopped.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: a primary that is killed during its orderly stop is not started in place") {
  auto c = healthy();
  c.i_lead();
  c.memory.disk_waits_since = c.node().observed_at - 6min;
  c.answered("n2", 1000);
  c.answered("n3", 1000);
  c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 6min};
  c.facts.task = ha::RunningTask{.id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}};
  const auto kill = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(kill.rule == "makes-room");
  c.memory = kill.memory;
  c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3},
                                       .task = {.kind = TaskKind::stop},
                                       .finished = t0,
                                       .failure = Error(errc::cancelled, "stop")};
  c.facts.task.reset();
  c.node().process = NodeView::Process::crashed;
  c.node().control_state = "in production";
  c.node().observed_at = t0;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "fail-over-after-crash");
}

TEST_CASE("decide: a synchronous standby publishes `nosync` only until it has stopped") {
  auto c = healthy();
  c.facts.stop_requested = true;
  c.memory.leaving_sync_since = t0 - 1s;
  const auto published = [&] { return ha::decide(c.id, c.facts, c.memory).memory.published; };
  CHECK(published().tags.nosync);
  c.stopped();
  CHECK(published().left);
  CHECK((published().tags == c.id.tags));
}

TEST_CASE("decide: an orderly stop") {
  check({
      {"an agent that is told to stop stops its primary after a checkpoint",
       [](Case& c) {
         c.i_lead();
         c.facts.stop_requested = true;
       },
       "stop-server",
       {"start-task stop checkpoint-first"}},
      {"an agent that is told to stop repeats a stop that was cancelled",
       [](Case& c) {
         c.i_lead();
         c.facts.stop_requested = true;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3},
                                              .task = {.kind = TaskKind::stop},
                                              .failure = Error(errc::cancelled)};
         c.memory.last_callback_task = ha::TaskId{3};
       },
       "stop-server",
       {"start-task stop checkpoint-first"}},
      {"an agent that is told to stop releases the lock once its primary is down",
       [](Case& c) {
         c.i_lead();
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.facts.stop_requested = true;
       },
       "stop-release",
       {R"(release-lock {"optime":1100})"}},
      {"an agent that can't use its data directory does not release the lock of its previous run",
       [](Case& c) {
         c.i_lead();
         c.stopped();
         c.node().data_dir = NodeView::DataDir::unusable;
         c.facts.lock_granted = dcs::Version{};
         c.cluster().leader->session = SessionId("previous");
         c.facts.stop_requested = true;
       },
       "stop-exit",
       {}},
      {"an agent that is told to stop publishes that its server is down before it ends",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.facts.stop_requested = true;
       },
       "stop-exit",
       {}},
      {"an agent that is told to stop ends once its member key says that its server is down",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.has_said_so();
         c.facts.stop_requested = true;
       },
       "stop-exit",
       {"exit 0: told to stop"}},
      {"an agent that is told to stop reads the store once more after the release of the lock",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.has_said_so();
         c.facts.stop_requested = true;
         c.facts.lock_changed_at = t0 - 10ms;
       },
       "stop-exit",
       {}},
      {"an agent that is told to stop calls the callback on_stop of its replica before it ends",
       [](Case& c) {
         c.stopped();
         c.has_said_so();
         c.facts.stop_requested = true;
         c.facts.last_task =
             ha::FinishedTask{.id = ha::TaskId{7}, .task = {.kind = ha::TaskKind::stop}};
       },
       "stop-exit",
       {"callback on_stop replica", "exit 0: told to stop"}},
      {"an agent that is told to stop does not wait for a store that does not answer",
       [](Case& c) {
         c.i_lead();
         c.stopped();
         c.facts.stop_requested = true;
         c.facts.store_answers = false;
       },
       "stop-exit",
       {"exit 0: told to stop"}},
      {"in pause an agent does not leave a primary that its guard would kill",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.facts.store_answers = false;
         c.facts.stop_requested = true;
       },
       "stop-paused",
       {}},
      {"in pause a restarted agent takes its lock again before it stops",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.facts.session = SessionId("s9");
         c.facts.guard_deadline = t0 + 9s;
         c.facts.stop_requested = true;
       },
       "stop-paused",
       {"acquire-lock rebind term=3"}},
      {"in pause a restarted agent also takes its lock again if its guard was killed",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.facts.session = SessionId("s9");
         c.facts.stop_requested = true;
       },
       "stop-paused",
       {"acquire-lock rebind term=3"}},
      {"in pause an agent that is told to stop leaves its server running",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
         c.facts.stop_requested = true;
       },
       "stop-paused",
       {"exit 0: told to stop while paused"}},
  });
}

TEST_CASE("decide: a planned stop holds the clients, and a stop that fences does not") {
  auto c = healthy();
  c.i_lead();
  c.config().failsafe_mode = false;
  c.facts.stop_requested = true;
  const auto hold = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* stop = effect_of<ha::StartTask>(decision);
    REQUIRE(stop != nullptr);
    return stop->task.hold;
  };
  CHECK(hold() == ha::HoldMode::usual);

  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 + 1100ms;
  CHECK(hold() == ha::HoldMode::none);
}

TEST_CASE("decide: an agent is told to stop, and knows no lease of its primary") {
  auto c = healthy();
  c.i_lead();
  c.facts.session = SessionId();
  c.facts.stop_requested = true;
  c.facts.store_answers = false;
  c.facts.store_answered_at = t0;
  SUBCASE("clients can't write during a checkpoint") {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* stop = effect_of<ha::StartTask>(decision);
    REQUIRE(stop != nullptr);
    CHECK_FALSE(stop->task.checkpoint_first);
  }
  SUBCASE("the agent stays during a pause that it has not recorded") {
    c.config().pause = true;
    CHECK(effect_of<ha::Exit>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  }
  c.facts.store_answered_at = c.memory.started_at = t0 - 20s;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "lease-unknown");
}

TEST_CASE("decide: a replica that hangs") {
  // The server has hung for an hour, and no node has led for `time`.
  const auto hangs = [](Case& c, Duration time) {
    c.nobody_leads();
    c.config().primary_start_timeout = 5min;
    c.node().process = NodeView::Process::hung;
    c.memory.hung_since = t0 - 1h;
    c.memory.unlocked_since = t0 - time;
  };
  check({
      {"a hung replica is killed if no node has led for primary_start_timeout",
       [&](Case& c) { hangs(c, 6min); },
       "replica-hung",
       {"kill-server: it does not answer, and no node leads"}},
      {"a hung replica is not killed as soon as the lock is free",
       [&](Case& c) { hangs(c, 1min); },
       "server-hung",
       {}},
      {"a hung replica is not killed while another node leads",
       [&](Case& c) {
         hangs(c, 6min);
         c.lead("n2", "s2");
       },
       "server-hung",
       {}},
  });
}

TEST_CASE("decide: a server that stops without a task") {
  check({
      {"a server that stops without a task is killed after a while (385)",
       [](Case& c) {
         c.node().process = NodeView::Process::stopping;
         c.memory.stopping_since = t0 - 5s;
       },
       "stop-stuck",
       {"kill-server: its stop does not end"}},
      {"a server that stops without a task is not killed at once",
       [](Case& c) {
         c.node().process = NodeView::Process::stopping;
         c.memory.stopping_since = t0 - 1s;
       },
       "server-starting",
       {}},
  });
}

TEST_CASE("decide: a stopped primary is observed often because a person may start it again") {
  auto c = healthy();
  c.stopped();
  c.config().timing.loop_wait = 10s;
  CHECK(ha::decide(c.id, c.facts, c.memory).wake_at > c.node().observed_at + 1s);
  c.node().role = NodeView::Role::primary;
  CHECK(ha::decide(c.id, c.facts, c.memory).wake_at <= c.node().observed_at + 1s);
}
