// Tests pg_rewind on the data directory of a former primary. No server may start on this directory
// until pg_rewind has finished.
#include "pg/rejoin/rewinder.hpp"

#include "pg/parts.hpp"
#include "pg/rejoin/rewind_source.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct FormerPrimary : Parts {
  using Parts::Parts;
  Result<void> rewind(const ha::Task& task) {
    use_programs();
    return run(io, rewinder.rewind(task));
  }
  pg::Rewinder rewinder{context, rewind_undo, others, own_log, upstream_log, configuration};
};

Async<bool> answer_to(boost::asio::awaitable<bool> question) {
  const bool answer = co_await std::move(question);
  co_return answer;
}

}  // namespace

TEST_CASE("rewinder: an interruption at any step leaves data that are usable, or marked") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS i"));
  REQUIRE_OK(a.start_as_primary());
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT generate_series(1, 10) AS i"));
  REQUIRE_OK(a.stop());
  const auto marker = a.options.data_dir + ".rewinding";
  ha::Task task;
  task.upstream = b.as_upstream();
  task.only_copy = true;

  // The source is lost before pg_rewind has changed a file.
  {
    FormerPrimary node(bench, a.options);
    auto gone = task;
    gone.upstream.conn_url = "postgres://127.0.0.1:" + std::to_string(free_port()) + "/postgres";
    CHECK(node.rewind(gone).has_error());
    CHECK_FALSE(fs::exists(marker));
  }
  // The source has a file that its server can't read.
  {
    const auto secret = b.options.data_dir + "/pg_wal/unreadable";
    std::ofstream(secret) << "text";
    fs::permissions(secret, fs::perms::none);
    FormerPrimary node(bench, a.options);
    const auto source = node.others.params_for(task.upstream, node.others.rewind_account());
    CHECK(error_of(node.rewind(task)).find("(dry run)") != std::string::npos);
    CHECK_FALSE(fs::exists(marker));
    CHECK_FALSE(*run(bench.io, answer_to(pg::has_only_readable_files(bench.clock, source))));
    fs::remove(secret);
    CHECK(*run(bench.io, answer_to(pg::has_only_readable_files(bench.clock, source))));
  }
  // The disk gets full while pg_rewind changes the files.
  {
    auto full = a.options;
    full.bin_name["pg_rewind"] =
        stand_in(bench,
                 "pg_rewind",
                 "case \"$*\" in *--dry-run*|*--version*) exec $real \"$@\";; esac\n"
                 "trap '' XFSZ\nulimit -f 1\nexec $real \"$@\"\n");
    FormerPrimary node(bench, full);
    const auto failed = error_of(node.rewind(task));
    INFO(failed);
    CHECK(failed.find("File too large") != std::string::npos);
    CHECK(node.data.mixed_files());
  }
  // The next agent puts back the files that pg_rewind has changed, so the server can start with its
  // old data.
  REQUIRE(fs::exists(marker));
  REQUIRE_OK(a.start_as_primary());
  CHECK(a.value("SELECT count(*) FROM t") == "10");
  REQUIRE_OK(a.stop());

  // A person has saved data under the name that the agent needs.
  fs::create_directories(a.options.data_dir + ".before-rewind/saved by hand");
  FormerPrimary node(bench, a.options);
  REQUIRE_OK(node.rewind(task));
  int saved = 0;
  for (const auto& entry : fs::directory_iterator(fs::path(a.options.data_dir).parent_path()))
    if (fs::exists(entry.path() / "saved by hand")) ++saved;
  CHECK(saved == 1);
  CHECK_FALSE(node.data.mixed_files());
  CHECK_FALSE(fs::exists(a.options.data_dir + ".before-rewind"));
  REQUIRE_OK(a.perform(ha::TaskKind::start, b));
  CHECK(a.observe_until(Node::streams));
  CHECK(a.value("SELECT count(*) FROM t") == "1000");

  // A third member would need no kept files now.
  const auto has_data = [&](const char* member) {
    const auto source = node.others.params_for(task.upstream, a.options.superuser);
    return *run(bench.io,
                answer_to(pg::has_complete_standby(bench.clock, source, {NodeName(member)})));
  };
  CHECK(wait_until([&] { return has_data("n1"); }, 60s));
  CHECK_FALSE(has_data("n3"));
}

TEST_CASE("rewinder: the data become consistent although the source's WAL ends with a switch") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.start_as_primary());
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT generate_series(1, 10) AS i"));
  REQUIRE_OK(a.stop());
  ha::Task task;
  task.upstream = b.as_upstream();
  REQUIRE_OK(b.sql("CHECKPOINT"));
  REQUIRE_OK(b.sql("SELECT pg_switch_wal()"));
  FormerPrimary node(bench, a.options);
  REQUIRE_OK(node.rewind(task));
  const auto control = pg::read_control_file(a.options.data_dir);
  REQUIRE(control.has_value());
  const auto needed = to_text(control->min_recovery_point);
  CHECK(b.value("SELECT pg_current_wal_flush_lsn() >= '" + needed + "'") == "t");
}

TEST_CASE("rewinder: a standby of the new primary can be the source") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  for (auto* replica : {&b, &c}) {
    REQUIRE_OK(replica->perform(ha::TaskKind::clone, a));
    REQUIRE(replica->observe_until(Node::streams));
  }
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(c.perform(ha::TaskKind::follow, b));
  REQUIRE(c.observe_until(
      [](const NodeView& view) { return view.streaming && view.timeline == TimelineId{2}; }));
  REQUIRE_OK(a.start_as_primary());
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT generate_series(1, 10) AS i"));
  REQUIRE_OK(a.stop());
  FormerPrimary node(bench, a.options);
  ha::Task task;
  task.upstream = c.as_upstream();
  REQUIRE_OK(node.rewind(task));
  // pg_rewind writes this file only if it has found a difference.
  CHECK(fs::exists(a.options.data_dir + "/backup_label"));
}

}  // namespace spilo::test
