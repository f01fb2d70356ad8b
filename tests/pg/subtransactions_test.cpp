// Tests standbys that start while a transaction with more than 64 subtransactions is open.
// PostgreSQL accepts no connections there until it has a primary.
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>

#include <boost/asio/steady_timer.hpp>
#include <sstream>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

DynamicConfig with_prepared_transactions() {
  DynamicConfig dynamic;
  dynamic.document = json::Value::object();
  dynamic.document.set("postgresql",
                       *json::parse(R"({"parameters":{"max_prepared_transactions":5}})"));
  return dynamic;
}

// The transaction stays open across restarts, because it is prepared.
void open_many_subtransactions(Node& primary) {
  REQUIRE_OK(primary.sql(
      "BEGIN; DO $$ BEGIN FOR i IN 1..100 LOOP BEGIN INSERT INTO t VALUES (i); "
      "EXCEPTION WHEN others THEN NULL; END; END LOOP; END $$; PREPARE TRANSACTION 'open'"));
  REQUIRE_OK(primary.sql("CHECKPOINT"));
}

// The replica `b` was stopped while such a transaction was open.
struct StoppedReplica {
  StoppedReplica() {
    for (auto* node : {&a, &b}) node->controller->configure(with_prepared_transactions());
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    open_many_subtransactions(a);
    const auto end = a.observe().flushed;
    REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
    REQUIRE_OK(b.stop());
  }
  void begin_start() {
    ha::Task start;
    start.kind = ha::TaskKind::start;
    start.upstream = a.as_upstream();
    start.timeout = 3s;
    REQUIRE(b.perform(start).has_error());
  }
  Bench bench;
  Node a{bench, "n1"};
  Node b{bench, "n2"};
};

// The primary `a` has an open transaction with many subtransactions.
struct TwoReplicas {
  TwoReplicas() {
    for (auto* node : {&a, &b, &c}) node->controller->configure(with_prepared_transactions());
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
    for (auto* node : {&b, &c}) REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    open_many_subtransactions(a);
  }
  bool catches_up(Node& standby) {
    const auto end = a.observe().flushed;
    return standby.observe_until([&](const NodeView& view) { return view.replayed >= end; });
  }
  Bench bench;
  Node a{bench, "n1"};
  Node b{bench, "n2"};
  Node c{bench, "n3"};
};

}  // namespace

TEST_CASE("a primary that ran with wal_level=minimal becomes a replica without a primary") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto command = programs_directory() + "/postgres --single -D " + node.options.data_dir +
                       " --wal_level=minimal --max_wal_senders=0 postgres </dev/null >/dev/null";
  REQUIRE(std::system(command.c_str()) == 0);
  REQUIRE_OK(node.perform(ha::TaskKind::start));
  CHECK(node.observe_until([](const NodeView& view) { return view.running(); }));
  CHECK(node.last.role == NodeView::Role::replica);
}

TEST_CASE("data that pg_resetwal has changed are not repaired, and the error names the cure") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto reset = programs_directory() + "/pg_resetwal " + node.options.data_dir + " >/dev/null";
  REQUIRE(std::system(reset.c_str()) == 0);
  const auto started = node.perform(ha::TaskKind::start);
  REQUIRE(started.has_error());
  CHECK(started.error().text().find("because of pg_resetwal") != std::string::npos);
  CHECK(node.start_as_primary().has_error());
  CHECK(node.observe().checkpoint_end == Lsn{});
}

TEST_CASE("a crashed primary with many open subtransactions becomes a replica without a primary") {
  Bench bench;
  Node node(bench, "n1");
  const auto dynamic = with_prepared_transactions();
  node.controller->configure(dynamic);
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLE t (i int)"));
  open_many_subtransactions(node);
  REQUIRE(node.controller->kill_now().has_value());
  const std::filesystem::path programs = bench.directory / "bin";
  boost::asio::steady_timer later(bench.io);
  SUBCASE("its WAL is read") {}
  SUBCASE("its WAL can't be read in time") {
    std::filesystem::create_directory(programs);
    for (const auto& program : std::filesystem::directory_iterator(programs_directory()))
      if (program.path().filename() != "pg_waldump")
        std::filesystem::create_symlink(program.path(), programs / program.path().filename());
    {
      std::ofstream slow(programs / "pg_waldump");
      slow << "#!/bin/sh\nwhile sleep 0.1; do echo; done\n";
    }
    ::chmod((programs / "pg_waldump").c_str(), 0700);
    node.options.bin_dir = programs;
    node.agent();
    node.controller->configure(dynamic);
    later.expires_after(2s);
    later.async_wait([&bench](auto) { bench.clock.ahead += 5min; });
  }
  REQUIRE_OK(node.perform(ha::TaskKind::start));
  CHECK(node.observe_until([](const NodeView& view) { return view.running(); }));
  CHECK(node.last.role == NodeView::Role::replica);
}

TEST_CASE("a replica that needs a primary before it accepts connections can be promoted") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  bool hangs = false;
  SUBCASE("without an archive") {}
  SUBCASE("with a slow archive") {
    b.options.recovery_conf.set("restore_command", "sleep 0.4; false");
    b.agent();
  }
  SUBCASE("with an archive that hangs") {
    hangs = true;
    b.options.recovery_conf.set("restore_command",
                                "case %f in *.history) exit 1;; esac; "
                                "[ -e hang ] && rm -f hang && sleep 1000; false");
    b.agent();
  }
  const auto dynamic = with_prepared_transactions();
  a.controller->configure(dynamic);
  b.controller->configure(dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  open_many_subtransactions(a);
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (0)"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.stop());
  REQUIRE(a.controller->kill_now().has_value());
  ha::Task start;
  start.kind = ha::TaskKind::start;
  start.timeout = 1s;
  CHECK(b.perform(start).error().is(errc::timed_out));
  b.agent();
  b.controller->configure(dynamic);
  if (hangs) {
    REQUIRE(b.observe_until([](const NodeView& view) { return view.has_started(); }));
    const auto mark = b.options.data_dir + "/hang";
    std::ofstream(mark).close();
    REQUIRE(b.observe_until([&](const NodeView&) { return !std::filesystem::exists(mark); }));
    b.agent();  // the new agent has not seen the earlier calls
    b.controller->configure(dynamic);
  }
  REQUIRE(b.observe_until([](const NodeView& view) { return view.has_started(); }));
  CHECK(b.last.process == NodeView::Process::starting);
  const auto received = b.last.received;
  CHECK(received >= end);
  CHECK(b.last.timeline == TimelineId{1});
  CHECK(b.last.upstream.empty());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
  // The new timeline begins where the log ended according to the files.
  REQUIRE(b.last.history.size() == 1);
  CHECK(b.last.history.back().switch_lsn == received);
  CHECK(b.value("SELECT count(*) FROM t") == "1");
}

TEST_CASE_FIXTURE(StoppedReplica, "a replica reports its stream before it accepts connections") {
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (0)"));
  begin_start();
  CHECK(b.observe_until(
      [](const NodeView& view) { return view.waits_for_primary && view.streaming; }));
}

TEST_CASE_FIXTURE(TwoReplicas,
                  "a busy replica reports its new timeline before it accepts connections") {
  REQUIRE(catches_up(c));
  REQUIRE_OK(c.stop());
  REQUIRE(catches_up(b));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  ha::Task start;
  start.kind = ha::TaskKind::start;
  start.upstream = b.as_upstream();
  start.timeout = 3s;
  REQUIRE(c.perform(start).has_error());
  REQUIRE(c.observe_until(
      [](const NodeView& view) { return view.streaming && view.timeline == TimelineId{2}; }));
  // Neither a stopped process nor a busy one counts as sleeping.
  std::istringstream children(
      slurp(fmt::format("/proc/{0}/task/{0}/children", c.last.postmaster_pid)));
  int startup = 0;
  for (int pid = 0; children >> pid;)
    if (slurp(fmt::format("/proc/{}/cmdline", pid)).find(": startup") != std::string::npos)
      startup = pid;
  REQUIRE(startup > 0);
  ::kill(startup, SIGSTOP);
  CHECK(c.observe_until([](const NodeView& view) { return !view.waits_for_primary; }));
  ::kill(startup, SIGCONT);
  CHECK(c.last.timeline == TimelineId{2});
}

TEST_CASE_FIXTURE(
    StoppedReplica,
    "a replica that accepts no connections is copied again if its next WAL was removed") {
  REQUIRE(a.observe_until([](const NodeView& view) { return view.wal_senders.empty(); }));
  REQUIRE_OK(a.sql("COMMIT PREPARED 'open'"));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  begin_start();
  REQUIRE(b.observe_until([](const NodeView& view) { return view.has_started(); }));
  SUBCASE("it still runs") {}
  SUBCASE("the agent has stopped it") {
    REQUIRE_OK(b.stop());
  }
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.logged.find("the upstream has removed the WAL") != std::string::npos);
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE_FIXTURE(StoppedReplica, "a rejoin during the leader's promotion ends after the replay") {
  REQUIRE_OK(a.stop());
  REQUIRE_OK(a.perform(ha::TaskKind::start));  // as a standby
  ha::Task task;
  task.kind = ha::TaskKind::rejoin;
  task.upstream = a.as_upstream();
  task.synchronous = true;
  std::optional<Result<void>> joined;
  boost::asio::co_spawn(
      bench.io,
      b.controller->perform(task),
      [&](const std::exception_ptr&, const Result<void>& done) { joined = done; });
  REQUIRE(b.observe_until([&](const NodeView&) { return joined.has_value(); }));
  REQUIRE_OK(*joined);
}

TEST_CASE_FIXTURE(StoppedReplica, "a rejoin without an upstream ends when the leader answers") {
  REQUIRE_OK(a.stop());
  ha::Task task;
  task.kind = ha::TaskKind::rejoin;
  task.upstream = a.as_upstream();
  task.synchronous = true;
  task.follow = false;
  task.timeout = 1h;
  bool ended = false;
  boost::asio::co_spawn(bench.io,
                        b.controller->perform(task),
                        [&](const std::exception_ptr&, const Result<void>&) { ended = true; });
  REQUIRE(b.observe_until([](const NodeView& view) { return view.waits_for_primary; }));
  CHECK_FALSE(ended);
  REQUIRE_OK(a.perform(ha::TaskKind::start));
  REQUIRE(b.observe_until([&](const NodeView&) { return ended; }));
}

TEST_CASE_FIXTURE(TwoReplicas,
                  "a crashed replica with surplus WAL rejoins although it accepts no connections") {
  REQUIRE(catches_up(b));
  REQUIRE(catches_up(c));
  REQUIRE_OK(c.sql("CHECKPOINT"));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (0)"));
  REQUIRE(catches_up(c));
  REQUIRE(c.controller->kill_now().has_value());
  REQUIRE(a.controller->kill_now().has_value());
  ha::Task start;
  start.kind = ha::TaskKind::start;
  start.timeout = 1s;
  CHECK(b.perform(start).has_error());
  REQUIRE(b.observe_until([](const NodeView& view) { return view.has_started(); }));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
  REQUIRE_OK(b.sql("ROLLBACK PREPARED 'open'"));
  REQUIRE_OK(b.sql("CHECKPOINT"));
  // The supervisor observes the server during a task. Only an observation sees the end of the replay.
  const auto rejoin = [&] {
    std::optional<Result<void>> joined;
    ha::Task task;
    task.kind = ha::TaskKind::rejoin;
    task.upstream = b.as_upstream();
    boost::asio::co_spawn(
        bench.io,
        c.controller->perform(task),
        [&](const std::exception_ptr&, const Result<void>& done) { joined = done; });
    REQUIRE(c.observe_until([&](const NodeView&) { return joined.has_value(); }));
    REQUIRE_OK(*joined);
  };
  // The first rejoin only replays the surplus WAL. The rule started-alone then stops the server.
  rejoin();
  REQUIRE(c.observe_until([](const NodeView& view) { return view.has_started(); }));
  REQUIRE_OK(c.stop());
  rejoin();
  REQUIRE(c.observe_until(Node::streams));
  CHECK(c.value("SELECT count(*) FROM t") == "0");
}
