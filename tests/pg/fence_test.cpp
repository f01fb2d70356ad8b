// Tests the fence on real servers: a fenced standby confirms no commit of a primary that lives on.
#include <fmt/format.h>
#include <signal.h>

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/co_spawn.hpp>

#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// The commits of the primary `a` wait for its standby `b`.
struct SynchronousPair {
  SynchronousPair() {
    b.use_synchronous_mode();
    set_on_standby("max_standby_streaming_delay", "-1");
    REQUIRE_OK(a.sql("ALTER SYSTEM SET synchronous_standby_names = '\"n-2\"'"));
    REQUIRE_OK(a.sql("SELECT pg_reload_conf()"));
    REQUIRE(shows(a, "SELECT sync_state FROM pg_stat_replication", "sync"));
    // Commits begin to wait when the checkpointer has read the setting.
    REQUIRE_OK(a.sql("CHECKPOINT"));
    commit("INSERT INTO t VALUES (0)");
    pair.catch_up();
  }

  static bool shows(Node& node, const std::string& query, const std::string& wanted) {
    return node.observe_until([&](const NodeView&) { return node.value(query) == wanted; });
  }
  bool startup_process_waits_for(const std::string& event) {
    return shows(
        b, "SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'", event);
  }
  int receiver() {
    const int pid = std::atoi(b.value("SELECT pid FROM pg_stat_wal_receiver").c_str());
    REQUIRE(pid > 1);
    return pid;
  }
  int postmaster() const { return guard::postmaster_pid(b.options.data_dir.c_str()); }
  std::string note() const { return b.options.data_dir + "/spilo.fence"; }
  void set_on_standby(const std::string& name, const std::string& value) {
    b.options.parameters.set(name, value);
    b.controller->reconfigure(b.options);
    REQUIRE_OK(b.perform(ha::TaskKind::reload));
  }
  // Shortens the time after which a fence restarts the server.
  void lose_patience() {
    b.options.answer_limit = 3s;
    b.controller->reconfigure(b.options);
  }

  void commit(const std::string& statement) {
    const auto rows = a.sql(fmt::format(
        "BEGIN; {}; SELECT set_config('test.lsn', pg_current_wal_insert_lsn()::text, false); "
        "COMMIT; SELECT current_setting('test.lsn')",
        statement));
    REQUIRE_OK(rows);
    confirmed = parse_lsn(rows->text(0, 0)).value();
  }
  Result<void> try_fence(Duration timeout = {}) {
    ha::Task task;
    task.kind = ha::TaskKind::follow;
    task.fences = term;
    task.timeout = timeout;
    return b.perform(task);
  }
  // Returns true if the server was restarted.
  bool fence() {
    ++term;
    const auto before = postmaster();
    REQUIRE_OK(try_fence());
    REQUIRE(b.value("SELECT count(*) FROM pg_stat_wal_receiver") == "0");
    const auto view = b.observe();
    CHECK(view.can_fence);
    CHECK(view.fenced_in == term);
    CHECK(view.upstream.empty());
    CHECK(view.end_of_wal_files() > confirmed);
    return postmaster() != before;
  }

  // Begins a commit on the primary, unless one waits already. Then checks that it waits, although the
  // standby has replayed all its WAL, and has looked for more.
  void check_commit_waits() {
    REQUIRE(shows(a, "SELECT count(*) FROM pg_stat_replication", "0"));
    if (!client) {
      client = *a.session();
      boost::asio::co_spawn(bench.io,
                            client->query("INSERT INTO t VALUES (1)", bench.clock.now() + 10min),
                            [this](const std::exception_ptr&, const Result<pg::Rows>& rows) {
                              acknowledged = rows.has_value();
                            });
    }
    REQUIRE(shows(a, waiting_commits, "1"));
    REQUIRE(startup_process_waits_for("RecoveryRetrieveRetryInterval"));
    CHECK(b.value("SHOW primary_conninfo").empty());
    CHECK(a.value("SELECT count(*) FROM pg_stat_replication") == "0");
    CHECK(a.value(waiting_commits) == "1");
    CHECK_FALSE(acknowledged);
  }
  // The waiting commit succeeds.
  void follow_again() {
    REQUIRE_OK(b.perform(ha::TaskKind::follow, a));
    CHECK(b.observe().fenced_in == 0);
    REQUIRE(b.observe_until([&](const NodeView& view) { return view.streaming && acknowledged; }));
    client.reset();
    acknowledged = false;
  }

  static constexpr const char* waiting_commits =
      "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT%'";
  Bench bench;
  Pair pair{bench};
  Node& a = pair.a;
  Node& b = pair.b;
  std::uint64_t term = 6;
  Lsn confirmed{};  // the last acknowledged commit record begins here
  std::unique_ptr<pg::Connection> client;
  bool acknowledged = false;
};

}  // namespace

TEST_CASE_FIXTURE(SynchronousPair, "a fence lasts until a task names an upstream or promotes") {
  CHECK(b.observe().fenced_in == 0);
  REQUIRE_FALSE(fence());
  check_commit_waits();
  REQUIRE_FALSE(fence());

  REQUIRE_OK(b.perform(ha::TaskKind::reload));
  REQUIRE_OK(b.perform(ha::TaskKind::restart));
  check_commit_waits();

  b.agent();
  CHECK(b.observe().fenced_in == term);
  REQUIRE_OK(b.perform(ha::TaskKind::reload));
  check_commit_waits();
  REQUIRE_FALSE(fence());

  REQUIRE_OK(b.stop(ha::StopMode::immediate));
  b.agent();
  CHECK(b.observe().fenced_in == term);
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  check_commit_waits();
  follow_again();

  // An agent has written the note, and has ended before it changed the configuration.
  REQUIRE_FALSE(fence());
  const auto text = slurp(note());
  check_commit_waits();
  follow_again();
  std::ofstream(note()) << text;
  b.agent();
  REQUIRE_FALSE(b.observe().upstream.empty());
  REQUIRE_OK(b.perform(ha::TaskKind::restart));
  check_commit_waits();
  follow_again();

  REQUIRE_FALSE(fence());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe().fenced_in == 0);
}

TEST_CASE_FIXTURE(SynchronousPair, "a fence needs no restart if the replay is held up") {
  {
    INFO("paused");
    REQUIRE_OK(b.sql("SELECT pg_wal_replay_pause()"));
    commit("INSERT INTO t VALUES (2)");
    REQUIRE(startup_process_waits_for("RecoveryPause"));
    commit("INSERT INTO t SELECT generate_series(1, 50000)");
    REQUIRE_FALSE(fence());
    CHECK(b.observe().replay_paused);
    CHECK(shows(b, "SHOW application_name", ""));
    REQUIRE_OK(b.sql("SELECT pg_wal_replay_resume()"));
    check_commit_waits();
    follow_again();
  }
  {
    INFO("a query has a lock");
    const auto reader = *b.session();
    REQUIRE_OK(
        run(bench.io, reader->query("BEGIN; LOCK t IN ACCESS SHARE MODE", TimePoint::max())));
    commit("TRUNCATE t");
    REQUIRE(startup_process_waits_for("relation"));
    REQUIRE_FALSE(fence());
    check_commit_waits();
    follow_again();
  }
  {
    INFO("restore_command hangs");
    const auto hangs = bench.directory / "hangs";
    set_on_standby("restore_command", fmt::format("test -e {0} && rm {0} && sleep 9999", hangs));
    REQUIRE_OK(b.perform(ha::TaskKind::restart));  // for PostgreSQL 13
    REQUIRE(b.observe_until(Node::streams));
    std::ofstream(hangs).close();
    REQUIRE(::kill(receiver(), SIGTERM) == 0);
    REQUIRE(b.observe_until([&](const NodeView&) { return !std::filesystem::exists(hangs); }));
    REQUIRE_FALSE(fence());
    check_commit_waits();
    follow_again();
  }
  {
    INFO("delayed");
    set_on_standby("recovery_min_apply_delay", "1h");
    commit("INSERT INTO t VALUES (3)");
    REQUIRE(startup_process_waits_for("RecoveryApplyDelay"));
    REQUIRE_FALSE(fence());
    set_on_standby("recovery_min_apply_delay", "0");
    check_commit_waits();
    follow_again();
  }
}

TEST_CASE_FIXTURE(SynchronousPair, "a fence does not wait for the archive") {
  const auto hangs = b.options.data_dir + "/hangs";
  b.options.recovery_conf.set(
      "restore_command",
      "case %f in *.history) ;; *) [ ! -e hangs ] || { sleep 600; rm hangs; };; esac; false");
  b.controller->reconfigure(b.options);
  // PostgreSQL 13 reads restore_command only at its start.
  REQUIRE_OK(b.perform(ha::TaskKind::restart, a));
  commit("INSERT INTO t VALUES (2)");
  REQUIRE(shows(b, "SELECT current_setting('restore_command') <> ''", "t"));
  pair.catch_up();
  std::ofstream(hangs) << "";

  REQUIRE_FALSE(fence());
  CHECK(std::filesystem::exists(hangs));
  CHECK(slurp(b.options.data_dir + "/postgresql.conf").find("fenced in") == std::string::npos);
  REQUIRE(shows(a, "SELECT count(*) FROM pg_stat_replication", "0"));

  std::filesystem::remove(hangs);
  REQUIRE_OK(b.perform(ha::TaskKind::follow, a));
  commit("INSERT INTO t VALUES (3)");
}

TEST_CASE_FIXTURE(SynchronousPair, "a fence ends a receiver that hangs or has another setting") {
  const auto conninfo = b.value("SHOW primary_conninfo");
  {
    INFO("postgresql.auto.conf");
    REQUIRE_OK(b.sql("ALTER SYSTEM SET primary_conninfo = " + pg::sql_literal(conninfo)));
    REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
    REQUIRE_FALSE(fence());
    check_commit_waits();
    follow_again();
  }
  {
    INFO("the primary does not answer a new connection");
    const auto primary = guard::postmaster_pid(a.options.data_dir.c_str());
    const auto first = receiver();
    REQUIRE(primary > 1);
    REQUIRE(::kill(primary, SIGSTOP) == 0);
    REQUIRE(::kill(first, SIGTERM) == 0);
    CHECK(shows(b,
                "SELECT wait_event ~* 'connect' FROM pg_stat_activity "
                "WHERE backend_type = 'walreceiver'",
                "t"));
    REQUIRE_FALSE(fence());
    REQUIRE(::kill(primary, SIGCONT) == 0);
    check_commit_waits();
    follow_again();
  }
  lose_patience();
  {
    INFO("the receiver is stopped");
    commit("INSERT INTO t VALUES (2)");
    REQUIRE(::kill(receiver(), SIGSTOP) == 0);
    REQUIRE(fence());
    check_commit_waits();
    follow_again();
  }
  {
    INFO("the command line");
    REQUIRE_OK(b.stop());
    const auto file = bench.directory / "conninfo";
    std::ofstream(file) << conninfo;
    const auto command =
        fmt::format("{}/postgres -D {} -c \"primary_conninfo=$(cat {})\" >>{} 2>&1 &",
                    programs_directory(),
                    b.options.data_dir,
                    file,
                    b.options.log_file);
    REQUIRE(std::system(command.c_str()) == 0);
    REQUIRE(b.observe_until([](const NodeView& view) { return view.running() && view.streaming; }));
    REQUIRE(fence());
    check_commit_waits();
    follow_again();
  }
}

TEST_CASE_FIXTURE(SynchronousPair, "a fenced standby fetches WAL, and confirms none of it") {
  Node c(bench, "n3");
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  pair.catch_up();  // the copy has no earlier WAL
  REQUIRE_OK(c.stop());
  REQUIRE_FALSE(fence());
  check_commit_waits();
  REQUIRE_OK(c.perform(ha::TaskKind::start, a));
  const auto fetch_from = [&](const Node& source, Lsn end, Duration patience) {
    ha::Task task{.kind = ha::TaskKind::follow, .upstream = source.as_upstream()};
    task.timeout = patience;
    task.fences = term;
    task.fetches_until = end;
    return task;
  };
  const auto write_more = [&] {
    REQUIRE_OK(a.sql("SET synchronous_commit = local; INSERT INTO t VALUES (2)"));
    const auto end = a.observe().flushed;
    REQUIRE(c.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
    return end;
  };
  const auto is_fenced_at = [&](Lsn least) {
    CHECK(b.value("SELECT count(*) FROM pg_stat_wal_receiver") == "0");
    const auto view = b.observe();
    return view.fenced_in == term && view.upstream.empty() && view.last_lsn() >= least;
  };
  const auto server = postmaster();
  const Lsn never{std::uint64_t{1} << 50};

  auto end = write_more();
  CHECK_FALSE(is_fenced_at(end));
  REQUIRE_OK(b.perform(fetch_from(c, end, 1min)));
  CHECK(is_fenced_at(end));
  {
    INFO("the WAL does not arrive");
    REQUIRE_OK(b.perform(fetch_from(c, never, 100ms)));
    CHECK(is_fenced_at(end));
    CHECK(b.logged.find("n3 may need a rewind") != std::string::npos);
  }
  {
    INFO("the source is a primary, and the agent dies during the fetch");
    end = write_more();
    boost::asio::cancellation_signal cancel;
    bool ended = false;
    boost::asio::co_spawn(
        bench.io,
        b.controller->perform(fetch_from(a, never, 10min)),
        boost::asio::bind_cancellation_slot(
            cancel.slot(), [&](const std::exception_ptr&, const Result<void>&) { ended = true; }));
    CHECK(shows(a,
                fmt::format("SELECT application_name || ' ' || sync_state FROM pg_stat_replication "
                            "WHERE application_name <> 'n3' AND flush_lsn >= '{}'",
                            to_text(end)),
                "agent/n-2 async"));
    const auto configuration = b.options.data_dir + "/postgresql.conf";
    const auto during_fetch = slurp(configuration);
    CHECK(b.observe().fenced_in == term);
    cancel.emit(boost::asio::cancellation_type::terminal);
    REQUIRE(b.observe_until([&](const NodeView&) { return ended; }));

    // A dead agent would have left this file.
    std::ofstream(configuration) << during_fetch;
    REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
    REQUIRE(b.observe_until(Node::streams));
    CHECK(a.value(waiting_commits) == "1");
    b.agent();
    CHECK(b.observe().fenced_in == term);
    CHECK(b.observe().streams_as == "agent/n-2");
    REQUIRE_OK(try_fence());
    CHECK(is_fenced_at(end));
    CHECK_FALSE(acknowledged);
  }
  CHECK(postmaster() == server);
  follow_again();
}

TEST_CASE_FIXTURE(SynchronousPair, "a standby that accepts no connections is fenced") {
  const auto open = *a.session();
  REQUIRE_OK(run(bench.io,
                 open->query("BEGIN; DO $$ BEGIN FOR i IN 1..100 LOOP BEGIN INSERT INTO t VALUES "
                             "(i); EXCEPTION WHEN others THEN NULL; END; END LOOP; END $$",
                             TimePoint::max())));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  commit("INSERT INTO t VALUES (2)");
  pair.catch_up();
  REQUIRE_OK(b.stop());
  ha::Task start{.kind = ha::TaskKind::start, .upstream = a.as_upstream()};
  start.timeout = 1s;
  REQUIRE(b.perform(start).has_error());
  REQUIRE(shows(a, "SELECT sync_state FROM pg_stat_replication", "sync"));
  commit("INSERT INTO t VALUES (3)");
  lose_patience();
  REQUIRE_OK(try_fence(2s));
  // Before version 15, pg_waldump does not tell the position of such a standby.
  const bool tells = a.observe().server_version >= 150000;
  REQUIRE(b.observe_until(
      [&](const NodeView& view) { return view.waits_for_primary && view.has_started() == tells; }));
  CHECK(b.last.fenced_in == term);
  CHECK(b.last.upstream.empty());
  if (tells) CHECK(b.last.last_lsn() > confirmed);
  CHECK(shows(a, "SELECT count(*) FROM pg_stat_replication", "0"));
  const auto before = postmaster();
  REQUIRE_OK(try_fence());
  CHECK(postmaster() == before);
}

TEST_CASE_FIXTURE(SynchronousPair, "a fence needs its note, and the note belongs to one copy") {
  const auto refuses = [&](std::string_view cause) {
    const auto done = try_fence();
    return done.has_error() && done.error().text().find(cause) != std::string::npos;
  };
  std::filesystem::create_directory(note() + ".tmp");
  CHECK(refuses("spilo.fence"));
  CHECK(b.observe().fenced_in == 0);
  commit("INSERT INTO t VALUES (2)");
  std::filesystem::remove(note() + ".tmp");

  const auto included = bench.directory / "upstream.conf";
  std::ofstream(included) << "primary_conninfo = 'host=127.0.0.1 port=" << a.options.port << "'\n";
  std::ofstream(b.options.data_dir + "/postgresql.auto.conf") << "include '" << included << "'\n";
  CHECK(refuses("sets primary_conninfo"));
  std::ofstream(included).close();
  REQUIRE_FALSE(fence());

  ha::Task task{.kind = ha::TaskKind::follow};
  task.fences = term;
  CHECK(a.perform(task).has_error());
  std::filesystem::copy_file(note(), a.options.data_dir + "/spilo.fence");
  CHECK(a.observe().fenced_in == 0);
  Node c(bench, "n3");
  std::filesystem::create_directory(c.options.data_dir);
  std::filesystem::copy_file(note(), c.options.data_dir + "/spilo.fence");
  CHECK(c.observe().data_dir == NodeView::DataDir::empty);
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  CHECK_FALSE(std::filesystem::exists(c.options.data_dir + "/spilo.fence"));
  CHECK(c.observe_until(Node::streams));
}
