// Tests standbys whose replay is held up: by a WAL archive that does not answer, for example because
// its file server is lost, or by queries.
#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

struct Cluster {  // a primary and its standby
  Cluster() {
    const auto program = bench.directory / "fetch";
    std::ofstream(program) << "#!/bin/sh\n[ -e " << hangs << " ] || exit 1\ntouch " << called
                           << "\nexec sleep 10000\n";
    std::filesystem::permissions(program, std::filesystem::perms::owner_all);
    b.options.parameters.set("restore_command", program + " %f %p")
        .set("max_standby_streaming_delay", -1);
    b.agent();
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE(b.observe_until(Node::streams));
    const auto end = a.observe().flushed;
    REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  }

  // From now on, the archive does not answer.
  void lose_archive() { std::ofstream{hangs}; }
  bool waits_for_archive() {
    return b.observe_until([&](const NodeView&) { return std::filesystem::exists(called); });
  }

  TimePoint soon() const { return bench.clock.now() + 50s; }
  // Returns a session on the standby whose transaction has begun with this query.
  std::unique_ptr<pg::Connection> reader(const std::string& query) {
    auto session = *b.session();
    for (const auto& statement : {std::string("BEGIN ISOLATION LEVEL REPEATABLE READ"), query})
      REQUIRE_OK(run(bench.io, session->query(statement, soon())));
    return session;
  }
  bool works(pg::Connection& session) {
    return run(bench.io, session.query("SELECT 1", soon())).has_value();
  }
  bool replay_waits_for(const std::string& event) {
    return b.observe_until([&](const NodeView&) {
      return b.value("SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'") ==
             event;
    });
  }

  // Stops the primary once the standby has received a second row.
  void lose_primary_after_insert() {
    REQUIRE_OK(a.sql("INSERT INTO t VALUES (2)"));
    const auto end = a.observe().flushed;
    REQUIRE(b.observe_until(
        [&](const NodeView& view) { return view.received >= end && view.replay_paused; }));
    REQUIRE_OK(a.stop(ha::StopMode::immediate));
    REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming; }));
  }

  Bench bench;
  std::string hangs = bench.directory / "hangs";
  std::string called = bench.directory / "called";
  Node a{bench, "n1"};
  Node b{bench, "n2"};
};

}  // namespace

TEST_CASE("a standby is promoted although the archive does not answer") {
  Cluster cluster;
  cluster.lose_archive();
  REQUIRE_OK(cluster.a.stop(ha::StopMode::immediate));
  REQUIRE(cluster.waits_for_archive());
  cluster.bench.clock.ahead += 31s;
  REQUIRE_OK(cluster.b.perform(ha::TaskKind::promote));
  REQUIRE_OK(cluster.b.sql("INSERT INTO t VALUES (2)"));
}

TEST_CASE("a standby streams again although the archive does not answer") {
  Cluster cluster;
  cluster.lose_archive();
  REQUIRE_OK(cluster.a.stop(ha::StopMode::immediate));
  REQUIRE(cluster.waits_for_archive());
  REQUIRE_OK(cluster.a.start_as_primary());
  cluster.bench.clock.ahead += 31s;
  CHECK(cluster.b.perform(ha::TaskKind::rejoin, cluster.a).has_error());
  CHECK(cluster.b.observe_until(Node::streams));
}

TEST_CASE("a standby starts although the archive does not answer") {
  Cluster cluster;
  REQUIRE_OK(cluster.b.stop());
  cluster.lose_archive();
  REQUIRE_OK(cluster.b.perform(ha::TaskKind::start, cluster.a));
  CHECK(cluster.b.observe_until(Node::streams));
}

TEST_CASE("a replica with the tag nostream calls restore_command again if one call hangs") {
  Cluster cluster;
  cluster.b.options.nostream = true;
  cluster.b.agent();
  REQUIRE_OK(cluster.b.perform(ha::TaskKind::follow));
  cluster.lose_archive();
  REQUIRE(cluster.waits_for_archive());
  std::filesystem::remove(cluster.called);
  cluster.bench.clock.ahead += 6min;
  CHECK(cluster.waits_for_archive());
}

TEST_CASE("a standby whose replay is frozen reports all WAL that it has confirmed") {
  Cluster cluster;
  auto& b = cluster.b;
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.replays; }));
  const auto startup =
      std::atoi(b.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'").c_str());
  REQUIRE(startup > 1);
  REQUIRE(::kill(startup, SIGSTOP) == 0);
  REQUIRE_OK(cluster.a.sql("INSERT INTO t SELECT generate_series(1, 20000)"));
  const auto end = cluster.a.observe().flushed;
  CHECK(b.observe_until([&](const NodeView& view) { return view.received >= end; }));
  cluster.bench.clock.ahead += 5s;
  CHECK(b.observe().received >= end);
  REQUIRE(::kill(startup, SIGCONT) == 0);
}

TEST_CASE("a promotion does not wait for queries that hold up the replay") {
  Cluster cluster;
  auto& a = cluster.a;
  std::unique_ptr<pg::Connection> blocking;
  SUBCASE("a lock") {
    blocking = cluster.reader("SELECT * FROM t");
    REQUIRE_OK(a.sql("DROP TABLE t"));
    REQUIRE(cluster.replay_waits_for("relation"));
  }
  SUBCASE("a snapshot") {
    blocking = cluster.reader("SELECT 1");
    REQUIRE_OK(a.sql("DELETE FROM t"));
    REQUIRE_OK(a.sql("VACUUM (TRUNCATE false) t"));
    REQUIRE(cluster.replay_waits_for("RecoveryConflictSnapshot"));
  }
  const auto other = cluster.reader("SELECT 1");
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeout = 50s;
  REQUIRE_OK(cluster.b.perform(promote));
  CHECK_FALSE(cluster.works(*blocking));
  CHECK(cluster.works(*other));
}

TEST_CASE(
    "before a switchover, a standby ends the queries of clients, but not those of its agent") {
  Cluster cluster;
  auto& a = cluster.a;
  bool is_agents = false;
  SUBCASE("a client") {}
  SUBCASE("the agent") {
    is_agents = true;
  }
  const auto blocking = cluster.reader(fmt::format(
      "SELECT set_config('application_name', '{}', false)", is_agents ? "libspilo" : "report"));
  REQUIRE_OK(a.sql("DELETE FROM t"));
  REQUIRE_OK(a.sql("VACUUM (TRUNCATE false) t"));
  REQUIRE(cluster.replay_waits_for("RecoveryConflictSnapshot"));
  REQUIRE(cluster.b.observe_until([](const NodeView& view) { return view.replays; }));

  ha::Task follow{.kind = ha::TaskKind::follow, .upstream = a.as_upstream()};
  follow.synchronous = follow.unchanged = true;
  REQUIRE_OK(cluster.b.perform(follow));
  CHECK(cluster.works(*blocking) == is_agents);
  CHECK(cluster.b.observe().streaming);
}

TEST_CASE("a promotion does not wait for a reader of a system catalogue that keeps the agent out") {
  Cluster cluster;
  auto& b = cluster.b;
  const auto blocking = cluster.reader("SELECT * FROM pg_authid");
  REQUIRE_OK(cluster.a.sql("VACUUM FULL pg_authid"));
  REQUIRE(wait_until([&] { return !b.observe(1s).running(); }, 60s));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeout = 50s;
  REQUIRE_OK(b.perform(promote));
  CHECK_FALSE(cluster.works(*blocking));
}

TEST_CASE("a query does not keep a standby from getting the other site's WAL for its promotion") {
  Cluster cluster;
  auto& a = cluster.a;
  auto& b = cluster.b;
  const auto blocking = cluster.reader("SELECT * FROM t");
  REQUIRE_OK(a.sql("TRUNCATE t"));
  REQUIRE(cluster.replay_waits_for("relation"));
  REQUIRE_OK(a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"));
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming; }));
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (2)"));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeout = 50s;
  promote.upstream = a.as_upstream();
  promote.upstream.remote = true;
  REQUIRE_OK(b.perform(promote));
  CHECK_FALSE(cluster.works(*blocking));
  CHECK(b.value("SELECT i FROM t") == "2");
}

TEST_CASE("in synchronous mode a query does not keep a standby from streaming again") {
  Cluster cluster;
  auto& a = cluster.a;
  auto& b = cluster.b;
  const auto blocking = cluster.reader("SELECT * FROM t");
  REQUIRE_OK(a.sql("DROP TABLE t"));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.replays; }));
  REQUIRE_OK(a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"));
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming; }));
  ha::Task rejoin;
  rejoin.kind = ha::TaskKind::rejoin;
  rejoin.upstream = a.as_upstream();
  rejoin.synchronous = true;
  REQUIRE_OK(b.perform(rejoin));
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE("a standby whose replay is freed fetches no more WAL from the old primary") {
  Cluster cluster;
  auto& a = cluster.a;
  auto& b = cluster.b;
  Node next(cluster.bench, "n3");
  REQUIRE_OK(next.perform(ha::TaskKind::clone, a));
  const auto blocking = cluster.reader("SELECT * FROM t");
  REQUIRE_OK(a.sql("DROP TABLE t"));
  REQUIRE(cluster.replay_waits_for("relation"));
  REQUIRE_OK(a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.replays && !view.streaming; }));

  REQUIRE_OK(a.sql("CREATE TABLE common ()"));
  REQUIRE(
      next.observe_until([&](const NodeView&) { return next.sql("TABLE common").has_value(); }));
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.sql("CREATE TABLE of_old_primary ()"));
  REQUIRE_OK(next.sql("CREATE TABLE of_new_primary ()"));

  ha::Task follow;
  follow.kind = ha::TaskKind::follow;
  follow.upstream = next.as_upstream();
  follow.synchronous = true;
  REQUIRE_OK(b.perform(follow));
  CHECK(
      b.observe_until([&](const NodeView&) { return b.sql("TABLE of_new_primary").has_value(); }));
  CHECK(b.sql("TABLE of_old_primary").has_error());
}

TEST_CASE("in synchronous mode a query does not keep a standby from following a new leader") {
  Cluster cluster;
  auto& a = cluster.a;
  auto& b = cluster.b;
  Node next(cluster.bench, "n3");
  REQUIRE_OK(next.perform(ha::TaskKind::clone, a));
  const auto blocking = cluster.reader("SELECT * FROM t");
  REQUIRE_OK(a.sql("DROP TABLE t"));
  REQUIRE(cluster.replay_waits_for("relation"));
  REQUIRE(next.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(next.perform(ha::TaskKind::promote));
  ha::Task rejoin;
  rejoin.kind = ha::TaskKind::rejoin;
  rejoin.upstream = next.as_upstream();
  CHECK(b.perform(rejoin).has_error());
  CHECK(cluster.works(*blocking));
  rejoin.synchronous = true;
  SUBCASE("after a comparison of the histories") {
    CHECK(b.observe_until([&](const NodeView&) { return b.perform(rejoin).has_value(); }, 60s));
  }
  SUBCASE("without a comparison") {
    // The agent, too, starts this task only on a new observation.
    REQUIRE(b.observe_until([](const NodeView& view) { return view.replays && !view.streaming; }));
    rejoin.kind = ha::TaskKind::follow;
    REQUIRE_OK(b.perform(rejoin));
  }
  CHECK(b.observe_until(Node::streams));
}

TEST_CASE(
    "a reader of a system catalogue does not keep a synchronous standby from streaming again") {
  Cluster cluster;
  auto& b = cluster.b;
  DynamicConfig config;
  config.document = json::Value::object();
  config.synchronous_mode = true;
  b.controller->configure(config);
  const auto blocking = cluster.reader("SELECT * FROM pg_authid");
  REQUIRE_OK(cluster.a.sql("VACUUM FULL pg_authid"));
  REQUIRE(wait_until([&] { return !b.observe(1s).running(); }, 60s));
  REQUIRE_OK(cluster.a.stop(ha::StopMode::immediate));
  REQUIRE_OK(cluster.a.start_as_primary());
  CHECK(wait_until([&] { return b.observe(1s).running(); }, 30s));
  CHECK(b.observe_until(Node::streams));
  CHECK_FALSE(cluster.works(*blocking));
}

TEST_CASE("an elected standby is not promoted at its recovery target") {
  Cluster cluster;
  auto& b = cluster.b;
  REQUIRE_OK(b.sql("ALTER SYSTEM SET recovery_target_name = 'early'"));
  REQUIRE_OK(b.stop());
  const auto start = fmt::format(
      "{}/pg_ctl start -w -D {} -l /dev/null >/dev/null", programs_directory(), b.options.data_dir);
  REQUIRE(std::system(start.c_str()) == 0);
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(cluster.a.sql("SELECT pg_create_restore_point('early')"));
  cluster.lose_primary_after_insert();
  ha::Task task{.kind = ha::TaskKind::promote};
  SUBCASE("elected") {
    task.removes_target = true;
  }
  SUBCASE("named by an operator") {}
  REQUIRE_OK(b.perform(task));
  CHECK(b.value("SELECT count(*) FROM t") == (task.removes_target ? "2" : "1"));
}

TEST_CASE("the first promotion of a standby with damaged WAL fails") {
  Cluster cluster;
  auto& b = cluster.b;
  REQUIRE_OK(b.sql("SELECT pg_wal_replay_pause()"));
  REQUIRE_OK(cluster.a.sql("CREATE TABLE fills_some_pages AS SELECT generate_series(1, 9000)"));
  // The header of a page can split only one of the two words.
  const auto file = cluster.a.value(
      "SELECT pg_walfile_name(pg_logical_emit_message(true, 'x', 'FLIPME FLIPME'))");
  cluster.lose_primary_after_insert();
  const auto received = b.observe().received;
  const auto path = b.options.data_dir + "/pg_wal/" + file;
  const auto place = slurp(path).find("FLIPME");
  REQUIRE(place != std::string::npos);
  std::fstream(path).seekp(static_cast<std::streamoff>(place)).put('!');
  SUBCASE("the replay is paused") {}
  SUBCASE("the replay has reached the damage") {
    if (to_int(received) % 8192 == 0) return;  // looks like an incomplete record: see find_damage()
    REQUIRE_OK(b.sql("SELECT pg_wal_replay_resume()"));
    REQUIRE(b.observe_until([](const NodeView& view) { return !view.replays; }));
  }
  CHECK(b.perform(ha::TaskKind::promote).has_error());
  const auto view = b.observe();
  CHECK(view.role == NodeView::Role::replica);
  CHECK(view.received < received);
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
}
