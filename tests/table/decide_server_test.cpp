// Table tests of a node's decisions about its PostgreSQL server and data directory.
#include <doctest/doctest.h>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: a server that is down while we hold the lock") {
  check({
      {"a node whose server was killed after a failed promotion releases the lock",
       [](Case& c) {
         c.lead("n1", "s1");
         c.node().process = NodeView::Process::crashed;
         c.node().streaming = false;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::promote},
                                              .started = t0 - 5s,
                                              .finished = t0 - 200ms,
                                              .failure = Error(errc::timed_out, "still")};
         c.facts.lock_changed_at = t0 - 6s;
         c.facts.cluster->read_started = t0 - 300ms;
         c.memory.promote_failed_at = t0 - 200ms;
         c.memory.last_callback_task = ha::TaskId{6};
       },
       "promotion-failed",
       {"release-lock "}},
      {"a crashed primary is started again in place",
       [](Case& c) {
         c.i_lead();
         c.crashed();
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"with primary_start_timeout 0 the members are asked at once after a crash",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.config().primary_start_timeout = 0s;
       },
       "fail-over-after-crash",
       {"probe n2", "probe n3"}},
      {"with primary_start_timeout 0 a crashed primary releases the lock to a member that can lead",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.config().primary_start_timeout = 0s;
         c.answered("n2", 1000);
         c.unreachable("n3");
       },
       "fail-over-after-crash",
       {R"(release-lock {"optime":1000})"}},
      {"with primary_start_timeout 0 a crashed primary is started again if no member can lead",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.config().primary_start_timeout = 0s;
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a primary that has crashed too often releases the lock to another member",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.memory.crash_count = 4;
         c.answered("n2", 1000);
         c.answered("n3", 900);
       },
       "fail-over-after-crash",
       {R"(release-lock {"optime":1000})"}},
      {"a crashed primary that fails at each start releases the lock to another member",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.memory.attempt_failures = 3;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::start, .as_primary = true},
                                              .finished = t0 - 100ms,
                                              .failure = Error(errc::command_failed, "FATAL")};
         c.memory.last_callback_task = ha::TaskId{6};
         c.answered("n2", 1000);
         c.answered("n3", 900);
       },
       "fail-over-after-crash",
       {R"(release-lock {"optime":1000})"}},
      {"a crashed primary whose recovery takes long is started again in place",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.memory.attempt_failures = 3;
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = TaskKind::start, .as_primary = true},
                                              .finished = t0 - 100ms,
                                              .failure = Error(errc::timed_out, "it recovers")};
         c.memory.last_callback_task = ha::TaskId{6};
         c.answered("n2", 1000);
         c.answered("n3", 900);
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"a stopped replica that holds the lock is started as a replica before its promotion",
       [](Case& c) {
         c.lead("n1", "s1");
         c.stopped();
       },
       "start-server",
       {"start-task start"}},
  });
}

TEST_CASE("decide: a primary that is not ready hands over") {
  // A primary that has not been ready for `time`, while primary_start_timeout is 5 s.
  const auto unready = [](Case& c, NodeView::Process process, Duration time) {
    c.i_lead();
    c.node().process = process;
    c.config().primary_start_timeout = 5s;
    c.memory.hung_since = t0 - time;
    c.answered("n2", 1000);
    c.answered("n3", 1000);
  };
  // The same with synchronous_mode. n2 is lost, and n3 does not answer.
  const auto alone = [](Case& c, NodeView::Process process, const char* voters) {
    leads(c, "on", voters, 0, "");
    c.node().process = process;
    c.config().primary_start_timeout = 5s;
    c.memory.hung_since = t0 - 11s;
    std::erase_if(c.cluster().members,
                  [](const Member& member) { return member.name.str() == "n2"; });
    c.unreachable("n2");
    c.unreachable("n3");
  };
  using enum NodeView::Process;
  const char* killed = "kill-server: another node is to lead";
  const auto waits = [](Case& c) {
    c.node().process = starting;
    c.node().waits_for_primary = true;
  };
  check({
      {"a primary that recovers for longer than primary_start_timeout is killed if another member "
       "can lead",
       [&](Case& c) { unready(c, starting, 6100ms); },
       "makes-room",
       {killed}},
      {"a hung primary is killed by an observation that is nearly loop_wait old",
       [&](Case& c) {
         unready(c, hung, 6100ms);
         c.node().observed_at = t0 - c.config().timing.loop_wait + 10ms;
       },
       "makes-room",
       {killed}},
      {"a primary that recovers for less than primary_start_timeout is left alone",
       [&](Case& c) { unready(c, starting, 4s); },
       "server-starting",
       {}},
      {"a replica that waits for WAL is started again if it was started without an upstream",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
       },
       "started-alone",
       {"start-task stop"}},
      {"a replica that waits for WAL is not started again while it keeps data that the leader "
       "lacks",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
         c.memory.own_history = ha::OwnHistory{
             .what = "timeline 2", .term = c.cluster().term.number, .compared_at = t0 - 10s};
       },
       "own-history",
       {}},
      {"the restart of a replica that waits for WAL is cancelled if it follows the last leader",
       [&](Case& c) {
         waits(c);
         c.node().upstream = "10.0.0.3:5432";
         c.task(ha::TaskKind::restart);
       },
       "task-running",
       {"cancel-task"}},
      {"a replica that waits for WAL is started again if it follows the last leader",
       [&](Case& c) {
         waits(c);
         c.node().upstream = "10.0.0.3:5432";
       },
       "started-alone",
       {"start-task stop"}},
      {"a replica that waits for WAL is started again if it stays behind the leader's timeline",
       [&](Case& c) {
         waits(c);
         c.memory.not_streaming_since = t0 - 7s;
       },
       "started-alone",
       {"start-task stop"}},
      {"in synchronous mode a replica that waits for WAL goes on during the leader's promotion",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().members[1].role = "promoted";
       },
       "server-starting",
       {"probe n2"}},
      {"a replica that waits for WAL goes on while the leader still recovers",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
         for (auto& member : c.cluster().members)
           if (member.name == NodeName("n2")) member.state = "starting";
       },
       "server-starting",
       {}},
      {"a replica that waits for WAL is started again although the leader's member key is outdated",
       [&](Case& c) {
         waits(c);
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.node().upstream.clear();
         c.cluster().members[1].state = "starting";
         c.cluster().members[1].role = "replica";
         c.answered("n2", 0).in_recovery = false;
       },
       "started-alone",
       {"start-task stop"}},
      {"a replica that follows the leader can take any time to start",
       waits,
       "server-starting",
       {}},
      {"a replica that waits for WAL without consistent data is checked for removed WAL",
       [&](Case& c) {
         waits(c);
         c.node().received = Lsn{};
       },
       "start-lacks-wal",
       {"start-task rejoin upstream=n2"}},
      {"a replica that waits for WAL with consistent data is checked if it does not stream",
       [&](Case& c) {
         waits(c);
         c.node().streaming = false;
         c.node().server_version = 0;
       },
       "start-lacks-wal",
       {"start-task rejoin upstream=n2"}},
      {"a replica whose replay has locked a system catalogue is checked if it does not stream",
       [&](Case& c) {
         waits(c);
         c.node().streaming = false;
         c.node().server_version = 150000;
       },
       "start-lacks-wal",
       {"start-task rejoin upstream=n2"}},
      {"the start of a replica that waits for WAL is cancelled once another node leads",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
         c.task(TaskKind::start);
       },
       "task-running",
       {"cancel-task"}},
      {"a rejoin that waits for WAL from the leader goes on",
       [&](Case& c) {
         waits(c);
         c.node().upstream.clear();
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {}},
      {"a rejoin is cancelled if its server stays behind the leader's timeline",
       [&](Case& c) {
         waits(c);
         c.memory.not_streaming_since = t0 - 7s;
         c.task(TaskKind::rejoin);
       },
       "task-running",
       {"cancel-task"}},
      {"a recovering primary is observed again after its agent stood still",
       [&](Case& c) {
         unready(c, starting, 60100ms);
         c.node().observed_at = t0 - 60s;
       },
       "server-starting",
       {"observe-postgres"}},
      {"a switchover does not kill a recovering primary because no commit may be lost",
       [&](Case& c) {
         unready(c, starting, 4s);
         c.request("n1", "n3");
       },
       "server-starting",
       {}},
      {"a failover by an operator kills a primary that is still starting",
       [&](Case& c) {
         unready(c, starting, 1s);
         c.request("", "n3");
         c.facts.task = ha::RunningTask{.id = ha::TaskId{3},
                                        .task = {.kind = TaskKind::start, .as_primary = true}};
       },
       "makes-room",
       {"cancel-task", killed}},
      {"a primary that hangs for longer than primary_start_timeout is killed if another member can "
       "lead",
       [&](Case& c) { unready(c, hung, 6100ms); },
       "makes-room",
       {killed}},
      {"a hung primary is restarted if its synchronous standby is lost and no member can lead",
       [&](Case& c) { alone(c, hung, "2"); },
       "makes-room",
       {"kill-server: it does not answer, and no other member can lead"}},
      {"a hung primary whose commits wait for no lost standby is not restarted",
       [&](Case& c) { alone(c, hung, ""); },
       "server-hung",
       {}},
      {"a recovering primary is not restarted for a lost standby",
       [&](Case& c) { alone(c, starting, "2"); },
       "server-starting",
       {}},
      {"a failover by an operator does not kill a primary for one slow answer",
       [&](Case& c) {
         unready(c, hung, 100ms);
         c.request("", "n3");
       },
       "server-hung",
       {}},
  });
}

TEST_CASE("decide: the limits for a crash and for a missing answer") {
  using enum NodeView::Process;
  // The settings of spilo-setup. The primary has not been ready for `time`.
  const auto unready = [](Case& c, NodeView::Process process, Duration time) {
    leads(c, "quorum", "23", 1, "");
    c.config().synchronous_mode_strict = true;
    c.config().primary_start_timeout = 0s;
    c.config().primary_response_timeout = 25s;
    c.node().process = process;
    c.memory.hung_since = t0 - time;
    c.answered("n2", 1000);
    c.answered("n3", 1000);
    if (process == crashed) c.crashed();
  };
  const auto restarts = [&](Case& c, Duration time, Duration allowed) {
    unready(c, starting, time);
    c.task(TaskKind::restart);
    c.facts.task->task.timeout = allowed;
  };
  const auto one_standby_runs = [](Case& c) { c.cluster().members[2].state = "stopped"; };
  const auto rule = [](const std::function<void(Case&)>& change) {
    auto c = healthy();
    change(c);
    return std::string(ha::decide(c.id, c.facts, c.memory).rule);
  };

  CHECK(rule([&](Case& c) { unready(c, crashed, 0s); }) == "fail-over-after-crash");
  CHECK(rule([&](Case& c) { unready(c, starting, 100ms); }) == "makes-room");  // a backend's crash
  CHECK(rule([&](Case& c) { unready(c, hung, 24s); }) == "server-hung");
  CHECK(rule([&](Case& c) { unready(c, hung, 26s); }) == "makes-room");
  CHECK(rule([&](Case& c) { restarts(c, 24s, 25s); }) == "task-running");
  CHECK(rule([&](Case& c) { restarts(c, 26s, 25s); }) == "makes-room");
  CHECK(rule([&](Case& c) { restarts(c, 26s, 10min); }) == "task-running");
  for (const auto time : {24s, 26s})
    CHECK((rule([&](Case& c) {
             unready(c, running, 0s);
             c.memory.disk_waits_since = c.node().observed_at - time;
           }) == "makes-room") == (time > 25s));

  INFO("the commits of the only standby would wait for this server");
  CHECK(rule([&](Case& c) { unready(c, crashed, 0s), one_standby_runs(c); }) == "restart-in-place");
  CHECK(rule([&](Case& c) { unready(c, starting, 1min), one_standby_runs(c); }) ==
        "server-starting");
  CHECK(rule([&](Case& c) { unready(c, starting, 6min), one_standby_runs(c); }) == "makes-room");
  CHECK(rule([&](Case& c) { unready(c, hung, 26s), one_standby_runs(c); }) == "makes-room");
  CHECK(rule([&](Case& c) {
          unready(c, crashed, 0s), one_standby_runs(c);
          c.config().synchronous_mode_strict = false;
        }) == "fail-over-after-crash");
}

TEST_CASE("decide: a primary whose disk hangs") {
  // For `time`, a commit has waited for the same write.
  const auto hangs = [](Case& c, Duration time) {
    c.i_lead();
    c.config().primary_start_timeout = 5min;
    c.memory.disk_waits_since = c.node().observed_at - time;
    c.answered("n2", 1000);
    c.answered("n3", 1000);
  };
  const auto published = [&](Duration time) {
    auto c = healthy();
    hangs(c, time);
    return ha::disk_problem(c.id, c.facts, c.memory);
  };
  CHECK(published(1s).empty());
  CHECK(published(25s).starts_with("commits wait: the disk"));
  const char* killed = "kill-server: another node is to lead";
  check({
      {"a primary whose disk is slow for a moment goes on",
       [&](Case& c) { hangs(c, 1s); },
       "keep-lock",
       {}},
      {"a disk that hangs is reported", [&](Case& c) { hangs(c, 25s); }, "disk-hangs", {}},
      {"a primary whose disk hangs for longer than primary_start_timeout is killed if another "
       "member can lead",
       [&](Case& c) { hangs(c, 6min); },
       "makes-room",
       {killed}},
      {"a failover by an operator does not wait for a disk that hangs",
       [&](Case& c) {
         hangs(c, 25s);
         c.request("", "n3");
       },
       "makes-room",
       {killed}},
      {"a failover by an operator ends a stop that waits for a disk that hangs",
       [&](Case& c) {
         hangs(c, 25s);
         c.request("", "n3");
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 20s};
         c.facts.task = ha::RunningTask{.id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}};
       },
       "makes-room",
       {"cancel-task", killed}},
      {"a primary is observed again before it is killed because its disk may work by now",
       [&](Case& c) {
         hangs(c, 5min);
         c.node().observed_at = t0 - 1s;
       },
       "disk-hangs",
       {"observe-postgres"}},
      {"a switchover is refused while the disk hangs because the stop would not end",
       [&](Case& c) {
         hangs(c, 25s);
         c.request("n1", "n3");
       },
       "switchover",
       {"write failover={} fenced"}},
      {"a failover by an operator is refused while the disk hangs and the cluster is paused",
       [&](Case& c) {
         hangs(c, 25s);
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = NodeName("n1");
         c.request("", "n3");
       },
       "switchover",
       {"write failover={} fenced"}},
      {"an agent that is told to stop does not wait for a disk that hangs",
       [&](Case& c) {
         hangs(c, 25s);
         c.facts.stop_requested = true;
       },
       "stop-hung-disk",
       {"kill-server: its disk hangs"}},
  });
}

TEST_CASE("machine: a disk hangs if the end of the flushed WAL does not grow") {
  auto c = healthy();
  c.i_lead();
  ha::Machine machine(c.id);
  const auto waits_since = [&](Duration after) {
    look(machine, c, t0 + after);
    return machine.memory().disk_waits_since;
  };
  c.node().waits_for_disk = true;
  CHECK(waits_since(0s) == t0);
  c.node().flushed = Lsn{to_int(c.node().flushed) + 100};
  CHECK(waits_since(10s) == t0 + 10s);
  CHECK(waits_since(20s) == t0 + 10s);
  c.node().waits_for_disk = false;
  CHECK(waits_since(30s) == TimePoint{});
}

TEST_CASE("machine: a server that does not answer because its disk hangs has hung since then") {
  for (const bool long_enough : {true, false}) {
    CAPTURE(long_enough);
    auto c = healthy();
    c.i_lead();
    ha::Machine machine(c.id);
    c.node().waits_for_disk = true;
    look(machine, c, t0);
    if (long_enough) look(machine, c, t0 + 10s);
    c.node().process = NodeView::Process::hung;
    c.node().flushed = Lsn{10};  // from the control file
    look(machine, c, t0 + 20s);
    look(machine, c, t0 + 30s);
    CHECK(machine.memory().hung_since == (long_enough ? t0 : t0 + 20s));
    c.node().process = NodeView::Process::running;
    c.node().flushed = Lsn{1000};
    look(machine, c, t0 + 40s);
    CHECK(machine.memory().disk_waits_since == t0);
  }
}

TEST_CASE("machine: an observation from before a crash does not show that the server runs again") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto view = *c.facts.node;
  const auto crashed_at = [&](NodeView::Process process, Duration observed, Duration told) {
    view.process = process;
    view.observed_at = t0 + observed;
    machine.step(t0 + told, {}, ha::PostgresObserved{view});
    return machine.memory().crashed_at;
  };
  crashed_at(NodeView::Process::running, 0s, 0s);
  CHECK(crashed_at(NodeView::Process::crashed, 2s, 2s) == t0 + 2s);
  CHECK(crashed_at(NodeView::Process::running, 1s, 3s) == t0 + 2s);
  CHECK(crashed_at(NodeView::Process::running, 4s, 4s) == TimePoint{});
}

TEST_CASE("machine: the wait for a hung primary begins again with each late answer") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto view = *c.facts.node;
  view.process = NodeView::Process::hung;
  const auto hung_since = [&](Duration observed, Duration answered) {
    view.observed_at = t0 + observed;
    view.answered_late_at = t0 + answered;
    machine.step(t0 + observed, {}, ha::PostgresObserved{view});
    return machine.memory().hung_since;
  };
  CHECK(hung_since(10s, 1s) == t0 + 10s);
  CHECK(hung_since(20s, 18s) == t0 + 18s);
  CHECK(hung_since(30s, 18s) == t0 + 18s);
}

TEST_CASE("machine: a replica may copy logical slots again after a new copy or a failover") {
  auto c = healthy();
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  const auto still_waits = [&] {
    const_cast<ha::Memory&>(machine.memory()).slots_tried = {"feed"};
    machine.step(t0, {}, ha::PostgresObserved{c.node()});
    return !machine.memory().slots_tried.empty();
  };
  CHECK(still_waits());
  c.node().home = "new";
  CHECK_FALSE(still_waits());
  c.node().timeline = TimelineId{to_int(c.node().timeline) + 1};
  CHECK_FALSE(still_waits());
}

TEST_CASE("decide: an unusable data directory in which a server still runs") {
  const auto unusable = [](Case& c) {
    c.i_lead();
    c.node().data_dir = NodeView::DataDir::unusable;
    c.node().process = NodeView::Process::hung;
  };
  const auto failed = [&](Case& c, Duration time) {
    unusable(c);
    c.node().disk_failed = true;
    c.memory.hung_since = t0 - time;
    c.answered("n2", 1000);
    c.answered("n3", 1000);
  };
  check({
      {"a leader with an unusable data directory keeps the lock while its server runs",
       unusable,
       "data-dir-unusable",
       {}},
      {"a leader whose file system has just failed keeps the lock",
       [&](Case& c) { failed(c, 100ms); },
       "data-dir-unusable",
       {}},
      {"a leader whose file system has failed is killed if another member can lead",
       [&](Case& c) { failed(c, 20s); },
       "makes-room",
       {"kill-server: another node is to lead"}},
      {"a leader with an unusable data directory releases the lock once its server is down",
       [&](Case& c) {
         unusable(c);
         c.node().process = NodeView::Process::stopped;
       },
       "data-dir-unusable",
       {"release-lock "}},
      {"an agent that has just started and can't use the data directory does not release the lock",
       [&](Case& c) {
         unusable(c);
         c.node().process = NodeView::Process::stopped;
         c.cluster().leader->session = SessionId("s0");
         c.facts.lock_granted = dcs::Version{};
       },
       "data-dir-unusable",
       {}},
      {"a running server whose files are gone is killed before its node releases the lock",
       [&](Case& c) {
         unusable(c);
         c.node().data_dir = NodeView::DataDir::empty;
       },
       "release-without-data",
       {"kill-server: its files are gone"}},
  });
}

TEST_CASE("decide: a member with the tag nostream starts, whichever node leads") {
  check({
      {"a member with the tag nostream starts without an upstream and restores from the archive",
       [](Case& c) {
         c.id.tags.nostream = true;
         c.stopped();
         c.node().streaming = false;
       },
       "start-server",
       {"start-task start"}},
      {"a member with the tag nostream rejoins the leader if it has passed the end of its timeline",
       [](Case& c) {
         c.id.tags.nostream = true;
         c.stopped();
         c.node().streaming = false;
         c.node().timeline = TimelineId{1};
         c.cluster().history->front().switch_lsn = Lsn{900};
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a member with the tag nostream rejoins the leader if it crashed as a primary",
       [](Case& c) {
         c.id.tags.nostream = true;
         c.stopped();
         c.node().streaming = false;
         c.node().role = NodeView::Role::primary;
         c.node().checkpoint_end = Lsn{};
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
  });
}

TEST_CASE("decide: callbacks of a server that was stopped or started outside of a task's time") {
  const auto late = [](Case& c) {
    c.memory.last_callback_role = "primary";
    c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                         .task = {.kind = TaskKind::rejoin},
                                         .started = t0 - 60s,
                                         .finished = t0 - 200ms,
                                         .failure = Error(errc::timed_out, "it goes on starting")};
    c.memory.last_callback_task = ha::TaskId{5};
  };
  check({
      {"a callback reports the new role of a former primary whose start outlasted its task",
       late,
       "secondary",
       {"callback on_role_change replica"}},
      {"no callback is called while a former primary is still starting",
       [&](Case& c) {
         late(c);
         c.node().process = NodeView::Process::starting;
       },
       "server-starting",
       {}},
      {"the callback on_stop is called after a primary was killed",
       [](Case& c) {
         c.memory.last_callback_role = "primary";
         c.memory.killed_at = t0 - 1s;
         c.id.tags.nostream = true;
         c.stopped();
         c.node().streaming = false;
       },
       "start-server",
       {"start-task start", "callback on_stop primary"}},
  });
  // The callback is not called before the server has started.
  auto c = healthy();
  late(c);
  c.node().process = NodeView::Process::starting;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.last_callback_task == ha::TaskId{5});
  // The server was killed, so the callback on_stop is called now. The node then resets `killed_at`,
  // so that it does not call on_stop a second time.
  c = healthy();
  c.memory.killed_at = t0 - 1s;
  c.stopped();
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.killed_at == TimePoint{});
}

TEST_CASE("decide: the slots of a replica follow the primary's") {
  const auto moved = [](Case& c) {
    c.cluster().status.slots = {{"n2", Lsn{900}}, {"n3", Lsn{900}}};
    c.memory.slots_planned.wanted = {{"n2", false, Lsn{800}}, {"n3", false, Lsn{800}}};
    c.memory.slots_at = t0 - 2s;
  };
  check({
      {"a replica moves its slots when those of the primary have moved",
       [&](Case& c) { moved(c); },
       "secondary",
       {"sync-slots 2"}},
      {"a replica does not move slots again that it moved a second ago",
       [&](Case& c) {
         moved(c);
         c.memory.slots_at = t0 - 1s;
       },
       "secondary",
       {}},
      {"a replica does not move its slots when those of the primary have not moved",
       [&](Case& c) {
         moved(c);
         c.memory.slots_planned.wanted = {{"n2", false, Lsn{900}}, {"n3", false, Lsn{900}}};
       },
       "secondary",
       {}},
      {"a replica does not move its slots during an observation of its server",
       [&](Case& c) {
         moved(c);
         c.facts.in_flight.insert(ha::InFlight::observe);
       },
       "secondary",
       {}},
      {"a replica does not move its slots when an observation of its server begins",
       [&](Case& c) {
         moved(c);
         c.node().observed_at = t0 - 1h;
       },
       "secondary",
       {"observe-postgres"}},
  });
}

TEST_CASE("decide: a replica that a person has started connects again with its name and slot") {
  auto c = healthy();
  c.node().lacks_name_or_slot = true;
  CHECK(
      ha::decide(c.id, c.facts, c.memory).summary.starts_with("this server does not stream with"));
  c.config().synchronous_mode = true;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(start != nullptr, decision.summary);
  CHECK(start->task.kind == ha::TaskKind::follow);
}
