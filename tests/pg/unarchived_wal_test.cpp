// Tests the WAL that a lost primary had not archived. The agent must archive it before it rewinds
// or replaces the primary's data directory. `postgres -C` reads the settings, so no server has to
// run.
#include "pg/archive/unarchived_wal.hpp"

#include <fmt/format.h>
#include <sys/stat.h>

#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct LostPrimary {
  LostPrimary() {
    fs::create_directories(wal + "/archive_status");
    fs::create_directory(archive);
    fs::permissions(options.data_dir, fs::perms(0700));
    archives_by("cp %p " + archive + "/%f");
  }
  void archives_by(const std::string& command, const std::string& mode = "on") const {
    write_text(options.data_dir + "/postgresql.conf",
               pg::conf_line("archive_mode", mode) + pg::conf_line("archive_command", command));
  }
  void has(const std::string& file) const {
    write_text(wal + "/" + file, "WAL of " + file);
    write_text(wal + "/archive_status/" + file + ".ready", "");
  }
  bool waits(const std::string& file) const {
    return fs::exists(wal + "/archive_status/" + file + ".ready");
  }
  bool is_archived(const std::string& file) const {
    return slurp(archive + "/" + file) == "WAL of " + file && !waits(file) &&
           fs::exists(wal + "/archive_status/" + file + ".done");
  }
  // Archives the WAL as a new agent does, which knows nothing of earlier attempts.
  Result<void> rescue(Duration limit = 50s, const std::string& foreign = "") {
    Agent agent(*this);
    return run(bench.io, agent.unarchived.archive(bench.clock.now() + limit, foreign));
  }
  // What the agent does later, while its server runs.
  bool archives_later(const std::function<bool()>& done) {
    Agent agent(*this);
    agent.unarchived.go_on();
    return run_until(bench.io, done, 50s);
  }
  struct Agent {
    explicit Agent(LostPrimary& node) : parts(node.bench, node.options) { parts.use_programs(); }
    Parts parts;
    pg::UnarchivedWal unarchived{parts.context, parts.configuration};
  };

  Bench bench;
  pg::PgOptions options = without_server(bench);
  std::string wal = options.data_dir + "/pg_wal";
  std::string archive = bench.directory / "archive";
};

// The name of WAL segment `number` on timeline 1.
std::string segment(int number) {
  return fmt::format("{:08X}{:016X}", 1, number);
}

}  // namespace

TEST_CASE("unarchived WAL: it reaches the archive, oldest first") {
  LostPrimary node;
  const auto order = node.bench.directory / "order";
  node.archives_by("test ! -e " + node.archive + "/%f && cp %p " + node.archive +
                   "/%f && echo %f 100%% >> " + order);
  for (const auto& file : {segment(3), segment(1), std::string("00000002.history"), segment(2)})
    node.has(file);
  REQUIRE_OK(node.rescue());
  for (const auto& file : {segment(1), segment(2), segment(3)}) CHECK(node.is_archived(file));
  CHECK(slurp(order) == segment(1) + " 100%\n" + segment(2) + " 100%\n" + segment(3) +
                            " 100%\n00000002.history 100%\n");
  REQUIRE_OK(node.rescue());  // nothing is left to do, and no file is archived twice
}

TEST_CASE("unarchived WAL: segments that differ from the cluster's do not reach the archive") {
  LostPrimary node;
  const std::string next = fmt::format("{:08X}{:016X}", 2, 3);
  for (const auto& file : {segment(1), segment(2), segment(3), segment(2) + ".partial", next})
    node.has(file);
  REQUIRE_OK(node.rescue(50s, segment(2)));
  CHECK(node.is_archived(segment(1)));
  CHECK(node.is_archived(segment(2) + ".partial"));
  CHECK(node.is_archived(next));  // on a timeline of its own
  CHECK(node.waits(segment(2)));
  CHECK(node.waits(segment(3)));
}

TEST_CASE("unarchived WAL: an archive that fails once gets the same file again") {
  LostPrimary node;
  const auto failed = node.bench.directory / "failed";
  node.archives_by("test -e " + failed + " || { touch " + failed + "; exit 1; }; cp %p " +
                   node.archive + "/%f");
  node.has(segment(1));
  node.has(segment(2));
  CHECK(error_of(node.rescue()).empty());
  CHECK(node.is_archived(segment(1)));
  CHECK(node.is_archived(segment(2)));
}

TEST_CASE("unarchived WAL: status files without their WAL do not use up the patience") {
  LostPrimary node;
  for (int number = 1; number <= 4; ++number) {
    node.has(segment(number));
    fs::remove(node.wal + "/" + segment(number));
  }
  node.has(segment(5));
  CHECK(error_of(node.rescue()).empty());
  CHECK(node.is_archived(segment(5)));
}

TEST_CASE(
    "unarchived WAL: what an archive out of order has not taken is kept, and archived later") {
  LostPrimary node;
  node.has(segment(1));
  node.has(segment(2));
  node.archives_by("case %f in *1) cp %p " + node.archive +
                   "/%f;; *) echo disk full; exit 7;; esac");
  CHECK(error_of(node.rescue())
            .find("archive_command for " + segment(2) + " ended with exit status 7; the agent") !=
        std::string::npos);
  CHECK(node.is_archived(segment(1)));
  const auto kept = node.options.data_dir + ".unarchived";
  CHECK(slurp(kept + "/pg_wal/" + segment(2)) == "WAL of " + segment(2));
  fs::remove(node.wal + "/" + segment(2));  // as a standby does, and pg_rewind
  // An archive_command that hangs is ended when `limit` has passed.
  node.has(segment(3));
  node.archives_by("sleep 1000");
  CHECK(node.rescue(500ms).has_error());
  CHECK_FALSE(node.waits(segment(3)));
  // With archive_mode = off nothing is archived.
  node.has(segment(4));
  node.archives_by("cp %p " + node.archive + "/%f", "off");
  REQUIRE_OK(node.rescue());
  CHECK(node.waits(segment(4)));
  node.archives_by("cp %p " + node.archive + "/%f");
  REQUIRE_OK(node.rescue());
  CHECK(node.is_archived(segment(4)));
  CHECK_FALSE(fs::exists(node.archive + "/" + segment(2)));
  write_text(kept + "/notes.txt", "a person's");
  CHECK(node.archives_later([&] { return !fs::exists(kept + "/pg_wal"); }));
  CHECK(fs::exists(kept + "/notes.txt"));
  for (int number = 2; number <= 3; ++number)
    CHECK(slurp(node.archive + "/" + segment(number)) == "WAL of " + segment(number));
}

TEST_CASE("no call of a slow archive begins shortly before the time limit") {
  LostPrimary node;
  node.has(segment(1));
  node.has(segment(2));
  LostPrimary::Agent agent(node);
  // The first call seems to take two minutes: it waits at a FIFO while the clock moves on.
  const auto gate = node.bench.directory / "gate";
  REQUIRE(::mkfifo(gate.c_str(), 0600) == 0);
  node.archives_by("cp %p " + node.archive + "/%f; [ ! -p " + gate + " ] || : <" + gate);
  std::optional<Result<void>> done;
  boost::asio::co_spawn(node.bench.io,
                        agent.unarchived.archive(node.bench.clock.now() + 5min, ""),
                        [&](const std::exception_ptr&, const Result<void>& out) { done = out; });
  REQUIRE(
      run_until(node.bench.io, [&] { return fs::exists(node.archive + "/" + segment(1)); }, 50s));
  node.bench.clock.ahead += 2min;
  std::ofstream{gate}.flush();
  fs::remove(gate);
  REQUIRE(run_until(node.bench.io, [&] { return done.has_value(); }, 50s));
  CHECK(node.is_archived(segment(1)));
  CHECK_FALSE(fs::exists(node.archive + "/" + segment(2)));
}

TEST_CASE("an old primary's WAL is archived by the command of the primary's role") {
  LostPrimary node;
  node.has(segment(1));
  node.archives_by("true");
  LostPrimary::Agent agent(node);
  auto role = json::Value::object();
  role.set("archive_command", "cp %p " + node.archive + "/%f");
  agent.parts.dynamic.document.set("postgresql",
                                   json::Value::object().set("parameters_primary", role));
  agent.parts.use_programs("replica");
  REQUIRE_OK(run(node.bench.io, agent.unarchived.archive(node.bench.clock.now() + 50s, "")));
  CHECK(node.is_archived(segment(1)));
}

TEST_CASE("a complete segment whose status file a power failure has lost is archived") {
  LostPrimary node;
  for (const int number : {1, 2, 3}) write_text(node.wal + "/" + segment(number), "WAL");
  write_text(node.wal + "/archive_status/" + segment(1) + ".done", "");
  LostPrimary::Agent agent(node);
  constexpr std::uint64_t size = 16 << 20;
  REQUIRE_OK(run(node.bench.io,
                 agent.unarchived.restore_status_files({TimelineId{1}, Lsn{3 * size + 8}}, size)));
  CHECK_FALSE(node.waits(segment(1)));
  CHECK(node.waits(segment(2)));
  CHECK_FALSE(node.waits(segment(3)));
}

TEST_CASE("a crashed primary's segments are marked for the archive before it starts as a standby") {
  Bench bench;
  Node node(bench, "n1");
  node.options.parameters.set("archive_mode", "on").set("archive_command", "false");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLE t AS SELECT 1 AS i"));
  const auto complete = node.value("SELECT pg_walfile_name(pg_switch_wal())");
  REQUIRE_OK(node.sql("INSERT INTO t VALUES (2)"));
  REQUIRE_OK(node.controller->kill_now());
  REQUIRE(node.observe_until([](const NodeView& view) { return view.down(); }));
  const auto status = node.options.data_dir + "/pg_wal/archive_status/" + complete + ".ready";
  REQUIRE(fs::remove(status));  // as a power failure does
  REQUIRE_OK(node.perform(ha::TaskKind::start));
  CHECK(fs::exists(status));
}

}  // namespace spilo::test
