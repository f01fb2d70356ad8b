// Tests how a server that can't simply follow its upstream is rewound or copied anew.
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <optional>

#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using Role = NodeView::Role;

TEST_CASE("a diverged primary comes back by pg_rewind, and by a copy when that is not allowed") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  bool refuses = false;
  SUBCASE("pg_rewind") {}
  SUBCASE("pg_rewind although PostgreSQL refuses a changed parameter") {
    refuses = true;
  }
  SUBCASE("full copy") {
    a.options.use_pg_rewind = false;
    a.agent();
    REQUIRE(a.observe().running());
  }
  // The archive accepts no files before `a` crashes. So `a` still has WAL to archive after the
  // crash.
  const auto archive = bench.directory.path() + "/archive";
  std::filesystem::create_directory(archive);
  a.options.parameters.set("archive_mode", "on").set("archive_command", "false");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  Node c(bench, "n3");
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  pair.catch_up();
  // While the replica `b` is stopped, the primary `a` writes more rows and crashes. Only the
  // replica `c` has these rows.
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t SELECT generate_series(1, 1000)"));
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  const auto written = a.observe().flushed;
  REQUIRE(c.observe_until([&](const NodeView& v) { return v.replayed >= written; }));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  CHECK_FALSE(b.observe().streaming);
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (7)"));
  REQUIRE(c.observe_until([](const NodeView& v) { return !v.streaming; }));

  a.options.parameters.set("archive_command", "cp %p " + archive + "/%f");
  if (refuses) a.options.parameters.set("shared_preload_libraries", "missing");
  a.agent();
  const auto begin = steady();
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  std::printf("rejoin of a diverged primary took %.1f ms\n", ms_since(begin));
  const bool copied = !a.options.use_pg_rewind;
  CHECK((a.logged.find("rejoin n-2: full copy") != std::string::npos) == copied);
  CHECK((a.logged.find("rejoin n-2: rewind") != std::string::npos) == !copied);
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming; }));
  CHECK(a.observe_until([&](const NodeView&) { return a.value("SELECT count(*) FROM t") == "1"; }));
  // The old directory is removed when the new copy streams.
  CHECK(a.observe_until([&](const NodeView&) { return !has_old_directory(a); }));
  // Before the rewind or the copy, `a` has archived its remaining WAL. No other node would archive
  // it.
  CHECK_FALSE(std::filesystem::is_empty(archive));

  // Replica `c` is running, and has more WAL than its new primary. The agent compares the histories
  // of the two before `c` connects. Otherwise `c` would confirm commits of the new primary that it
  // does not have.
  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.logged.find("rejoin n-2: rewind") != std::string::npos);
  CHECK(c.observe_until([&](const NodeView&) { return c.value("SELECT count(*) FROM t") == "1"; }));
}

TEST_CASE("a replica starts even if its upstream does not answer, a former primary does not") {
  Bench bench;
  Pair pair(bench);
  REQUIRE_OK(pair.b.stop());
  REQUIRE_OK(pair.a.stop());
  CHECK(pair.a.perform(ha::TaskKind::rejoin, pair.b).has_error());
  REQUIRE_OK(pair.b.perform(ha::TaskKind::rejoin, pair.a));
  CHECK(pair.b.observe().role == Role::replica);
  CHECK(pair.b.value("SELECT count(*) FROM t") == "0");
  REQUIRE_OK(pair.a.start_as_primary());
  CHECK(pair.b.observe_until([](const NodeView& v) { return v.streaming; }));
}

TEST_CASE("a crashed primary that lost nothing follows without a rewind") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  pair.crash_without_a_loss();
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find("rejoin n-2: follow") != std::string::npos);
  // First `a` streams timeline 1 for a moment, until `b` reports the end of this timeline.
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming && to_int(v.timeline) == 2; }));
}

TEST_CASE(
    "an interrupted copy does not prevent the next one, and files of an interrupted pg_rewind are "
    "not started") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  REQUIRE_OK(b.stop());
  const auto before = b.observe();
  // Slow the copy down, so that the test can cancel it halfway.
  b.options.basebackup = {{"max-rate", "1M"}};
  b.agent();
  const auto reinit = reinit_from(a);
  boost::asio::cancellation_signal signal;
  std::optional<Result<void>> outcome;
  boost::asio::co_spawn(bench.io,
                        b.controller->perform(reinit),
                        boost::asio::bind_cancellation_slot(
                            signal.slot(), [&](std::exception_ptr failure, Result<void> result) {
                              if (failure) std::rethrow_exception(failure);
                              outcome = std::move(result);
                            }));
  CHECK(run_until(
      bench.io,
      [&] {
        return b.controller->progress().find("copying") == 0 &&
               std::filesystem::exists(b.options.data_dir + ".new/PG_VERSION");
      },
      120s));
  signal.emit(boost::asio::cancellation_type::terminal);
  REQUIRE(run_until(bench.io, [&] { return outcome.has_value(); }, 60s));
  CHECK(outcome->has_error());
  CHECK(outcome->error().is(errc::cancelled));
  // The data directory has not changed.
  CHECK(b.observe().checkpoint_lsn == before.checkpoint_lsn);
  CHECK_FALSE(has_old_directory(b));

  std::ofstream(b.options.data_dir + ".rewinding") << "x";
  CHECK(b.perform(ha::TaskKind::start).has_error());
  b.options.basebackup.clear();
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.logged.find("rejoin n1: full copy") != std::string::npos);
  CHECK_FALSE(std::filesystem::exists(b.options.data_dir + ".rewinding"));
  CHECK_FALSE(std::filesystem::exists(b.options.data_dir + ".new"));
  CHECK(b.observe_until([&](const NodeView& v) { return v.streaming && !has_old_directory(b); }));
}

TEST_CASE("a crashed replica that has more than the new primary is rewound, not copied") {
  Bench bench;
  Pair pair(bench);
  auto& b = pair.b;
  Node c(bench, "n3");
  REQUIRE_OK(c.perform(ha::TaskKind::clone, pair.a));
  pair.catch_up();
  REQUIRE_OK(b.stop());
  REQUIRE_OK(pair.a.sql("INSERT INTO t SELECT generate_series(1, 1000)"));
  const auto written = pair.a.observe().flushed;
  // Make a restartpoint on `c`. Then its control file shows how much WAL it has replayed, even
  // after a crash.
  REQUIRE(c.observe_until([&](const NodeView& v) { return v.replayed >= written; }));
  REQUIRE_OK(pair.a.sql("CHECKPOINT"));
  const auto checkpoint = pair.a.observe().flushed;
  REQUIRE(c.observe_until([&](const NodeView& v) { return v.replayed >= checkpoint; }));
  REQUIRE_OK(c.sql("CHECKPOINT"));
  REQUIRE(pair.a.controller->kill_now().has_value());
  REQUIRE(c.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (7)"));

  // Give `c` the history file of timeline 2, as if PostgreSQL had fetched it from an archive.
  const std::string history = "/pg_wal/00000002.history";
  std::filesystem::copy(b.options.data_dir + history, c.options.data_dir + history);

  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.logged.find("rejoin n-2: recover first") != std::string::npos);
  CHECK(c.logged.find("rejoin n-2: rewind") != std::string::npos);
  CHECK(c.logged.find("copying everything") == std::string::npos);
  CHECK(c.observe_until(
      [&](const NodeView& v) { return v.streaming && c.value("SELECT count(*) FROM t") == "1"; }));
}

TEST_CASE("a long transaction has the upstream's outcome on a replica that had diverged") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  Node c(bench, "n3");
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  const auto session = *a.session();
  const auto in_session = [&](const std::string& statement) {
    return run(bench.io, session->query(statement, bench.clock.now() + 50s));
  };
  // This query also marks the rows with the outcome of their transaction.
  const auto has_rows = [&](const std::string& count) {
    return c.observe_until([&](const NodeView& view) {
      return view.streaming && c.value("SELECT count(*) FROM t") == count;
    });
  };
  REQUIRE_OK(in_session("BEGIN"));
  REQUIRE_OK(in_session("INSERT INTO t SELECT generate_series(1, 10)"));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  pair.catch_up();
  SUBCASE("the commit is lost") {
    REQUIRE_OK(b.stop());
    REQUIRE_OK(in_session("COMMIT"));
    REQUIRE(has_rows("10"));
    REQUIRE(a.controller->kill_now().has_value());
    REQUIRE_OK(b.perform(ha::TaskKind::start));
    REQUIRE_OK(b.perform(ha::TaskKind::promote));
    REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
    CHECK(has_rows("0"));
  }
  SUBCASE("the promotion that has ended the transaction is given up") {
    REQUIRE_OK(c.perform(ha::TaskKind::follow, b));
    REQUIRE(c.observe_until([&](const NodeView&) {
      return b.value("SELECT count(*) FROM pg_stat_replication") == "1";
    }));
    REQUIRE_OK(b.perform(ha::TaskKind::promote));
    REQUIRE_OK(b.sql("CHECKPOINT"));
    const auto end = b.observe().flushed;
    REQUIRE(c.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
    REQUIRE(has_rows("0"));
    REQUIRE_OK(in_session("COMMIT"));
    REQUIRE_OK(c.perform(ha::TaskKind::rejoin, a));
    CHECK(has_rows("10"));
  }
  SUBCASE("the replica's own promotion is given up") {
    const auto end = a.observe().flushed;
    REQUIRE(c.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
    REQUIRE_OK(c.sql("SELECT pg_promote()"));
    REQUIRE(c.value("SELECT count(*) FROM t") == "0");
    REQUIRE_OK(c.stop());
    REQUIRE_OK(in_session("COMMIT"));
    REQUIRE_OK(c.perform(ha::TaskKind::rejoin, a));
    CHECK(has_rows("10"));
  }
  CHECK(c.logged.find("a long transaction may have another outcome") != std::string::npos);
}

TEST_CASE("an index finds the rows that a lost commit has deleted right after a promotion") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  REQUIRE_OK(a.sql("CREATE TABLE keyed (i int PRIMARY KEY)"));
  REQUIRE_OK(a.sql("INSERT INTO keyed SELECT generate_series(1, 10000)"));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  pair.catch_up();
  const std::string by_index = "SELECT count(*) FROM keyed WHERE i = 10000";
  REQUIRE_OK(b.sql("SELECT pg_promote()"));
  REQUIRE_OK(b.sql("DELETE FROM keyed WHERE i = 10000"));
  REQUIRE(b.value(by_index) == "0");  // marks the index entry as dead
  REQUIRE_OK(b.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  pair.catch_up();
  REQUIRE_OK(b.sql("SELECT pg_promote()"));  // a standby ignores the mark
  CHECK(b.value(by_index) == "1");
}

TEST_CASE("a former primary is rewound although its promotion has renamed a WAL file") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  Node c(bench, "n3");
  c.options.parameters.set("archive_mode", "on").set("archive_command", "true");
  c.agent();
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  pair.catch_up();
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE(
      c.observe_until([&](const NodeView&) { return c.value("SELECT count(*) FROM t") == "1"; }));
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE_OK(c.perform(ha::TaskKind::promote));
  REQUIRE_OK(c.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeline_min = TimelineId{3};
  REQUIRE_OK(b.perform(promote));
  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.logged.find("rejoin n-2: rewind") != std::string::npos);
  CHECK(c.logged.find("copying everything") == std::string::npos);
}

TEST_CASE("a promoted server is rewound if a long transaction has ended in a renamed WAL file") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  dynamic.document = *json::parse(R"({"postgresql": {"parameters": {"wal_level": "logical"}}})");
  a.controller->configure(dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  Node b(bench, "n2");
  b.options.parameters.set("archive_mode", "on").set("archive_command", "true");
  b.agent();
  b.controller->configure(dynamic);
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  const auto session = *a.session();
  for (const char* statement :
       {"BEGIN", "CREATE TABLE t ()", "CHECKPOINT", "SELECT pg_switch_wal()", "COMMIT"})
    REQUIRE_OK(run(bench.io, session->query(statement, bench.clock.now() + 50s)));
  // A new logical slot writes a list of the open transactions.
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.sql("SELECT pg_promote()"));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.logged.find("rejoin n1: rewind") != std::string::npos);
  CHECK(b.logged.find("copying everything") == std::string::npos);
}

TEST_CASE("a standby with synchronous standbys on its command line can be promoted") {
  Bench bench;
  Pair pair(bench);
  auto& b = pair.b;
  REQUIRE_OK(b.stop());
  const auto start = fmt::format(
      "{}/pg_ctl start -w -D {} -l /dev/null -o --synchronous_standby_names= >/dev/null",
      programs_directory(),
      b.options.data_dir);
  REQUIRE(std::system(start.c_str()) == 0);
  b.use_synchronous_mode();
  REQUIRE(b.observe_until([](const NodeView& view) {
    return view.pending_restart_reason.find("config_file") != nullptr;
  }));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.sync_names = parse_sync_names("n3");
  REQUIRE_OK(b.perform(promote));
  CHECK(b.value("SHOW synchronous_standby_names") == "n3");
}

TEST_CASE("a former primary is copied if it made a lost commit without wal_log_hints") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  REQUIRE_OK(a.stop());
  // pg_checksums fails if the checksums are already off.
  const auto start = fmt::format(
      "{0}/pg_checksums --disable -D {1} >/dev/null 2>&1; "
      "{0}/pg_ctl start -w -D {1} -l /dev/null -o --wal_log_hints=off >/dev/null",
      programs_directory(),
      a.options.data_dir);
  REQUIRE(std::system(start.c_str()) == 0);
  REQUIRE(a.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
  const auto session = *a.session();
  const auto in_session = [&](const std::string& statement) {
    return run(bench.io, session->query(statement, bench.clock.now() + 50s));
  };
  REQUIRE_OK(in_session("BEGIN"));
  REQUIRE_OK(in_session("INSERT INTO t SELECT generate_series(1, 10)"));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  pair.catch_up();
  REQUIRE_OK(b.stop());
  REQUIRE_OK(in_session("COMMIT"));
  REQUIRE(a.value("SELECT count(*) FROM t") == "10");
  REQUIRE_OK(a.perform(ha::TaskKind::restart));  // this switches wal_log_hints on
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("CHECKPOINT"));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find("while wal_log_hints was off") != std::string::npos);
  CHECK(a.observe_until([&](const NodeView&) { return a.value("SELECT count(*) FROM t") == "0"; }));
}

TEST_CASE(
    "a replica whose next WAL was removed is copied again, wherever its server writes its log") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  b.options.parameters.set("logging_collector", true);
  b.agent();
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  // The agent knows that WAL is missing only after the replica has asked for it. So repeat the
  // rejoin until it succeeds.
  CHECK(b.observe_until(
      [&](const NodeView&) { return b.perform(ha::TaskKind::rejoin, a).has_value(); }));
  CHECK(b.logged.find("the upstream has removed the WAL") != std::string::npos);
  CHECK(b.observe_until([](const NodeView& v) { return v.streaming; }));
}

TEST_CASE("a backup whose next WAL was removed is not restored again and again") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  REQUIRE_OK(b.stop());
  const std::string backup = bench.directory / "backup";
  REQUIRE(std::system(fmt::format("cp -a {} {}", b.options.data_dir, backup).c_str()) == 0);
  const std::string program = bench.directory / "restore.sh";
  std::ofstream(program) << "#!/bin/sh\nfor a; do case $a in --datadir=*) cp -a " << backup
                         << " \"${a#*=}\" && touch " << backup << ".used;; esac; done\n";
  std::filesystem::permissions(program, std::filesystem::perms::owner_all);
  b.options.replica_methods.resize(2);
  b.options.replica_methods[0].name = "restore";
  b.options.replica_methods[0].command = program;
  b.options.replica_methods[1].name = "basebackup";
  b.agent();
  REQUIRE(a.observe_until([](const NodeView& v) { return v.wal_senders.empty(); }));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(b.observe_until([&](const NodeView&) {
    return b.perform(ha::TaskKind::rejoin, a).has_value() &&
           b.value("SELECT count(*) FROM t") == "1";
  }));
  CHECK(std::filesystem::exists(backup + ".used"));
}

TEST_CASE("a replica is copied again if the archive does not have its next WAL, either") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  b.options.recovery_conf.set("restore_command", "false");
  b.agent();
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  const auto begun = bench.clock.now();
  CHECK(b.observe_until(
      [&](const NodeView&) {
        bench.clock.ahead += 30s;
        return b.perform(ha::TaskKind::rejoin, a).has_value();
      },
      1h));
  CHECK(bench.clock.now() >= begun + 10min);
  CHECK(b.logged.find("the upstream has removed the WAL") != std::string::npos);
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a replica is copied again if it needs removed WAL to finish its start") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  SUBCASE("the upstream admits the account for pg_rewind") {}
  SUBCASE("the upstream refuses the account for pg_rewind") {
    REQUIRE_OK(a.sql("ALTER ROLE rewinder NOLOGIN"));
  }
  REQUIRE_OK(b.stop());
  REQUIRE(a.observe_until([](const NodeView& v) { return v.wal_senders.empty(); }));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  std::filesystem::remove_all(b.options.data_dir + "/pg_wal");
  std::filesystem::create_directory(b.options.data_dir + "/pg_wal");
  ha::Task start;
  start.kind = ha::TaskKind::start;
  start.upstream = a.as_upstream();
  start.timeout = 3s;
  REQUIRE(b.perform(start).has_error());
  CHECK(b.observe_until([&](const NodeView& view) {
    return view.waits_for_primary && b.perform(ha::TaskKind::rejoin, a).has_value();
  }));
  CHECK(b.logged.find("the upstream has removed the WAL") != std::string::npos);
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a replica is copied again if it has only a part of the WAL that it needs to start") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  const auto wal = b.options.data_dir + "/pg_wal/";
  const char* next = "SELECT pg_switch_wal() FROM pg_logical_emit_message(false, '', '')";
  bool stopped = false;
  SUBCASE("the oldest segment is missing") {
    for (int i = 0; i < 3; ++i) REQUIRE_OK(a.sql(next));
    REQUIRE_OK(a.sql("CREATE TABLE last_one AS SELECT 1 AS i"));
    REQUIRE(b.observe_until([&](const NodeView&) {
      return b.value("SELECT count(*) FROM pg_class WHERE relname = 'last_one'") == "1";
    }));
    const auto removed = a.value("SELECT redo_wal_file FROM pg_control_checkpoint()");
    REQUIRE_OK(b.stop());
    REQUIRE(std::filesystem::remove(wal + removed));
  }
  SUBCASE("the end of a backup is missing") {
    SUBCASE("the replica still runs") {}
    SUBCASE("the agent has stopped the replica") {
      stopped = true;
    }
    REQUIRE_OK(b.stop());
    std::filesystem::remove_all(b.options.data_dir);
    // The end of this backup is never written.
    REQUIRE_OK(a.sql("CHECKPOINT"));
    const auto label = a.value(
        "SELECT format(E'START WAL LOCATION: %s (file %s)\\nCHECKPOINT LOCATION: %s\\n"
        "BACKUP METHOD: streamed\\nBACKUP FROM: primary\\n', redo_lsn, redo_wal_file, "
        "checkpoint_lsn) FROM pg_control_checkpoint()");
    const auto copy = fmt::format("cp -a {0} {1}; rm -rf {1}/postmaster.pid {1}/pg_replslot/*",
                                  a.options.data_dir,
                                  b.options.data_dir);
    REQUIRE(std::system(copy.c_str()) == 0);
    std::ofstream(b.options.data_dir + "/backup_label") << label;
  }
  REQUIRE(a.observe_until([](const NodeView& v) { return v.wal_senders.empty(); }));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  forget_wal(a);
  ha::Task start;
  start.kind = ha::TaskKind::start;
  start.upstream = a.as_upstream();
  start.timeout = 3s;
  REQUIRE(b.perform(start).has_error());
  CHECK(b.observe_until([&](const NodeView& view) {
    return view.waits_for_primary && !view.has_started() && (!stopped || b.stop().has_value()) &&
           b.perform(ha::TaskKind::rejoin, a).has_value();
  }));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a standby whose replay is paused is not copied anew") {
  Bench bench;
  Pair pair(bench);
  auto& b = pair.b;
  REQUIRE_OK(b.sql("SELECT pg_wal_replay_pause()"));
  REQUIRE(b.observe_until([&](const NodeView&) {
    return b.value("SELECT pg_get_wal_replay_pause_state()") == "paused";
  }));
  // While the replay is paused, PostgreSQL starts no new WAL receiver, so the replica does not
  // stream. This is not a reason to copy it.
  ::kill(std::atoi(b.value("SELECT pid FROM pg_stat_wal_receiver").c_str()), SIGTERM);
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming; }));
  for (int attempt = 0; attempt < 4; ++attempt) {
    CHECK(b.perform(ha::TaskKind::rejoin, pair.a).has_error());
    bench.clock.ahead += 30s;
  }
  CHECK(b.logged.find("full copy") == std::string::npos);
  REQUIRE_OK(b.sql("SELECT pg_wal_replay_resume()"));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("if pg_rewind leaves no WAL for the recovery, the replica is copied") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  forget_wal(b);
  // After pg_rewind, this script removes the WAL file with which the recovery begins. The real
  // pg_rewind leaves this file out if a checkpoint began in an older WAL file than the one in which
  // it ended.
  const auto program = bench.directory / "rewind.sh";
  std::ofstream(program)
      << "#!/bin/sh\n"
      << programs_directory() << "/pg_rewind \"$@\" || exit\n"
      << "first=$(sed -n 's/.*(file \\([0-9A-F]*\\)).*/\\1/p' \"$2/backup_label\")\n"
      << "[ -z \"$first\" ] || rm -f \"$2/pg_wal/$first\"\n";
  std::filesystem::permissions(program, std::filesystem::perms::owner_all);
  a.options.bin_name["pg_rewind"] = program;
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find("which recovery needs after pg_rewind") != std::string::npos);
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming; }));
}

TEST_CASE("a data directory of another cluster is never overwritten") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.sql("CREATE TABLE precious ()"));
  REQUIRE_OK(b.stop());
  const auto refused = b.perform(ha::TaskKind::rejoin, a);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("another cluster") != std::string::npos);
  REQUIRE_OK(b.start_as_primary());
  CHECK(b.value("SELECT count(*) FROM precious") == "0");
}

TEST_CASE("a killed replica leaves no shared memory behind when its directory is replaced") {
  Bench bench;
  Pair pair(bench);
  const auto maps = slurp(fmt::format("/proc/{}/maps", pair.b.observe().postmaster_pid));
  const auto at = maps.find("/dev/shm/PostgreSQL.");
  REQUIRE(at != std::string::npos);
  const auto segment = maps.substr(at, maps.find('\n', at) - at);
  REQUIRE(pair.b.controller->kill_now().has_value());
  CHECK(std::filesystem::exists(segment));
  REQUIRE_OK(pair.b.perform(ha::TaskKind::clone, pair.a));
  CHECK_FALSE(std::filesystem::exists(segment));
}
