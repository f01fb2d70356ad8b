// Tests standbys whose restore_command returns incomplete or abandoned WAL segments.
#include <csignal>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

struct PartialArchive {  // a primary and its standby
  explicit PartialArchive(const std::string& before_last_program = "") {
    std::filesystem::create_directory(archive);
    b.options.parameters.set("restore_command",
                             "cd " + archive + " && cp %f " + b.options.data_dir + "/%p && " +
                                 before_last_program + "touch '%f.read'");
    b.agent();
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE(b.observe_until(Node::streams));
    insert();
    REQUIRE(has_rows("1"));
  }

  void insert() { REQUIRE_OK(a.sql("INSERT INTO t VALUES (1)")); }
  bool has_rows(const std::string& count) {
    return b.observe_until(
        [&](const NodeView&) { return b.value("SELECT count(*) FROM t") == count; });
  }
  // Copies the segment that the primary writes now into the archive, and returns the path of the copy.
  std::string archive_segment() {
    const auto name = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
    std::filesystem::copy(a.options.data_dir + "/pg_wal/" + name, archive);
    return archive + "/" + name;
  }

  Bench bench;
  std::string archive = bench.directory / "archive";
  Node a{bench, "n1"};
  Node b{bench, "n2"};
};

}  // namespace

TEST_CASE("an incomplete segment in the archive does not replace a longer one") {
  std::string shell_words;
  bool has_upstream = true;
  SUBCASE("with an upstream") {}
  SUBCASE("without an upstream") {
    has_upstream = false;
  }
  SUBCASE("the command uses exec") {
    shell_words = "exec ";
  }
  SUBCASE("the command sets a variable for exec") {
    shell_words = "LANG=C exec\t";
  }
  SUBCASE("a part of the variable's value is quoted") {
    shell_words = "A=/'b c' exec ";
  }
  SUBCASE("the command sets many variables") {
    for (int i = 0; i < 40; ++i) shell_words += "A='b' ";
  }
  SUBCASE("the command sets an EXIT trap") {
    shell_words = "trap true EXIT && ";
  }
  PartialArchive cluster(shell_words);
  auto& b = cluster.b;
  const auto segment = cluster.archive_segment();
  // A recycled segment ends with old WAL.
  std::fstream(segment).seekp(-100, std::ios::end) << "old WAL";
  REQUIRE_OK(b.sql("SELECT pg_wal_replay_pause()"));
  cluster.insert();
  cluster.insert();
  const auto end = cluster.a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.received >= end; }));
  REQUIRE_OK(cluster.a.stop(ha::StopMode::immediate));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(has_upstream ? b.perform(ha::TaskKind::start, cluster.a)
                          : b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(std::filesystem::exists(segment + ".read"));
  CHECK(b.value("SELECT count(*) FROM t") == "3");
}

TEST_CASE("an incomplete segment in the archive replaces a shorter one") {
  PartialArchive cluster;
  REQUIRE_OK(cluster.b.stop());
  cluster.insert();
  cluster.archive_segment();
  REQUIRE_OK(cluster.a.stop(ha::StopMode::immediate));
  REQUIRE_OK(cluster.b.perform(ha::TaskKind::start));
  CHECK(cluster.has_rows("2"));
}

TEST_CASE("a standby warns of a restore_command that the agent does not check") {
  PartialArchive cluster;
  auto& b = cluster.b;
  const auto warned = [&](const NodeView&) {
    return b.logged.find("restore_command is set outside") != std::string::npos;
  };
  CHECK_FALSE(warned(b.observe()));
  REQUIRE_OK(b.stop());
  std::ofstream(b.options.data_dir + "/postgresql.base.conf", std::ios::app)
      << "restore_command = 'false'\n";
  b.options.parameters.erase("restore_command");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::start, cluster.a));
  CHECK(b.observe_until(warned));
}

TEST_CASE(
    "a standby does not restore an old primary's WAL from after the start of a new timeline") {
  PartialArchive cluster;
  auto& b = cluster.b;
  Node successor(cluster.bench, "n3");
  REQUIRE_OK(successor.perform(ha::TaskKind::clone, cluster.a));
  cluster.insert();
  const auto end = cluster.a.observe().flushed;
  for (auto* node : {&b, &successor})
    REQUIRE(node->observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(successor.perform(ha::TaskKind::promote));
  REQUIRE_OK(cluster.a.sql("INSERT INTO t SELECT generate_series(1, 100)"));
  cluster.archive_segment();
  SUBCASE("the archive has the new history") {
    std::filesystem::copy(successor.options.data_dir + "/pg_wal/00000002.history", cluster.archive);
  }
  SUBCASE("the archive lacks the new history") {}
  REQUIRE_OK(successor.sql("INSERT INTO t VALUES (1)"));
  REQUIRE_OK(b.perform(ha::TaskKind::start, successor));
  CHECK(cluster.has_rows("3"));
}

TEST_CASE("a standby notices a split record that it has restored from the archive") {
  PartialArchive cluster;
  auto& a = cluster.a;
  const auto name = a.value("SELECT pg_walfile_name(pg_current_wal_lsn())");
  const pid_t sender = std::stoi(a.value("SELECT pid FROM pg_stat_replication"));
  REQUIRE(::kill(sender, SIGSTOP) == 0);
  std::string rows = "1";
  SUBCASE("the archive also brings a commit") {
    cluster.insert();
    rows = "2";
  }
  SUBCASE("the replay stays at the received position") {}
  REQUIRE_OK(a.sql("SELECT pg_logical_emit_message(true, 'x', repeat('x', 17000000))"));
  std::filesystem::copy(a.options.data_dir + "/pg_wal/" + name, cluster.archive);
  // kill_now() would let this walsender send the record. A running postmaster would start another one.
  REQUIRE(::kill(a.observe().postmaster_pid, SIGSTOP) == 0);
  REQUIRE(::kill(sender, SIGKILL) == 0);
  REQUIRE_OK(a.controller->kill_now());
  REQUIRE(cluster.has_rows(rows));
  CHECK(cluster.b.observe_until([](const NodeView& view) { return view.may_have_split_record; }));
}
