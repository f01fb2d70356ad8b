// Tests the copies of logical slots that a replica keeps. After a failover, a reader continues with
// the copy on the new primary. PostgreSQL does not start if a copy is damaged.
#include "pg/slots/slot_files.hpp"

#include <sys/inotify.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/post.hpp>

#include <cstring>

#include "pg/datadir/control_file.hpp"
#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct Replica : Parts {
  using Parts::Parts;
  pg::SlotFiles slots{context, configuration.settings(), others};
};

void use_logical_wal(Node& node, DynamicConfig& dynamic) {
  dynamic.document = *json::parse(R"({"postgresql": {"parameters": {"wal_level": "logical"}}})");
  node.controller->configure(dynamic);
}

// Starts `a` as a primary with the slot "reader", and `b` as its replica.
void start_with_slot(Node& a, Node& b) {
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  use_logical_wal(b, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
}

void wait_for_replay(Node& a, Node& b) {
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
}

Result<void> copy_slot(Node& a, Node& b, ha::TaskKind kind = ha::TaskKind::restart) {
  wait_for_replay(a, b);
  ha::Task task{.kind = kind, .upstream = a.as_upstream()};
  task.copy_slots = {"reader"};
  return b.perform(task);
}

// Watches a directory for two events: a file in it is deleted, or the directory itself is renamed.
class Events {
 public:
  explicit Events(const std::string& directory) : fd_(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC)) {
    REQUIRE(::inotify_add_watch(fd_, directory.c_str(), IN_DELETE | IN_MOVE_SELF) >= 0);
  }
  ~Events() { ::close(fd_); }
  Events(const Events&) = delete;
  Events& operator=(const Events&) = delete;
  std::uint32_t first() const {
    alignas(inotify_event) char buffer[4096];
    if (::read(fd_, buffer, sizeof buffer) <= 0) return 0;
    return reinterpret_cast<const inotify_event*>(buffer)->mask;
  }

 private:
  int fd_;
};

}  // namespace

TEST_CASE("slot files: a rewound server has the logical slots from its start") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  DynamicConfig dynamic;
  dynamic.logical_slots.emplace_back().name = "reader";
  use_logical_wal(a, dynamic);
  use_logical_wal(b, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("CREATE TABLE lost AS SELECT 1 AS i"));
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(b.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find("rejoin n2: rewind") != std::string::npos);
  CHECK(a.value("SELECT slot_name FROM pg_replication_slots WHERE database IS NOT NULL") ==
        "reader");
}

TEST_CASE("slot files: a restart that copies only some slots reports this") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  start_with_slot(a, b);
  wait_for_replay(a, b);
  ha::Task task;
  task.kind = ha::TaskKind::restart;
  task.upstream = a.as_upstream();
  task.copy_slots = {"other"};
  const auto early = b.perform(task);  // the leader may be about to create this slot
  CHECK((early.has_error() && early.error().is(errc::unavailable)));
  task.copy_slots = {"reader"};
  const auto directory = b.options.data_dir + "/pg_replslot";
  fs::permissions(directory, fs::perms::owner_write, fs::perm_options::remove);
  CHECK(b.perform(task).has_error());
  fs::permissions(directory, fs::perms::owner_all);
  task.copy_slots = {"other", "reader"};
  const auto restarted = b.perform(task);
  CHECK((restarted.has_error() && restarted.error().is(errc::not_found)));
  CHECK(b.value("SELECT slot_name FROM pg_replication_slots") == "reader");
}

TEST_CASE("slot files: the default role of the leader's database does not prevent a copy") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  start_with_slot(a, b);
  REQUIRE_OK(a.sql("CREATE ROLE app; ALTER DATABASE postgres SET role app"));
  REQUIRE_OK(copy_slot(a, b));
  CHECK(b.value("SELECT slot_name FROM pg_replication_slots") == "reader");
}

TEST_CASE("slot files: a copy neither inherits nor keeps PostgreSQL's flag `synced`") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  start_with_slot(a, b);
  if (a.value("SELECT current_setting('server_version_num')::int < 170000") == "t") return;
  const auto set_flag = [](const Node& node) {
    const auto path = node.options.data_dir + "/pg_replslot/reader/state";
    auto state = slurp(path);
    state.at(193) = 1;
    const auto sum = pg::crc32c(std::string_view(state).substr(8));
    std::memcpy(&state[4], &sum, sizeof sum);
    std::ofstream(path) << state;
  };
  // A promoted server has this flag.
  REQUIRE_OK(a.stop());
  set_flag(a);
  REQUIRE_OK(a.perform(ha::Task{.kind = ha::TaskKind::start, .as_primary = true}));
  const auto* flag = "SELECT synced FROM pg_replication_slots WHERE slot_name = 'reader'";
  REQUIRE(a.value(flag) == "t");
  REQUIRE_OK(copy_slot(a, b));
  CHECK(b.value(flag) == "f");

  // The agent also takes over a copy whose slot the primary has dropped.
  REQUIRE_OK(b.stop());
  set_flag(b);
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  REQUIRE(b.value(flag) == "t");
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot('reader')"));
  REQUIRE_OK(copy_slot(a, b));
  CHECK(b.value(flag) == "f");
}

TEST_CASE("slot files: a copy can decode changes from before a rewrite of the catalogues") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  start_with_slot(a, b);
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i; TRUNCATE t; INSERT INTO t VALUES (2)"));
  REQUIRE_OK(a.sql("VACUUM FULL"));
  REQUIRE_OK(a.sql("CHECKPOINT"));
  SUBCASE("by a restart, which lets a running query end") {
    const auto report = b.session();
    REQUIRE_OK(report);
    const auto deadline = bench.clock.now() + 60s;
    REQUIRE_OK(run(bench.io, (*report)->query("SET application_name = report; BEGIN", deadline)));
    bool ended = false;
    boost::asio::co_spawn(
        bench.io,
        (*report)->query("SELECT pg_sleep(1); COMMIT", deadline),
        [&](const std::exception_ptr&, const Result<pg::Rows>& rows) { ended = rows.has_value(); });
    REQUIRE_OK(copy_slot(a, b));
    CHECK(ended);
  }
  SUBCASE("without a restart") {
    wait_for_replay(a, b);
    REQUIRE_OK(b.sql("CHECKPOINT"));  // this removes the mappings that the replay has written
    const auto before = b.observe();
    const auto loaded = copy_slot(a, b, ha::TaskKind::reload);
    if (!before.has_module) {
      CHECK((loaded.has_error() && loaded.error().is(errc::unsupported)));
      return;
    }
    REQUIRE_OK(loaded);
    REQUIRE_OK(copy_slot(a, b, ha::TaskKind::reload));  // this replaces the copy
    CHECK(b.observe().postmaster_pid == before.postmaster_pid);
  }
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.value("SELECT count(*) FROM pg_logical_slot_get_changes('reader', NULL, NULL) "
                "WHERE data LIKE 'table public.t: INSERT%'") == "2");
}

TEST_CASE("slot files: an invalidated copy refuses its consumer after a promotion") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  start_with_slot(a, b);
  REQUIRE_OK(copy_slot(a, b));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(pg::invalidate_logical_slots(b.options.data_dir));
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe().logical_slots.at(0).lost);
  CHECK(b.sql("SELECT FROM pg_logical_slot_get_changes('reader', NULL, NULL)").has_error());
}

TEST_CASE("slot files: a replica copies no slot whose reader is ahead of its WAL") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  use_logical_wal(b, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(a.sql("CREATE TABLE begins_a_segment ()"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.perform(ha::TaskKind::follow));  // without an upstream
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming; }));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  ha::Task task;
  task.kind = ha::TaskKind::restart;
  task.upstream = a.as_upstream();
  task.copy_slots = {"reader"};
  const auto restarted = b.perform(task);
  CHECK((restarted.has_error() && restarted.error().is(errc::timed_out)));
  CHECK(b.value("SELECT count(*) FROM pg_replication_slots") == "0");
}

TEST_CASE("slot files: only a usable plugin replaces a logical slot") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  SlotPlan plan;
  plan.logical = {{.name = "reader", .database = "postgres", .plugin = "misspelt"}};
  SUBCASE("the library is missing") {}
  SUBCASE("the library is no output plugin") {
    plan.logical[0].plugin = "plpgsql";
  }
  REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
  REQUIRE(a.observe_until(
      [&](const NodeView&) { return a.logged.find("logical slot reader:") != std::string::npos; }));
  const auto plugin = [&] {
    return a.value("SELECT plugin FROM pg_replication_slots WHERE slot_name = 'reader'");
  };
  CHECK(plugin() == "test_decoding");
  plan.logical[0].plugin = "pgoutput";
  REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
  REQUIRE(a.observe_until([&](const NodeView&) { return plugin() == "pgoutput"; }));
  CHECK(a.value("SELECT count(*) FROM pg_replication_slots") == "1");
}

TEST_CASE("slot files: a slot stays in a LATIN1 database whose name is not ASCII") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE DATABASE \"bücher\" ENCODING LATIN1 LOCALE 'C' TEMPLATE template0"));
  SlotPlan plan;
  // The second slot is created after the first one was checked.
  for (const char* name : {"reader", "second"}) {
    plan.logical.push_back({.name = name, .database = "bücher", .plugin = "pgoutput"});
    REQUIRE(a.observe_until([&](const NodeView&) {
      REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
      return a.value(fmt::format("SELECT count(*) FROM pg_replication_slots WHERE slot_name = '{}'",
                                 name)) == "1";
    }));
  }
  CHECK(a.logged.find("dropped logical slot") == std::string::npos);
}

TEST_CASE("slot files: a name in another encoding is observed, and leads back to its database") {
  Bench bench;
  Node a(bench, "n1");
  const char* encoding = "UTF8";
  SUBCASE("the agent's database has UTF-8") {}
  SUBCASE("it has SQL_ASCII") {
    encoding = "SQL_ASCII";
  }
  SUBCASE("it has an encoding with several bytes") {
    encoding = "EUC_JP";
  }
  a.options.initdb = {{"encoding", encoding}, {"locale", "C"}};
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE DATABASE latin ENCODING LATIN1 LOCALE 'C' TEMPLATE template0"));
  const auto sql_in = [&](const std::string& database, const std::string& statement) {
    pg::ConnectParams params;
    params.set("host", "127.0.0.1").set("port", std::to_string(a.options.port));
    params.set("user", a.options.superuser.username).set("password", a.options.superuser.password);
    params.set("dbname", database).set("options", "-c spilo.internal=on");
    return run(bench.io, pg::query_once(bench.clock, params, statement, bench.clock.now() + 50s));
  };
  REQUIRE_OK(sql_in("latin", "CREATE DATABASE \"caf\xE9\""));
  REQUIRE_OK(sql_in("caf\xE9", "SELECT pg_create_logical_replication_slot('reader', 'pgoutput')"));

  const auto view = a.observe();
  CHECK(view.problem == "");
  REQUIRE(view.logical_slots.size() == 1);
  const auto stored = json::parse(json::dump(view.logical_slots[0].database)).value();
  SlotPlan plan;
  plan.logical = {{.name = "second", .database = stored.scalar_text(), .plugin = "pgoutput"}};
  REQUIRE(a.observe_until([&](const NodeView& now) {
    REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
    return now.logical_slots.size() == 2;
  }));
  CHECK(a.last.logical_slots[0].database == a.last.logical_slots[1].database);
}

TEST_CASE("slot files: a changed setting moves a slot to another database, a rename does not") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE DATABASE app"));
  SlotPlan plan;
  plan.logical = {{.name = "reader", .database = "app", .plugin = "pgoutput"}};
  const auto sync_until = [&](const auto& done) {
    REQUIRE(a.observe_until([&](const NodeView&) {
      REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
      return done();
    }));
  };
  const auto database = [&] {
    return a.value(
        "SELECT max(database::text) FROM pg_replication_slots WHERE slot_name = 'reader'");
  };
  sync_until([&] { return database() == "app"; });
  REQUIRE_OK(a.sql("ALTER DATABASE app RENAME TO old"));
  REQUIRE_OK(a.sql("CREATE DATABASE app"));
  sync_until([&] { return a.logged.find("Was a database renamed?") != std::string::npos; });
  CHECK(database() == "old");
  // The setting follows the rename, which needs no sync. Then the database is renamed again.
  plan.logical[0].database = "old";
  dynamic.logical_slots = plan.logical;
  a.controller->configure(dynamic);
  a.observe();
  REQUIRE_OK(a.sql("ALTER DATABASE old RENAME TO older"));
  REQUIRE_OK(a.sql("CREATE DATABASE old"));
  sync_until([&] { return a.logged.find("is not in the database old") != std::string::npos; });
  CHECK(database() == "older");
  dynamic.logical_slots.clear();
  a.controller->configure(dynamic);
  plan.logical[0].database = "postgres";
  sync_until([&] { return database() == "postgres"; });
  plan.logical[0].database = "app";
  sync_until([&] { return database() == "app"; });
}

TEST_CASE("slot files: a failed advance drops the copy of a slot, but not during a failover") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  bool promoted = false;
  bool lacks_wal = false;
  SUBCASE("the server stays a standby") {}
  SUBCASE("a segment is missing while the server does not stream") {
    lacks_wal = true;
  }
  SUBCASE("its promotion has removed standby.signal") {
    promoted = true;
  }
  // A real failover causes such an error only for some milliseconds, so replace the function.
  std::ofstream(a.options.data_dir + "/standby.signal").flush();
  REQUIRE_OK(a.sql(
      "ALTER FUNCTION pg_replication_slot_advance RENAME TO original; "
      "CREATE FUNCTION pg_catalog.pg_replication_slot_advance(name, pg_lsn) RETURNS void AS $$ "
      "BEGIN COPY (SELECT WHERE false) TO PROGRAM '" +
      std::string(promoted ? "rm" : "ls") + " standby.signal'; RAISE SQLSTATE '" +
      (lacks_wal ? "58P01" : "55000") + "'; END $$ LANGUAGE plpgsql"));
  SlotPlan plan;
  plan.logical = {{.name = "reader", .database = "postgres", .confirmed = Lsn{1ULL << 40}},
                  {.name = "next", .database = "unknown1"},
                  {.name = "but_one", .database = "unknown2"},
                  {.name = "last", .database = "unknown3"}};
  REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, bench.clock.now() + 60s)));
  // Equal failures share one warning.
  REQUIRE(a.observe_until([&](const NodeView&) {
    return a.logged.find("in database unknown2, unknown3: the same kind") != std::string::npos;
  }));
  CHECK(a.value("SELECT count(*) FROM pg_replication_slots") ==
        (promoted || lacks_wal ? "1" : "0"));
}

TEST_CASE("slot files: a logical slot stays if the change of its plugin is undone or paused") {
  Bench bench;
  Node a(bench, "n1");
  DynamicConfig dynamic;
  dynamic.logical_slots = {{.name = "reader", .database = "postgres", .plugin = "pgoutput"},
                           {.name = "last", .database = "postgres", .plugin = "pgoutput"}};
  use_logical_wal(a, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  const auto plugin_of = [&](const std::string& name) {
    return a.value("SELECT max(plugin::text) FROM pg_replication_slots WHERE slot_name = '" + name +
                   "'");
  };
  const auto deadline = bench.clock.now() + 60s;
  const auto writer = a.session();
  REQUIRE_OK(writer);
  REQUIRE_OK(run(bench.io, (*writer)->query("BEGIN; CREATE TABLE t ()", deadline)));
  SlotPlan plan;
  plan.logical = dynamic.logical_slots;
  const auto undo = [&] {
    dynamic.logical_slots[0].plugin = "test_decoding";
    a.controller->configure(dynamic);
  };
  SUBCASE("during the check of the plugin") {
    REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, deadline)));
    REQUIRE(a.observe_until(
        [&](const NodeView&) { return plugin_of("spilo_plugin_check") == "pgoutput"; }));
    undo();
  }
  SUBCASE("during the update of the physical slots") {
    boost::asio::co_spawn(
        bench.io, a.controller->sync_slots(plan, deadline), boost::asio::detached);
    boost::asio::post(bench.io, undo);
  }
  SUBCASE("before an older plan arrives") {
    undo();
    REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, deadline)));
  }
  SUBCASE("during a pause") {
    plan.drop_retired = false;
    REQUIRE_OK(run(bench.io, a.controller->sync_slots(plan, deadline)));
  }
  REQUIRE_OK(run(bench.io, (*writer)->query("COMMIT", deadline)));
  REQUIRE(a.observe_until([&](const NodeView&) { return plugin_of("last") == "pgoutput"; }));
  CHECK(plugin_of("reader") == "test_decoding");
}

TEST_CASE("slot files: a reader continues at a promoted replica") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  DynamicConfig dynamic;
  use_logical_wal(a, dynamic);
  use_logical_wal(b, dynamic);
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
  CHECK(to_text(a.observe().logical_slots.at(0).restart) ==
        a.value("SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'reader'"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  REQUIRE_OK(b.stop());

  Replica replica(bench, b.options);
  const auto read = [&](const std::vector<std::string>& names) {
    return run(bench.io, replica.slots.read(a.as_upstream(), names));
  };
  replica.use_programs("replica");  // without wal_level: the next start raises it for a copy
  const auto missing = read({"other"});
  REQUIRE(missing.has_error());
  CHECK(missing.error().text().find("n1 has no slot other") != std::string::npos);
  const auto copies = read({"other", "reader"});
  REQUIRE_OK(copies);
  REQUIRE(copies->size() == 1);

  const auto place = b.options.data_dir + "/pg_replslot/reader";
  {
    const FullDisk disk(10);
    CHECK(replica.slots.write(*copies).has_error());
  }
  CHECK_FALSE(fs::exists(place));  // PostgreSQL removes reader.tmp itself
  // A restartpoint has removed the slot's WAL since the slot was read.
  const auto wal = b.options.data_dir + "/pg_wal";
  fs::rename(wal, wal + ".removed");
  const auto too_late = replica.slots.write(*copies);
  CHECK((too_late.has_error() && too_late.error().is(errc::not_found)));
  CHECK_FALSE(fs::exists(place));
  fs::rename(wal + ".removed", wal);
  REQUIRE_OK(replica.slots.write(*copies));
  // A new copy replaces the old one, so it needs none of the 10 slots to be free.
  for (int i = 0; i < 9; ++i) fs::create_directory(place + std::to_string(i));
  REQUIRE_OK(read({"reader"}));
  for (int i = 0; i < 9; ++i) fs::remove(place + std::to_string(i));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.value("SELECT count(*) FROM pg_logical_slot_get_changes('reader', NULL, NULL) "
                "WHERE data LIKE 'table public.t: INSERT%'") == "1");
  REQUIRE_OK(b.sql("SELECT pg_create_physical_replication_slot('standby')"));
  REQUIRE_OK(b.stop());

  // PostgreSQL does not start if the directory of a slot lacks its file. The agent can be killed
  // while it removes a slot, so it first renames the directory to a name that PostgreSQL ignores.
  {
    const Events events(place);
    replica.slots.remove(*copies);
    CHECK(events.first() == IN_MOVE_SELF);
    CHECK_FALSE(fs::exists(place));
  }
  REQUIRE_OK(replica.slots.write(*copies));
  // While a new copy replaces the old one, the slot exists at all times.
  std::ofstream(place + "/state", std::ios::app) << "old";
  const Events events(place);
  REQUIRE_OK(replica.slots.write(*copies));
  CHECK(slurp(place + "/state") == copies->front().state);
  CHECK(events.first() == 0);
  replica.slots.remove_without_logical_wal({{.name = copies->front().name}});
  CHECK(fs::exists(place));
  replica.slots.remove_without_logical_wal({});
  CHECK(events.first() == IN_MOVE_SELF);
  CHECK_FALSE(fs::exists(place));
  CHECK(fs::exists(b.options.data_dir + "/pg_replslot/standby"));
}

}  // namespace spilo::test
