// Tests how members with WAL that the new primary lacks get back into the cluster.
#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// A primary `a` with a table, and two replicas. The tests promote `b`, which lacks the last WAL.
struct LostEnd {
  LostEnd() {
    a.options.parameters.set("autovacuum", "off");
    // Without written pages, the control file of `c` does not show how much WAL `c` has replayed.
    c.options.parameters.set("bgwriter_lru_maxpages", 0);
    for (auto* node : {&a, &b, &c}) {
      node->agent();
      node->controller->configure(*parse_dynamic_config(
          *json::parse(R"({"postgresql":{"parameters":{"max_prepared_transactions":1}}})")));
    }
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    for (auto* node : {&b, &c}) REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  }
  bool catches_up(Node& replica) {
    const auto end = a.observe().flushed;
    return replica.observe_until([end](const NodeView& view) { return view.replayed >= end; });
  }
  void fail_over() {
    REQUIRE_OK(a.controller->kill_now());
    REQUIRE_OK(b.perform(ha::TaskKind::start));
    REQUIRE_OK(b.perform(ha::TaskKind::promote));
  }
  bool rejoins() {
    return c.observe_until([this](const NodeView& view) {
      if (!view.streaming) std::ignore = c.perform(ha::TaskKind::rejoin, b);
      return view.streaming;
    });
  }
  Bench bench;
  Node a{bench, "n1"};
  Node b{bench, "n2"};
  Node c{bench, "n3"};
};

}  // namespace

TEST_CASE("the new primary lacks rows of the old one, and of a replica that crashed with it") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  const auto archive = bench.directory / "archive";
  const auto rescued = bench.directory / "rescued";
  std::filesystem::create_directory(archive);
  a.options.parameters.set("archive_mode", "on")
      .set("archive_command", "test -d " + rescued + " && cp %p " + rescued + "/%f");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  // The archive gets the new timeline's history some time before its first segment.
  b.options.parameters.set("archive_mode", "on")
      .set("archive_command", "case %f in *.history) cp %p " + archive + "/%f;; *) false;; esac");
  // Without written pages, the control file of `c` does not show how much WAL `c` has.
  c.options.parameters.set("bgwriter_lru_maxpages", 0)
      .set("restore_command", "cp " + archive + "/%f %p");
  for (auto* node : {&b, &c}) {
    node->agent();
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  const auto old_segment = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  const auto received = [&](Node& node) {
    const auto end = a.observe().flushed;
    return node.observe_until([end](const NodeView& view) { return view.replayed >= end; });
  };
  REQUIRE(received(b));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t SELECT generate_series(2, 1000)"));
  REQUIRE(received(c));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE(c.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (0)"));
  REQUIRE(b.observe_until(
      [&](const NodeView&) { return std::filesystem::exists(archive + "/00000002.history"); }));

  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.logged.find("replay first") != std::string::npos);
  REQUIRE(c.observe_until([](const NodeView& view) { return view.running() && !view.replays; }));
  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.observe_until(
      [&](const NodeView& view) {
        return view.streaming && c.value("SELECT count(*) FROM t") == "2";
      },
      std::chrono::seconds(20)));
  CHECK(c.logged.find("rejoin n2: rewind") != std::string::npos);
  CHECK(c.logged.find("copying everything") == std::string::npos);
  // Replication is asynchronous, so the WAL with the lost rows is kept, and no older segment.
  std::vector<std::string> kept;
  const auto parent = std::filesystem::path(c.options.data_dir).parent_path();
  for (const auto& entry : std::filesystem::directory_iterator(parent))
    if (entry.path().string().starts_with(c.options.data_dir + ".diverged-1-"))
      for (const auto& file : std::filesystem::directory_iterator(entry))
        if (!file.path().has_extension()) kept.push_back(file.path().filename());
  REQUIRE(kept.size() == 1);
  CHECK(kept.front() > old_segment);

  // An operator wants a new copy of the old primary's data. Before that, the archive gets the WAL that
  // it has refused until now.
  std::filesystem::create_directory(rescued);
  const auto reinit = reinit_from(b);
  REQUIRE_OK(a.perform(reinit));
  CHECK(std::filesystem::exists(rescued + "/" + old_segment));
}

TEST_CASE("a backup from before a failover joins the new primary") {
  std::string wal_method;
  SUBCASE("without WAL") {
    wal_method = "none";
  }
  SUBCASE("with its WAL") {
    wal_method = "stream";
  }
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  for (auto* node : {&a, &b}) {
    node->options.parameters.set("wal_keep_size", "1GB");
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  const auto backup = fmt::format(
      "PGPASSWORD='{}' {}/pg_basebackup -h 127.0.0.1 -p {} -U {} -c fast -X {} -N -D {} 2>&1",
      a.options.replication.password,
      programs_directory(),
      a.options.port,
      a.options.replication.username,
      wal_method,
      c.options.data_dir);
  REQUIRE(std::system((backup + " >/dev/null").c_str()) == 0);
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (2)"));
  REQUIRE_OK(c.perform(ha::TaskKind::rejoin, b));
  CHECK(c.observe_until([&](const NodeView&) { return c.value("SELECT count(*) FROM t") == "2"; }));
  CHECK(c.logged.find("rejoin n2: follow") != std::string::npos);
}

TEST_CASE("a former primary's WAL is compared with the archive if the upstream has removed it") {
  namespace fs = std::filesystem;
  bool restored = false;
  SUBCASE("it has its own data") {}
  SUBCASE("it has older data that end at the same position") {
    restored = true;
  }
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto archive = bench.directory / "archive";
  const auto snapshot = bench.directory / "snapshot";
  fs::create_directory(archive);
  a.options.parameters.set("archive_mode", "on").set("archive_command", "exit 0");
  a.options.recovery_conf.set("restore_command", "cp " + archive + "/%f %p");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(a.stop());
  fs::copy(a.options.data_dir, snapshot, fs::copy_options::recursive);
  REQUIRE_OK(a.start_as_primary());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE(
      b.observe_until([&](const NodeView&) { return b.value("SELECT count(*) FROM t") == "1"; }));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("SELECT pg_switch_wal()"));
  REQUIRE_OK(b.sql("CHECKPOINT"));
  const auto first = b.value("SELECT min(name) FROM pg_ls_waldir() WHERE name LIKE '000000020%'");
  const auto wal = b.options.data_dir + "/pg_wal/";
  fs::rename(wal + first, archive + "/" + first);
  fs::remove(wal + "00000001" + first.substr(8));
  fs::copy(wal + "00000002.history", archive);
  if (restored) {
    fs::remove_all(a.options.data_dir);
    fs::rename(snapshot, a.options.data_dir);
    a.agent();
    REQUIRE_OK(a.start_as_primary());
    REQUIRE_OK(a.stop());
  }
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find(restored ? "rejoin n2: full copy" : "rejoin n2: follow") !=
        std::string::npos);
  CHECK(a.observe_until([&](const NodeView&) { return a.value("SELECT count(*) FROM t") == "1"; }));
}

TEST_CASE("pg_rewind runs restore_command in the data directory") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  const auto relative = std::filesystem::relative(archive, a.options.data_dir).string();
  a.options.recovery_conf.set("restore_command", "cp " + relative + "/%f %p");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  // pg_rewind reads the WAL back to the last common checkpoint.
  REQUIRE_OK(a.sql("CHECKPOINT"));
  const auto segment = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([end](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  REQUIRE_OK(a.stop());
  std::filesystem::rename(a.options.data_dir + "/pg_wal/" + segment, archive + "/" + segment);
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.observe_until(Node::streams));
}

TEST_CASE("a former primary that has run as a standby archives the rest of its WAL") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto archive = bench.directory / "archive";
  a.options.parameters.set("archive_mode", "on").set("archive_command", "cp %p " + archive + "/%f");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  const auto segment = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  const auto last = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([end](const NodeView& view) { return view.replayed >= end; }));
  bool diverged = false;
  SUBCASE("it can follow") {}
  SUBCASE("it must be rewound") {
    diverged = true;
    REQUIRE_OK(b.stop());
    REQUIRE_OK(a.sql("INSERT INTO t VALUES (2)"));
    REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
    REQUIRE_OK(a.sql("CHECKPOINT"));
  }
  REQUIRE(a.controller->kill_now().has_value());
  const auto label = segment + ".00000028.backup";  // like a history file, it is no segment
  std::ofstream(a.options.data_dir + "/pg_wal/" + label) << "a backup";
  std::ofstream(a.options.data_dir + "/pg_wal/archive_status/" + label + ".ready").close();
  REQUIRE_OK(a.perform(ha::TaskKind::start));
  REQUIRE(a.observe_until([](const NodeView& view) { return view.running() && !view.replays; }));
  if (diverged) REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  std::filesystem::create_directory(archive);
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.observe_until(
      [&](const NodeView&) { return std::filesystem::exists(archive + "/" + label); }));
  CHECK(std::filesystem::exists(archive + "/" + segment));
  CHECK_FALSE(std::filesystem::exists(archive + "/" + last));
}

TEST_CASE(
    "a standby with more WAL than a leader that is being promoted confirms none of its commits") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  const auto replays_all = [&](Node& node) {
    const auto end = a.observe().flushed;
    return node.observe_until([end](const NodeView& view) { return view.replayed >= end; });
  };
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (0)"));
  REQUIRE(replays_all(b));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t SELECT generate_series(1, 10000)"));
  REQUIRE(replays_all(c));
  REQUIRE_OK(c.stop());
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));

  ha::Task rejoin;
  rejoin.kind = ha::TaskKind::rejoin;
  rejoin.upstream = b.as_upstream();
  rejoin.synchronous = true;
  REQUIRE_OK(c.perform(rejoin));
  REQUIRE(c.observe_until([](const NodeView& view) { return view.running() && !view.replays; }));
  CHECK(c.last.upstream.empty());

  // Even a standby that does connect has no position after the new leader's next commit.
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.others_may_be_ahead = true;
  REQUIRE_OK(b.perform(promote));
  CHECK(b.observe().flushed > c.last.replayed);
  REQUIRE_OK(c.perform(rejoin));
  CHECK(c.observe_until([&](const NodeView& view) {
    return view.streaming && c.value("SELECT count(*) FROM t") == "1";
  }));
}

TEST_CASE("a new cluster from a snapshot does not continue the timeline of the snapshot") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
  REQUIRE_OK(a.stop(ha::StopMode::immediate));
  const auto made = bench.clock.wall_now();
  REQUIRE(wait_until([&] { return bench.clock.wall_now() > made + std::chrono::seconds(1); },
                     std::chrono::seconds(60)));
  const auto timeline_after = [&](Node& node, const std::string& command) {
    node.options.bootstrap_method.name = "restore";
    node.options.bootstrap_method.command = command + " " + node.options.data_dir;
    node.options.bootstrap_method.no_params = true;
    node.agent();
    REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
    return to_int(node.observe().timeline);
  };
  Node b(bench, "n2");
  CHECK(timeline_after(b, "cp -aT " + a.options.data_dir) == 2);
  CHECK(b.value("SELECT i FROM t") == "1");
  Node c(bench, "n3");
  CHECK(timeline_after(c, programs_directory() + "/initdb -N -A trust -U super") == 1);
  REQUIRE_OK(b.stop());
  const auto reset = programs_directory() + "/pg_resetwal " + b.options.data_dir + " >/dev/null";
  REQUIRE(std::system(reset.c_str()) == 0);
  Node d(bench, "n4");
  CHECK(timeline_after(d, "cp -aT " + b.options.data_dir) == 3);
  const std::vector<LogPosition> whole_timeline{{TimelineId{2}, Lsn{}}};
  CHECK((d.observe().remembered.losses == whole_timeline));
}

TEST_CASE_FIXTURE(LostEnd, "a stop during the replay after a crash loses no prepared transaction") {
  REQUIRE_OK(a.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'open'"));
  const auto client = a.session();  // a later login could write WAL
  REQUIRE_OK(client);
  REQUIRE_OK(a.sql("CHECKPOINT"));
  REQUIRE(catches_up(c));
  REQUIRE_OK(c.sql("CHECKPOINT"));  // now only a file in pg_twophase has the transaction
  REQUIRE(catches_up(b));
  REQUIRE_OK(b.stop());
  const auto deadline = bench.clock.now() + std::chrono::seconds(50);
  REQUIRE_OK(run(bench.io, (*client)->query("COMMIT PREPARED 'open'", deadline)));
  REQUIRE(catches_up(c));
  REQUIRE_OK(c.controller->kill_now());
  fail_over();
  // The delay holds the replay before the lost commit.
  c.options.recovery_conf = json::Value::object().set("recovery_min_apply_delay", "1h");
  c.agent();
  REQUIRE_OK(c.perform(ha::TaskKind::start));
  REQUIRE_OK(c.stop());
  c.options.recovery_conf = json::Value::object();
  c.agent();
  REQUIRE(rejoins());
  // A standby lists no prepared transaction in pg_prepared_xacts.
  CHECK(c.value("SELECT 1 FROM pg_ls_dir('pg_twophase')") == "1");
  CHECK_FALSE(std::filesystem::exists(c.options.data_dir + "/pg_wal/spilo.crashed"));
}

TEST_CASE_FIXTURE(LostEnd, "a standby without an upstream restores no left segment") {
  REQUIRE(catches_up(c));
  REQUIRE_OK(c.stop());
  REQUIRE(catches_up(b));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)"));
  const auto segment = a.value("SELECT pg_walfile_name(pg_switch_wal())");
  // The archive has the old primary's segment and the new history, but not the new primary's segment.
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  std::filesystem::copy(a.options.data_dir + "/pg_wal/" + segment, archive);
  fail_over();
  std::filesystem::copy(b.options.data_dir + "/pg_wal/00000002.history", archive);
  c.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  c.agent();
  c.use_synchronous_mode();
  REQUIRE_OK(c.perform(ha::TaskKind::start));
  REQUIRE(c.observe_until([](const NodeView& view) { return view.running() && !view.replays; }));
  REQUIRE(std::filesystem::exists(c.options.data_dir + "/pg_wal/00000002.history"));
  CHECK(c.value("SELECT count(*) FROM t") == "0");
  CHECK(rejoins());
}
