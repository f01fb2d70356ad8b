// Tests the timeline number of a promotion, and promotions that come too late.
#include <algorithm>
#include <boost/asio/steady_timer.hpp>

#include "pg/datadir/control_file.hpp"
#include "pg/parts.hpp"
#include "pg/wal/history_file.hpp"
#include "pg/wal/timeline_marks.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

std::vector<std::string> history_files(const Node& node) {
  std::vector<std::string> out;
  for (const auto& entry : std::filesystem::directory_iterator(node.options.data_dir + "/pg_wal")) {
    const auto name = entry.path().filename().string();
    if (name.ends_with(".history")) out.push_back(name);
  }
  std::ranges::sort(out);
  return out;
}

constexpr const char* mark = "1\t0/1\ttaken: spilo\n";

ha::Task promote_to(std::uint32_t timeline_min) {
  ha::Task task;
  task.kind = ha::TaskKind::promote;
  task.timeline_min = TimelineId{timeline_min};
  return task;
}

// Promotes a copy of the cluster to timeline 2, as for a test. The copy runs `sql`, and its WAL gets
// into `archive`.
void archive_second_timeline(Node& copy, const std::string& sql, const std::string& archive) {
  REQUIRE_OK(copy.perform(promote_to(2)));
  REQUIRE_OK(copy.sql(sql));
  REQUIRE_OK(copy.stop());
  for (const auto& file : std::filesystem::directory_iterator(copy.options.data_dir + "/pg_wal"))
    if (file.path().filename().string().starts_with("00000002"))
      std::filesystem::copy(file.path(), archive);
}

}  // namespace

TEST_CASE(
    "a promotion skips timeline numbers that may have been used, and the other nodes follow") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until([](const NodeView& v) { return v.streaming; }));
  }
  REQUIRE_OK(a.stop());

  REQUIRE_OK(b.perform(promote_to(5)));
  auto view = b.observe();
  CHECK(view.accepts_writes());
  CHECK(to_int(view.timeline) == 5);
  REQUIRE(view.history.size() == 1);
  CHECK(to_int(view.history[0].timeline) == 1);
  CHECK(history_files(b).size() == 4);
  CHECK_FALSE(std::filesystem::exists(b.options.data_dir + ".promoting"));

  REQUIRE_OK(c.perform(ha::TaskKind::follow, b));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (1)"));
  CHECK(c.observe_until([](const NodeView& v) { return v.streaming && to_int(v.timeline) == 5; }));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming && to_int(v.timeline) == 5; }));
  // PostgreSQL itself would choose timeline 6 next, so the agent need not skip any numbers.
  REQUIRE_OK(b.stop());
  REQUIRE_OK(c.perform(promote_to(6)));
  CHECK(to_int(c.observe().timeline) == 6);
  REQUIRE_OK(a.perform(ha::TaskKind::follow, c));
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming && to_int(v.timeline) == 6; }));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, c));
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming && to_int(v.timeline) == 6; }));
}

TEST_CASE("a stopped replica goes on as it is only if its upstream is on the same timeline") {
  Bench bench;
  Node primary(bench, "primary");
  Node replica(bench, "replica");
  REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(replica.perform(ha::TaskKind::clone, primary));
  REQUIRE(replica.observe_until(Node::streams));
  ha::Task as_it_is;
  as_it_is.kind = ha::TaskKind::rejoin;
  as_it_is.upstream = primary.as_upstream();
  as_it_is.unchanged = true;
  REQUIRE_OK(replica.stop());
  replica.agent();
  CHECK(replica.controller->last_upstream() == primary.options.connect_address);
  REQUIRE_OK(replica.perform(as_it_is));
  CHECK(replica.observe_until(Node::streams));

  REQUIRE_OK(replica.stop());
  REQUIRE_OK(primary.stop());
  // errc::conflict would mean that this replica has data which the upstream lacks.
  const auto silent = replica.perform(as_it_is);
  REQUIRE(silent.has_error());
  CHECK(silent.error().is(errc::unavailable));
  CHECK_FALSE(replica.server_exists());
  REQUIRE_OK(primary.perform(ha::TaskKind::start));
  REQUIRE_OK(primary.perform(ha::TaskKind::promote));
  const auto promoted = replica.perform(as_it_is);
  REQUIRE(promoted.has_error());
  CHECK_FALSE(promoted.error().is(errc::conflict));
  CHECK_FALSE(replica.server_exists());
}

TEST_CASE("a node that restores from the archive finds the new timeline after skipped numbers") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  // As PostgreSQL's manual recommends, the archive_command never replaces a file in the archive.
  for (auto* node : {&a, &b, &c}) {
    node->options.parameters.set("archive_mode", "on")
        .set("archive_command",
             "test ! -f " + archive + "/%f && cp %p " + archive + "/%f.part && mv " + archive +
                 "/%f.part " + archive + "/%f")
        .set("restore_command", "cp " + archive + "/%f %p");
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until([](const NodeView& v) { return v.streaming; }));
  }
  REQUIRE_OK(c.stop());
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(promote_to(5)));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (1)"));
  // The history files must also reach the archive if the agent was restarted after the promotion.
  SUBCASE("the agent that promoted") {}
  SUBCASE("another agent") {
    b.agent();
  }
  SUBCASE("a mark counts as archived, because this server has fetched it as a standby") {
    std::ofstream(b.options.data_dir + "/pg_wal/archive_status/00000003.history.done").flush();
  }
  SUBCASE("the archive has something else under one of the names") {
    std::ofstream(archive + "/00000003.history") << "1\t0/1\tnobody saw it\n";
  }
  const auto archived = [&](int number) {
    return std::filesystem::exists(archive + "/0000000" + std::to_string(number) + ".history");
  };
  // Without the agent's signal, the archiver of this idle server would take one file a minute.
  CHECK(b.observe_until(
      [&](const NodeView&) {
        for (int number = 2; number < 5; ++number)
          if (archived(number) && number != 3) CHECK(archived(number + 1));
        return archived(2) && archived(3) && archived(4) && archived(5);
      },
      55s));
  // The agent does not let the archive_command replace that file.
  const auto offered = b.options.data_dir + "/pg_wal/archive_status/00000003.history.ready";
  CHECK_FALSE(std::filesystem::exists(offered));
  // Barman, a backup program, reads all history files and fails if one of them names no parent
  // timeline.
  for (int number = 2; number < 5; ++number) {
    const auto lines =
        pg::parse_history_lines(slurp(archive + "/0000000" + std::to_string(number) + ".history"));
    REQUIRE(lines.size() == 1);
    CHECK(to_int(lines[0].timeline) < static_cast<std::uint32_t>(number));
    CHECK(lines[0].switch_lsn > Lsn{});
    CHECK_FALSE(lines[0].reason.empty());
  }
  REQUIRE_OK(b.sql("SELECT pg_switch_wal()"));
  // The upstream of `c` is down, so `c` gets the new timeline from the archive.
  REQUIRE_OK(c.perform(ha::TaskKind::start, a));
  CHECK(c.observe_until([&](const NodeView& view) {
    return c.value("SELECT count(*) FROM t") == "1" && to_int(view.timeline) == 5;
  }));
  CHECK_FALSE(c.last.streaming);
}

TEST_CASE(
    "a placeholder history file among the skipped numbers does not keep a standby from starting") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(b.stop());
  // Simulate an interrupted fetch from the archive: the history file of timeline 4 has arrived,
  // that of timeline 3 has not.
  std::ofstream(b.options.data_dir + "/pg_wal/00000002.history") << mark;
  std::ofstream(b.options.data_dir + "/pg_wal/00000004.history") << "1\tF/F0000000\tfar away\n";
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // The standby has no WAL of these timelines. If it follows them later, it fetches the files again.
  CHECK(history_files(b).empty());
}

TEST_CASE("a foreign timeline in the archive does not keep a standby from starting") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node copy(bench, "n3");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &copy}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(b.stop());
  archive_second_timeline(copy, "CREATE TABLE test (i int)", archive);
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));

  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  ha::Task task;
  task.kind = ha::TaskKind::rejoin;
  task.upstream = a.as_upstream();
  SUBCASE("the store shows the cluster's newest timeline") {
    task.newest_timeline = TimelineId{1};
  }
  SUBCASE("only the upstream shows it") {}
  SUBCASE("this server is copied anew") {
    task.force = true;
    task.newest_timeline = TimelineId{1};
    REQUIRE_OK(a.sql("CHECKPOINT"));
  }
  SUBCASE("nothing shows it, and PostgreSQL refuses to start") {
    std::ofstream(archive + "/00000002.history") << "1\t0/1000000\ta promoted copy\n";
    REQUIRE_OK(a.stop());
    REQUIRE_OK(b.perform(ha::TaskKind::start, a));
    CHECK(b.observe().restore_command.empty());
    REQUIRE_OK(b.stop());
    REQUIRE_OK(a.start_as_primary());
  }
  REQUIRE_OK(b.perform(task));
  CHECK(b.observe_until(Node::streams));
  CHECK(to_int(b.last.timeline) == 1);
  CHECK(b.value("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1");
  CHECK(history_files(b).empty());
  CHECK(b.last.lacks_archive);
  // The next timeline of this cluster gets another number than the foreign one.
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(to_int(b.observe().timeline) == 3);
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.observe_until(Node::streams));
}

TEST_CASE("a history file in the archive does not replace the standby's own") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  REQUIRE_OK(b.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.perform(ha::TaskKind::clone, b));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(b.stop());
  const auto own = slurp(b.options.data_dir + "/pg_wal/00000002.history");
  REQUIRE_FALSE(own.empty());
  std::ofstream(archive + "/00000002.history") << "1\tF/F0000000\ta discarded timeline\n";
  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(b.observe_until(Node::streams));
  CHECK_FALSE(b.last.restore_command.empty());
  CHECK(slurp(b.options.data_dir + "/pg_wal/00000002.history") == own);
}

TEST_CASE("a standby does not follow a foreign timeline before a gap in the archive") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node copy(bench, "n3");
  Node next(bench, "n4");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &copy, &next}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(b.stop());
  archive_second_timeline(copy, "CREATE TABLE test (i int)", archive);
  REQUIRE_OK(a.stop());
  REQUIRE_OK(next.perform(promote_to(4)));
  // The mark of timeline 3 has not reached the archive yet.
  const std::filesystem::path history = next.options.data_dir + "/pg_wal/00000004.history";
  std::filesystem::copy(history, archive);

  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::start, next));
  CHECK(b.observe_until([](const NodeView& v) { return to_int(v.timeline) == 4; }));
  CHECK(b.value("SELECT count(*) FROM pg_class WHERE relname = 'test'") == "0");
}

TEST_CASE("a standby follows its upstream's history up to a gap in the archive") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node next(bench, "n3");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &next}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.stop());
  REQUIRE_OK(next.perform(promote_to(2)));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, next));
  REQUIRE(a.observe_until([](const NodeView& v) { return to_int(v.timeline) == 2; }));
  REQUIRE_OK(next.stop());
  REQUIRE_OK(a.perform(promote_to(4)));
  for (const char* name : {"00000002.history", "00000004.history"}) {
    const std::filesystem::path history = a.options.data_dir + "/pg_wal/" + name;
    std::filesystem::copy(history, archive);
  }

  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(slurp(b.options.data_dir + "/pg_wal/spilo.next_timeline") == "00000003");
}

TEST_CASE("a running standby does not follow a foreign timeline in the archive") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node copy(bench, "n3");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
  for (auto* node : {&b, &copy}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(a.sql("CHECKPOINT"));
  const auto end = a.value("SELECT pg_current_wal_flush_lsn()");
  for (auto* node : {&b, &copy})
    REQUIRE(node->observe_until([&](const NodeView& v) { return to_text(v.replayed) == end; }));
  // The copy is promoted for a test while the cluster writes nothing. So its timeline begins exactly
  // where the WAL of the cluster ends.
  archive_second_timeline(copy, "DELETE FROM t", archive);

  SUBCASE("the agent that started the standby") {}
  SUBCASE("another agent, which also reloads the configuration") {
    b.agent();
    REQUIRE_OK(b.perform(ha::TaskKind::follow, a));
  }
  REQUIRE_OK(a.stop(ha::StopMode::immediate));
  // PostgreSQL looks for a new timeline every 5 s (wal_retrieve_retry_interval).
  CHECK_FALSE(b.observe_until([](const NodeView& v) { return to_int(v.timeline) != 1; }, 8s));
  CHECK(b.value("SELECT count(*) FROM t") == "1");
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(to_int(b.observe().timeline) == 3);
  CHECK(b.value("SELECT count(*) FROM t") == "1");
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.observe_until(Node::streams));
}

TEST_CASE("a replica that can't stream follows its cluster's next timeline in the archive") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  for (auto* node : {&a, &b, &c}) {
    node->options.parameters.set("archive_mode", "on")
        .set("archive_command", "cp %p " + archive + "/%f")
        .set("restore_command", "cp " + archive + "/%f %p");
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(b.sql("SELECT pg_switch_wal()"));
  // This replica can't connect to the new primary. The store shows the new timeline.
  ha::Task task;
  task.kind = ha::TaskKind::rejoin;
  task.upstream = a.as_upstream();
  task.newest_timeline = TimelineId{2};
  CHECK(c.observe_until([&](const NodeView& view) {
    CHECK(c.perform(task).has_error());
    return to_int(view.timeline) == 2;
  }));
  CHECK(c.observe_until([&](const NodeView&) {
    return c.value("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1";
  }));
}

TEST_CASE("a foreign WAL segment does not leave a gap in the timeline numbers") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // A failed promotion has left this WAL segment of timeline 4. There is no history file for it,
  // and it does not belong to this server's history.
  const auto segment = b.options.data_dir + "/pg_wal/000000040000000000000001";
  std::ofstream(segment) << "";
  CHECK(to_int(b.observe().timeline) == 1);
  SUBCASE("the server has said which line it is on") {
    REQUIRE_OK(b.perform(promote_to(6)));
    CHECK(to_int(b.observe().timeline) == 6);
  }
  SUBCASE("an agent that can't know takes it for its line, and sees that the number is too low") {
    b.agent();
    const auto failed = b.perform(promote_to(6));
    REQUIRE(failed.has_error());
    CHECK(failed.error().detail().find("timeline 2") != std::string::npos);
    CHECK_FALSE(b.server_exists());
  }
}

TEST_CASE("the remains of an interrupted promotion do not keep a standby from starting") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // The placeholder can also be an empty file, which some restore commands create if the archive
  // lacks the file. And a standby fetches the history of an upstream that was restored from a
  // backup, although it can't follow that server.
  const char* restored = "1\t0/1000000\tno recovery target specified\n";
  for (const char* text : {mark, "", restored}) {
    CAPTURE(text);
    std::ofstream(b.options.data_dir + "/pg_wal/00000002.history") << text;
    // The standby must stream in spite of this file. When its upstream restarts, PostgreSQL looks
    // for newer timelines and finds the file.
    REQUIRE_OK(a.stop());
    REQUIRE_OK(a.start_as_primary());
    CHECK(b.observe_until([](const NodeView& v) { return v.streaming; }));
    REQUIRE_OK(b.stop());
    REQUIRE_OK(b.perform(ha::TaskKind::start, a));
    CHECK(b.observe_until([](const NodeView& v) { return v.streaming; }));
    CHECK(history_files(b).empty());
  }
}

TEST_CASE("the history of a promoted standby names no timeline that the standby has not reached") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  // PostgreSQL chooses this timeline as its target when it loses its stream.
  std::ofstream(b.options.data_dir + "/pg_wal/00000002.history") << "1\t1/0\tpromoted\n";
  REQUIRE_OK(a.stop());
  REQUIRE(b.observe_until([&](const NodeView&) {
    return slurp(b.options.log_file).find("new target timeline is 2") != std::string::npos;
  }));
  auto task = promote_to(3);
  SUBCASE("after a failover") {}
  SUBCASE("after the loss of the other site") {
    task.upstream = a.as_upstream();
    task.upstream.remote = true;
  }
  REQUIRE_OK(b.perform(task));
  const auto view = b.observe();
  CHECK(to_int(view.timeline) == 3);
  REQUIRE(view.history.size() == 1);
  CHECK(view.history[0].switch_lsn <= view.flushed);
}

TEST_CASE("the restart before a promotion restores no unreached timeline from the archive") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  b.options.parameters.set("restore_command", "cp " + archive + "/%f %p");
  b.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const char* history = "1\t1/0\tpromoted\n";
  std::ofstream(archive + "/00000002.history") << history;
  std::ofstream(b.options.data_dir + "/pg_wal/00000002.history") << history;
  REQUIRE_OK(a.stop());
  REQUIRE(b.observe_until([&](const NodeView& v) {
    const auto log = slurp(b.options.log_file);
    return !v.replays && log.find("new target timeline is 2") != std::string::npos;
  }));
  REQUIRE_OK(b.perform(promote_to(3)));
  const auto view = b.observe();
  CHECK(to_int(view.timeline) == 3);
  CHECK(view.history.size() == 1);
}

TEST_CASE("a standby gives up an unreached timeline that the next leader has not continued") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &c}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
    REQUIRE(node->observe_until(Node::streams));
  }
  // PostgreSQL chooses this timeline as its target when it loses its stream.
  std::ofstream(c.options.data_dir + "/pg_wal/00000002.history") << "1\t1/0\tpromoted\n";
  REQUIRE_OK(a.stop());
  REQUIRE(c.observe_until([&](const NodeView&) {
    return slurp(c.options.log_file).find("new target timeline is 2") != std::string::npos;
  }));
  REQUIRE_OK(b.perform(promote_to(3)));
  REQUIRE_OK(c.perform(ha::TaskKind::follow, b));
  CHECK(c.observe_until([&](const NodeView& view) {
    if (view.streaming) return to_int(view.timeline) == 3;
    [[maybe_unused]] const auto checked = c.perform(ha::TaskKind::rejoin, b);
    return false;
  }));
}

TEST_CASE("a running standby loses the marks of a cancelled promotion") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  std::ofstream(b.options.data_dir + "/pg_wal/00000002.history") << mark;
  b.agent();  // the earlier agent has ended before it removed the mark
  CHECK(b.observe_until([&](const NodeView&) { return history_files(b).empty(); }));
}

TEST_CASE("the next agent checks a promotion whose agent has ended") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // Before an agent requests a promotion from PostgreSQL, it writes the lowest free timeline number
  // to this file.
  const auto note = b.options.data_dir + ".promoting";
  // Here the agent died after the request. The server is still a standby, but could become a
  // primary at any time, perhaps when another node already leads. So the next agent ends the
  // server.
  std::ofstream(note) << "0\n";
  b.agent();
  CHECK(b.observe().down());
  CHECK_FALSE(b.server_exists());
  CHECK_FALSE(std::filesystem::exists(note));
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // Here the server has already become a primary, on the expected timeline 2. So the next agent
  // lets it run.
  std::ofstream(note) << "2\n";
  REQUIRE_OK(b.sql("SELECT pg_promote()"));
  // The agent reads the control file, which shows the promotion a moment after PostgreSQL accepts
  // writes.
  REQUIRE(wait_until(
      [&] {
        const auto control = pg::read_control_file(b.options.data_dir);
        return control.has_value() && control->state == "in production";
      },
      60s));
  b.agent();
  CHECK(b.observe().accepts_writes());
  CHECK_FALSE(std::filesystem::exists(note));
  // Here the server is a primary on timeline 2, but 3 was the lowest free number. Another node may
  // have used timeline 2, so the next agent ends the server.
  std::ofstream(note) << "3\n";
  b.agent();
  CHECK(b.observe().down());
  CHECK_FALSE(b.server_exists());
  CHECK_FALSE(std::filesystem::exists(note));
  // Here the same server has ended before the next agent starts.
  REQUIRE_OK(b.start_as_primary());
  REQUIRE_OK(b.stop());
  std::ofstream(note) << "3\n";
  b.agent();
  CHECK(b.observe().role == NodeView::Role::replica);
  CHECK_FALSE(std::filesystem::exists(note));
}

TEST_CASE("a new primary is kept if its control file can't be read for a moment") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  Parts parts(bench, node.options);
  const pg::Timelines timelines(parts.context);
  pg::DiskWriter writer(parts.clock, parts.background);
  const pg::TimelineMarks marks(parts.context, timelines, writer);
  const auto control = node.options.data_dir + "/global/pg_control";
  std::filesystem::permissions(control, std::filesystem::perms(0));
  boost::asio::steady_timer later(bench.io, 100ms);
  later.async_wait([&](boost::system::error_code) {
    std::filesystem::permissions(control, std::filesystem::perms(0600));
  });
  REQUIRE_OK(run(bench.io, marks.check_new(TimelineId{1})));
  CHECK(run(bench.io, marks.check_new(TimelineId{2})).has_error());
}

TEST_CASE(
    "no server becomes writable after the lease has expired, whatever its task has waited for") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  for (auto* node : {&a, &b}) node->controller->may_write_until(bench.clock.now());

  const auto promoted = b.perform(promote_to(5));
  REQUIRE(promoted.has_error());
  CHECK(promoted.error().is(errc::session_lost));
  CHECK(b.observe().role == NodeView::Role::replica);
  CHECK(history_files(b).empty());  // a mark would hide the history of the next leader's timeline
  const auto restarted = a.perform(ha::TaskKind::restart);
  REQUIRE(restarted.has_error());
  CHECK(restarted.error().is(errc::session_lost));
  CHECK(a.observe().down());

  for (auto* node : {&a, &b}) node->controller->may_write_until(bench.clock.now() + 1min);
  REQUIRE_OK(a.start_as_primary());
  CHECK(a.observe().accepts_writes());
}

TEST_CASE("a standby follows at once although two timelines have ended in its next segment") {
  Bench bench;
  const auto archive = bench.directory / "archive";
  std::filesystem::create_directory(archive);
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  Node late(bench, "n4");
  for (auto* node : {&a, &b, &c, &late}) {
    node->options.parameters.set("archive_mode", "on")
        .set("archive_command", fmt::format("cp %p {0}/$$ && mv {0}/$$ {0}/%f", archive));
    if (node == &late)
      late.options.recovery_conf.set("restore_command", "cp " + archive + "/%f %p");
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&b, &c, &late}) REQUIRE_OK(node->perform(ha::TaskKind::clone, a));
  for (auto* node : {&b, &c, &late}) REQUIRE(node->observe_until(Node::streams));
  REQUIRE_OK(late.stop());

  const auto fail_over = [](Node& from, Node& to) {
    REQUIRE_OK(from.sql("SELECT pg_logical_emit_message(true, '', '')"));
    const auto end = from.observe().flushed;
    REQUIRE(to.observe_until([&](const NodeView& v) { return v.replayed >= end; }));
    REQUIRE(from.controller->kill_now().has_value());
    REQUIRE_OK(to.perform(ha::TaskKind::promote));
  };
  REQUIRE_OK(c.stop());
  fail_over(a, b);
  REQUIRE_OK(c.perform(ha::TaskKind::start, b));
  fail_over(b, c);
  const auto history = c.observe().history;
  REQUIRE(history.size() == 2);
  constexpr std::uint64_t segment = 16U << 20U;
  REQUIRE(to_int(history[0].switch_lsn) / segment == to_int(history[1].switch_lsn) / segment);

  REQUIRE_OK(late.perform(ha::TaskKind::start, c));
  CHECK(late.observe_until([&](const NodeView& v) {
    c.observe();
    return v.streaming && to_int(v.timeline) == 3;
  }));
}
