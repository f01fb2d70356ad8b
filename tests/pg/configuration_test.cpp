// Tests settings that PostgreSQL refuses. The agent must report them immediately, and start the
// server without them.
#include <fmt/format.h>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

void append(const std::string& path, const std::string& text) {
  std::ofstream(path, std::ios::app) << text;
}

void configure(Node& node, const char* postgresql) {
  DynamicConfig dynamic;
  dynamic.document = json::Value::object();
  dynamic.document.set("postgresql", *json::parse(postgresql));
  node.controller->configure(dynamic);
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
}

// Restarts the server as a service of the operating system does. Returns the service's file.
std::string start_by_service(const Bench& bench, Node& node) {
  REQUIRE_OK(node.stop());
  const auto& data = node.options.data_dir;
  auto file = bench.directory / "service.conf";
  append(file,
         fmt::format("data_directory = '{0}'\nhba_file = '{0}/pg_hba.conf'\nport = {1}\n"
                     "unix_socket_directories = '{2}'\n",
                     data,
                     node.options.port,
                     bench.directory.path()));
  const auto start =
      fmt::format("{}/pg_ctl start -w -D {} -l /dev/null -o '-c config_file={}' >/dev/null",
                  programs_directory(),
                  data,
                  file);
  REQUIRE(std::system(start.c_str()) == 0);
  return file;
}

}  // namespace

TEST_CASE("a server starts although its slots need higher values than the configured ones") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  configure(a, R"({"parameters":{"wal_level":"logical"}})");
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  REQUIRE_OK(a.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  REQUIRE_OK(
      a.sql("SELECT pg_create_physical_replication_slot('p' || i) FROM generate_series(1, 5) i"));
  configure(a, R"({"parameters":{"wal_level":"replica","max_replication_slots":4}})");
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  CHECK(a.value("SHOW max_replication_slots") == "6");
  CHECK(a.value("SHOW wal_level") == "logical");
  CHECK(a.value("SELECT count(*) FROM pg_replication_slots") == "6");
  CHECK(a.observe_until([](const NodeView& view) { return view.pending_restart; }));
  REQUIRE_OK(a.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"));
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  CHECK(a.value("SHOW max_replication_slots") == "4");
  CHECK(a.value("SHOW wal_level") == "replica");
}

TEST_CASE("a primary starts although a prepared transaction needs a higher value") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  configure(a, R"({"parameters":{"max_prepared_transactions":3}})");
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(a.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'forgotten'"));
  configure(a, R"({"parameters":{"max_prepared_transactions":0}})");
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE_OK(a.start_as_primary());
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  REQUIRE_OK(a.sql("COMMIT PREPARED 'forgotten'"));
  CHECK(a.value("SELECT i FROM t") == "1");
  REQUIRE_OK(a.perform(ha::TaskKind::restart));
  CHECK(a.value("SHOW max_prepared_transactions") == "0");
}

TEST_CASE("a replica streams and is promoted although transactions are serializable by default") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  for (auto* node : {&a, &b}) {
    node->options.parameters.set("default_transaction_isolation", "serializable");
    node->agent();
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  CHECK(b.value("SELECT 1").find("serializable mode") != std::string::npos);
  REQUIRE_OK(b.perform(ha::TaskKind::follow, a));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe().accepts_writes());
}

TEST_CASE("a server starts even if PostgreSQL refuses a part of its configuration") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto kept = a.options.data_dir + "/spilo.accepted.pg_hba";  // follows the parameters
  REQUIRE(a.observe_until([&](const NodeView&) { return std::filesystem::exists(kept); }));
  const auto problem = [&](const std::string& text) {
    return a.observe_until([&](const NodeView& view) {
      return view.configuration_problem.find(text) != std::string::npos;
    });
  };
  const auto is_well = [&] {
    return a.observe_until([](const NodeView& view) { return view.configuration_problem.empty(); });
  };

  SUBCASE("lines and parameters of the cluster") {
    configure(a,
              R"({"pg_hba":["host all all 127.0.0.1/32 scram-sha-256","hots all all all trust",
                            "host all all all ldapbindpasswd=seKret"],
                  "parameters":{"work_mem":"lots","shared_preload_libraries":"missing"}})");
    CHECK(problem("postgresql.pg_hba, entry 2: invalid connection type \"hots\""));
    CHECK(problem("entry 3: invalid authentication method."));
    CHECK(problem("postgresql.parameters.work_mem"));
    CHECK(problem("shared_preload_libraries has missing"));
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(a.value("SHOW shared_preload_libraries") == "");
    CHECK(problem("refused to start with its changed configuration"));
    CHECK(a.last.started_as_before);
    CHECK(a.last.pending_restart_reason.find("shared_preload_libraries") != nullptr);
    configure(a, R"({"pg_hba":["host all all 127.0.0.1/32 scram-sha-256"]})");
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(is_well());
    CHECK_FALSE(a.last.started_as_before);
  }
  SUBCASE("files that a person has changed") {
    const auto hba = a.options.data_dir + "/pg_hba.conf";
    append(hba, "hots all all all trust\n");
    append(a.options.data_dir + "/postgresql.base.conf", "= nonsense\n");
    REQUIRE_OK(a.sql("ALTER SYSTEM SET shared_preload_libraries = 'missing'"));
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(a.value("SHOW shared_buffers") == "16MB");
    CHECK(problem("refuses " + hba + ", line "));
    // The agent ignores the user's invalid changes, but leaves them in the files.
    CHECK(slurp(hba).find("hots") != std::string::npos);
    CHECK(slurp(a.options.data_dir + "/postgresql.auto.conf").find("missing") != std::string::npos);
  }
  SUBCASE("a delay of the replay that a person has set is not removed without a warning") {
    REQUIRE_OK(a.sql("ALTER SYSTEM SET recovery_min_apply_delay = '1h'"));
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(a.logged.find("removing recovery_min_apply_delay") != std::string::npos);
  }
  SUBCASE("a person has started the server at the same moment") {
    REQUIRE_OK(a.stop());
    // The person's start comes between the agent's last look and its own start.
    const std::string own_start = bench.directory / "own_start.pid";
    a.options.bin_name["postgres"] =
        stand_in(bench,
                 "postgres",
                 "case \"$*\" in *--version*|*' -C '*) exec $real \"$@\";; esac\n"
                 "echo $$ >" +
                     own_start +
                     "\n"
                     "setsid $real \"$@\" </dev/null &\n"
                     "until grep -q ready " +
                     a.options.data_dir +
                     "/postmaster.pid; do sleep 0.05; done\n"
                     "exec $real \"$@\"\n");
    a.agent();
    REQUIRE_OK(a.start_as_primary());
    CHECK(a.observe().accepts_writes());
    CHECK(is_well());
    // The agent's own start fails at the lock file. It must not overlap with the stop.
    const pid_t own = std::atoi(slurp(own_start).c_str());
    REQUIRE(own > 0);
    REQUIRE(a.observe_until([&](const NodeView&) { return !guard::can_act(own); }));
    CHECK(a.logged.find("ERROR") == std::string::npos);
    REQUIRE_OK(a.stop());
  }
  SUBCASE("a service has started the server with a configuration file of its own") {
    const auto other = start_by_service(bench, a);
    CHECK(problem("PostgreSQL was started with " + other));
    const auto* reason = a.last.pending_restart_reason.find("config_file");
    REQUIRE(reason != nullptr);
    CHECK(reason->get_string("new_value") == a.options.data_dir + "/postgresql.conf");
    CHECK(a.last.pending_restart);
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(is_well());
    CHECK_FALSE(a.last.pending_restart);
    // The file is the same, although the new agent's path leads through a link.
    std::filesystem::create_directory_symlink(a.options.data_dir, bench.directory / "link");
    a.options.config_dir = bench.directory / "link";
    a.agent();
    CHECK(a.observe().pending_restart_reason.find("config_file") == nullptr);
  }
  SUBCASE("a person has started the server with synchronous standbys on its command line") {
    REQUIRE_OK(a.stop());
    const auto start = fmt::format(
        "{}/pg_ctl start -w -D {} -l /dev/null -o --synchronous-standby-names= >/dev/null",
        programs_directory(),
        a.options.data_dir);
    REQUIRE(std::system(start.c_str()) == 0);
    a.use_synchronous_mode();
    CHECK(problem("PostgreSQL was started with -c synchronous_standby_names"));
    CHECK(a.last.pending_restart_reason.find("config_file") != nullptr);
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(is_well());
  }
  SUBCASE("a server that does not answer in time has refused nothing") {
    a.options.answer_limit = 1s;
    a.agent();
    pg::ConnectParams params;
    params.set("host", "127.0.0.1").set("port", std::to_string(a.options.port));
    params.set("user", "super").set("password", a.options.superuser.password);
    params.set("dbname", "postgres");
    const auto deadline = bench.clock.now() + 60s;
    auto other = run(bench.io, pg::Connection::open(bench.clock, params, deadline));
    REQUIRE_OK(other);
    REQUIRE_OK(run(bench.io, (*other)->query("BEGIN; LOCK pg_hba_file_rules", deadline)));
    append(a.options.data_dir + "/pg_hba.conf", "hots all all all trust\n");
    REQUIRE_OK(a.perform(ha::TaskKind::reload));
    CHECK(a.logged.find("look at the configuration files") != std::string::npos);
    CHECK(a.observe().configuration_problem == "");
    other->reset();
    CHECK(problem("invalid connection type \"hots\""));
  }
  SUBCASE("a log that can't be opened") {
    a.options.log_file = bench.directory.path();
    a.agent();
    a.observe();
    REQUIRE_OK(a.perform(ha::TaskKind::restart));
    CHECK(a.logged.find("can't be opened") != std::string::npos);
    CHECK(slurp(a.options.data_dir + "/postgresql.log").find("ready to accept") !=
          std::string::npos);
    a.options.log_file = bench.directory / "n1.log";
  }
}

TEST_CASE("a replica that a service has started with its own configuration file follows again") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  Node b(bench, "n2");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  start_by_service(bench, b);
  CHECK(b.observe().upstream.empty());
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.observe_until(Node::streams));
  CHECK(b.last.configuration_problem.empty());
}

TEST_CASE("the agent keeps its rights if the database sets another role or has a login trigger") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  std::string setup = "CREATE ROLE app; ALTER DATABASE postgres SET role app;";
  if (std::stoi(node.value("SHOW server_version_num")) >= 170000)
    setup +=
        "CREATE FUNCTION fail() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; "
        "END$$;"
        "CREATE EVENT TRIGGER fail ON login EXECUTE FUNCTION fail()";
  REQUIRE_OK(node.sql(setup));
  node.agent();
  CHECK(node.observe().problem == "");

  Parts other(bench, node.options);
  other.options.rewind = {};
  other.use_programs();
  REQUIRE_OK(run(bench.io, other.others.has_no_sockets(node.as_upstream())));
}
