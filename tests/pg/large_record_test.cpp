// Tests standbys that have received only a part of a large WAL record.
#include <csignal>
#include <filesystem>
#include <fstream>
#include <regex>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

struct LargeRecord {
  LargeRecord() {
    a.options.parameters.set("autovacuum", "off");
    a.agent();
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE(b.observe_until(Node::streams));
  }
  // Writes a record that ends in the page `bytes` after the beginning of the present segment. That page
  // stays on the primary. Each page has 8168 bytes of the record.
  void begin_record(int bytes = 32 << 20) {
    // The background writer adds a record every 15 s, and PostgreSQL would then flush that page.
    const pid_t writer = std::stoi(
        a.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'"));
    REQUIRE(::kill(writer, SIGSTOP) == 0);
    client = a.session();
    REQUIRE_OK(client);
    const std::string emit =
        "BEGIN; SELECT pg_logical_emit_message(true, 'x', repeat('x', 2000 + ((" +
        std::to_string(bytes) +
        " - (pg_current_wal_insert_lsn() - '0/0') % 16777216) * 8168 / 8192)::int)) - 8192";
    const auto near_end = run(bench.io, (*client)->query(emit, bench.clock.now() + 50s));
    REQUIRE_OK(near_end);
    const auto has_most =
        "SELECT pg_last_wal_receive_lsn() > '" + std::string(near_end->text(0, 0)) + "'";
    REQUIRE(b.observe_until([&](const NodeView&) { return b.value(has_most) == "t"; }));
  }
  // Waits until the agent no longer counts the incomplete record as received.
  void await_stall() {
    const auto stalls = [this](const NodeView& view) {
      bench.clock.ahead += 1s;
      return view.running() && view.received <= view.replayed;
    };
    REQUIRE(b.observe_until(stalls, 1h));
  }
  Bench bench;
  Node a{bench, "n1"};
  Node b{bench, "n2"};
  Result<std::unique_ptr<pg::Connection>> client;
};

// Adds the standby that the test promotes.
struct WithSuccessor : LargeRecord {
  WithSuccessor() {
    REQUIRE_OK(next.perform(ha::TaskKind::clone, a));
    REQUIRE(next.observe_until(Node::streams));
  }
  Node next{bench, "n3"};
};

// Both standbys have the same WAL, and `b` is a synchronous standby with an archive.
struct WithArchive : WithSuccessor {
  WithArchive() {
    b.options.parameters.set("restore_command", "false");
    b.agent();
    b.use_synchronous_mode();
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
    REQUIRE(catches_up(next));
    REQUIRE(catches_up(b));
  }
  bool catches_up(Node& standby) {
    const auto end = a.observe().flushed;
    return standby.observe_until([end](const NodeView& view) { return view.replayed >= end; });
  }
};

}  // namespace

TEST_CASE_FIXTURE(LargeRecord,
                  "a standby that waits for the rest of a record counts as streaming") {
  begin_record();
  await_stall();
  CHECK(b.last.streaming);
}

TEST_CASE_FIXTURE(LargeRecord,
                  "a standby that loses its connection within a record keeps running") {
  const auto server = b.last.postmaster_pid;
  begin_record();
  REQUIRE_OK(b.sql("ALTER SYSTEM SET primary_slot_name = 'missing'"));
  REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
  REQUIRE(b.observe_until([this](const NodeView&) {
    return slurp(b.options.log_file).find("could not start WAL streaming") != std::string::npos;
  }));
  await_stall();
  for (const auto later : {1s, 61s}) {
    bench.clock.ahead += later;
    std::ignore = b.perform(ha::TaskKind::rejoin, a);
  }
  CHECK(b.observe().postmaster_pid == server);
}

TEST_CASE_FIXTURE(LargeRecord, "a crashed primary continues its WAL after a split record") {
  SUBCASE("across segments") {
    begin_record();
  }
  SUBCASE("within one segment") {
    begin_record(8 << 20);
  }
  const auto received = b.value("SELECT pg_last_wal_receive_lsn()");
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE(a.observe_until([](const NodeView& view) { return view.down(); }));
  REQUIRE_OK(a.perform(ha::TaskKind::start));
  CHECK(a.value("SELECT pg_last_wal_replay_lsn() > '" + received + "'") == "t");
}

TEST_CASE_FIXTURE(WithSuccessor, "a standby needs no new copy after a failover within a record") {
  const auto home = b.last.home;
  begin_record();
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  REQUIRE_OK(next.sql("CREATE TABLE t (i int)"));
  const auto follows = [&](const NodeView&) {
    bench.clock.ahead += 1s;  // the replay counts as stalled after a second
    std::ignore = b.perform(ha::TaskKind::rejoin, next);
    return b.value("SELECT count(*) FROM t") == "0";
  };
  CHECK(b.observe_until(follows, 20min));
  CHECK(b.observe().home == home);
}

TEST_CASE_FIXTURE(WithSuccessor,
                  "a standby removes a split record before it follows a new primary") {
  const auto server = b.last.postmaster_pid;
  begin_record();
  CHECK(b.observe().may_have_split_record);
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  REQUIRE(b.observe_until(
      [&](const NodeView&) { return b.perform(ha::TaskKind::rejoin, next).has_value(); }));
  CHECK(b.observe().postmaster_pid != server);
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE_FIXTURE(WithSuccessor,
                  "a synchronous standby with an archive checks its WAL files before it follows") {
  b.options.parameters.set("restore_command", "false");
  b.agent();
  b.use_synchronous_mode();
  REQUIRE(b.observe_until(Node::streams));
  begin_record();
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  const auto followed = b.perform(ha::TaskKind::follow, next);
  REQUIRE(followed.has_error());
  CHECK(followed.error().text().find("WAL that its upstream lacks") != std::string::npos);
  CHECK(slurp(b.options.data_dir + "/pg_wal/spilo.upstream.history").starts_with("1\t"));
}

TEST_CASE_FIXTURE(WithSuccessor,
                  "a standby keeps the history of an upstream that does not answer") {
  REQUIRE_OK(b.stop());
  b.options.parameters.set("restore_command", "false");
  b.agent();
  REQUIRE_OK(a.stop());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, next));
  const auto history = b.options.data_dir + "/pg_wal/spilo.upstream.history";
  REQUIRE(slurp(history).starts_with("1\t"));
  REQUIRE_OK(next.stop());
  CHECK(b.perform(ha::TaskKind::rejoin, next).has_error());
  CHECK(slurp(history).starts_with("1\t"));
}

TEST_CASE_FIXTURE(WithSuccessor,
                  "a standby has the history of an upstream that stops after the comparison") {
  REQUIRE_OK(b.stop());
  // The agent asks the archive between the comparison and the start.
  const auto stop_upstream = "kill -INT $(head -n 1 " + next.options.data_dir + "/postmaster.pid)";
  b.options.parameters.set("restore_command", stop_upstream + " && sleep 1; false");
  b.agent();
  REQUIRE_OK(a.stop());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, next));
  CHECK(slurp(b.options.data_dir + "/pg_wal/spilo.upstream.history").starts_with("1\t"));
}

TEST_CASE_FIXTURE(LargeRecord, "a standby restores no segment that its next upstream has left") {
  REQUIRE_OK(b.stop());
  b.options.parameters.set("restore_command", "[ %p = wanted ]");
  b.agent();
  b.use_synchronous_mode();
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.running(); }));
  auto call = "cd " + b.options.data_dir + "; " + b.value("SHOW restore_command");
  call = std::regex_replace(call, std::regex("%f"), "000000010000000000000009");
  call = std::regex_replace(call, std::regex("%p"), "wanted");
  call = std::regex_replace(call, std::regex("%%"), "%");
  CHECK(std::system(call.c_str()) == 0);
  std::ofstream(b.options.data_dir + "/pg_wal/spilo.upstream.history") << "1\t0/9FF0000\n";
  CHECK(std::system(call.c_str()) != 0);
}

TEST_CASE_FIXTURE(WithArchive, "a standby does not follow while it flushes a left segment") {
  // The startup process stands still between restore_command and the renaming of the file.
  const pid_t startup =
      std::stoi(b.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"));
  REQUIRE(::kill(startup, SIGSTOP) == 0);
  const auto segment = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  const auto restored = b.options.data_dir + "/pg_wal/RECOVERYXLOG";
  std::filesystem::copy_file(a.options.data_dir + "/pg_wal/" + segment, restored);
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  const auto followed = b.perform(ha::TaskKind::follow, next);
  REQUIRE(followed.has_error());
  CHECK(followed.error().is(errc::unavailable));
  // A failed call of `gunzip <FILE >%p` leaves an empty file, which must not hold the standby back.
  std::filesystem::resize_file(restored, 0);
  REQUIRE_OK(b.perform(ha::TaskKind::follow, next));
}

TEST_CASE_FIXTURE(WithArchive, "a standby does not follow after it has replayed a left segment") {
  REQUIRE_OK(next.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  REQUIRE(catches_up(b));
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(next.perform(ha::TaskKind::start));
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  const auto followed = b.perform(ha::TaskKind::follow, next);
  REQUIRE(followed.has_error());
  CHECK(followed.error().text().find("WAL that its upstream lacks") != std::string::npos);
}
