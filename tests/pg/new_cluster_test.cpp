// Tests the steps that create a cluster. Each step can fail, or be repeated.
#include "pg/create/new_cluster.hpp"

#include "pg/create/initdb_defaults.hpp"
#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct Creation : Parts {
  using Parts::Parts;
  pg::NewCluster steps{context, copy};
};

}  // namespace

TEST_CASE("new cluster: a password that is not ASCII works with the encoding LATIN1") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  for (auto* node : {&a, &b}) {
    node->options.initdb = {{"encoding", "LATIN1"}, {"locale", "C"}};
    node->options.replication.password = "grün";
    node->controller->reconfigure(node->options);
  }
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  CHECK(a.value("SHOW server_encoding") == "LATIN1");
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
}

TEST_CASE("new cluster: initdb gets checksums and UTF-8, unless the file says otherwise") {
  const auto arguments = [](CommandOptions given, int major = 15) {
    pg::PgOptions options;
    options.superuser.password = "secret";
    options.initdb = std::move(given);
    std::string text;
    for (const auto& [name, value] : pg::initdb_options(options, major))
      if (name != "auth") text += fmt::format(" {}={}", name, value);
    return text;
  };
  CHECK(arguments({{"locale", "C"}}) == " encoding=UTF8 data-checksums= locale=C");
  CHECK(arguments({{"locale", "de_DE"}}) == " data-checksums= locale=de_DE");
  CHECK(arguments({{"encoding", "LATIN1"}}) == " data-checksums= encoding=LATIN1");
  const CommandOptions without{{"locale", "de_DE"}, {"no-data-checksums", ""}};
  CHECK(arguments(without, 17) == " locale=de_DE");
  CHECK(arguments(without, 18) == " locale=de_DE no-data-checksums=");

  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.value("SHOW data_checksums") == "on");
  CHECK(node.value("SHOW server_encoding") == "UTF8");
  CHECK(node.value("SELECT upper('é') = 'É'") == "t");
}

TEST_CASE("new cluster: a superuser without a password is never trusted by default") {
  Bench bench;
  Node node(bench, "n1");
  node.options.superuser.password.clear();
  node.agent();
  CHECK(error_of(node.perform(ha::TaskKind::bootstrap)).find("needs a password") !=
        std::string::npos);
  CHECK(node.observe().data_dir == NodeView::DataDir::empty);

  // A method for TCP must not leave the socket open.
  node.options.initdb = {{"auth-host", "trust"}};
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.value("SELECT string_agg(DISTINCT auth_method, ',') FROM pg_hba_file_rules "
                   "WHERE type = 'local'") == "peer");
}

TEST_CASE("new cluster: no client connects before the creation is complete") {
  Bench bench;
  Node node(bench, "n1");
  SUBCASE("after initdb") {}
  SUBCASE("after a bootstrap method") {
    node.options.bootstrap_method.name = "create";
    node.options.bootstrap_method.no_params = true;
    node.options.bootstrap_method.command =
        fmt::format("{}/initdb -N -A scram-sha-256 --pwfile=/etc/passwd -U super {}",
                    programs_directory(),
                    node.options.data_dir);
  }
  // pg_isready ends with 2 if no server answers. psql finds the server without the script's argument.
  node.options.post_bootstrap = fmt::format(
      "sh -c 'for host in 127.0.0.1 {1}; do {0}/pg_isready -h $host; [ $? = 2 ] || exit 1; done; "
      "{0}/psql -wX -U super postgres -c \"CREATE UNLOGGED TABLE filled AS SELECT 1\"'",
      programs_directory(),
      bench.directory.path());
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.value("SELECT count(*) FROM filled") == "1");
}

TEST_CASE("new cluster: commits wait from the public start, unless the user has own names") {
  Bench bench;
  Node node(bench, "n1");
  const ha::Task task{.kind = ha::TaskKind::bootstrap, .sync_names = {.count = 1}};
  auto first = to_text(task.sync_names);
  std::string later;
  SUBCASE("without own names") {}
  SUBCASE("with an empty value") {
    node.options.parameters = json::Value::object().set("synchronous_standby_names", later);
  }
  SUBCASE("with an empty value from ALTER SYSTEM, which overrides own names") {
    node.options.parameters = json::Value::object().set("synchronous_standby_names", "mine");
    later = "mine";  // until the stored configuration switches the mode on
    node.options.post_bootstrap =
        fmt::format(R"({}/psql -wX -c "ALTER SYSTEM SET synchronous_standby_names = ''" -d)",
                    programs_directory());
  }
  SUBCASE("with an empty value in the user's file") {
    node.options.custom_conf = bench.directory / "own.conf";
    write_text(node.options.custom_conf, "synchronous_standby_names = ''\n");
  }
  SUBCASE("with own names") {
    first = later = "mine";
    node.options.parameters = json::Value::object().set("synchronous_standby_names", later);
  }
  node.agent();
  REQUIRE_OK(node.perform(task));
  CHECK(node.value("SHOW synchronous_standby_names") == first);
  REQUIRE_OK(node.perform({.kind = ha::TaskKind::restart, .sync_names = task.sync_names}));
  CHECK(node.value("SHOW synchronous_standby_names") == first);

  node.controller->configure(DynamicConfig());
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  CHECK(node.value("SHOW synchronous_standby_names") == later);
}

TEST_CASE("new cluster: a restarted agent keeps the wait until there is a stored configuration") {
  Bench bench;
  Node node(bench, "n1");
  const ha::Task task{.kind = ha::TaskKind::bootstrap, .sync_names = {.count = 1}};
  REQUIRE_OK(node.perform(task));

  node.agent();
  node.controller->note_missing_config();
  REQUIRE(node.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  CHECK(node.value("SHOW synchronous_standby_names") == to_text(task.sync_names));

  node.controller->configure(DynamicConfig());
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  CHECK(node.value("SHOW synchronous_standby_names").empty());
}

TEST_CASE("new cluster: post_bootstrap waits for no standby, even without PGOPTIONS") {
  Bench bench;
  Node node(bench, "n1");
  node.options.post_bootstrap =
      fmt::format("sh -c 'PGOPTIONS= {}/psql -wX -U super postgres -c \"CREATE TABLE filled ()\"'",
                  programs_directory());
  node.agent();
  node.use_synchronous_mode();
  REQUIRE_OK(node.perform({.kind = ha::TaskKind::bootstrap, .sync_names = {.count = 1}}));
}

TEST_CASE("new cluster: its data are set aside only if no client can have committed") {
  Bench bench;
  Node node(bench, "n1");
  node.options.pg_hba = {"no valid line"};
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
  CHECK(node.observe().data_dir == NodeView::DataDir::empty);

  // The public server commits, and ends before the agent has seen it ready.
  node.options.pg_hba.clear();
  node.options.bin_name["postgres"] = stand_in(bench, "postgres", R"(case "$*" in
  *--archive_mode=off* | *' -C '*) ;;
  -D*--listen_addresses=*) echo 'CREATE TABLE t ()' | $real --single -D "$2" postgres; exit 1 ;;
esac
exec $real "$@"
)");
  node.agent();
  REQUIRE(node.perform(ha::TaskKind::bootstrap).has_error());
  node.agent();
  CHECK(node.observe().data_dir == NodeView::DataDir::initialized);
}

TEST_CASE("new cluster: a failed initdb leaves no password behind, and can be repeated") {
  Bench bench;
  Node node(bench, "n1");
  node.options.bin_name["initdb"] =
      stand_in(bench, "initdb", "trap '' XFSZ\nulimit -f 10\nexec $real \"$@\"\n");
  Creation creation(bench, node.options);
  const auto made = creation.places.new_dir();
  const auto failed = run(bench.io, creation.steps.run_initdb());
  CHECK(error_of(failed).find("File too large") != std::string::npos);
  CHECK_FALSE(fs::exists(made + ".pw"));
  CHECK_FALSE(fs::exists(node.options.data_dir));
  // An agent that was killed during initdb leaves these files behind. The next initdb must replace
  // them.
  write_text(made + ".pw", "secret");
  fs::create_directory(made);
  write_text(made + "/PG_VERSION", "15");
  creation.options.bin_name.clear();
  creation.options.initdb = {{"auth-local", "trust"}, {"no-sync", ""}, {"encoding", "UTF8"}};
  REQUIRE_OK(run(bench.io, creation.steps.run_initdb()));
  CHECK_FALSE(fs::exists(made + ".pw"));
  CHECK(creation.has_logged("bootstrap.initdb.no-sync is not used"));
  // Only connections over the local socket are configured as `trust`. TCP connections must still
  // need a password.
  CHECK(slurp(made + "/pg_hba.conf").find("127.0.0.1/32            scram-sha-256") !=
        std::string::npos);
}

TEST_CASE("new cluster: accounts and passwords") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  for (const char* setting : {"log_statement = 'all'",
                              "log_min_duration_statement = 0",
                              "log_transaction_sample_rate = 1"})
    REQUIRE_OK(node.sql("ALTER SYSTEM SET " + std::string(setting)));
  CHECK(node.value("SELECT pg_reload_conf()") == "t");
  const auto logs = [&](const std::string& text) {
    return slurp(node.options.log_file).find(text) != std::string::npos;
  };
  REQUIRE(node.observe_until([&](const NodeView&) {
    return node.sql("SELECT 'is logged'").has_value() && logs("is logged");
  }));

  node.options.replication.password = "new 'secret\\";
  node.options.rewind.username = "other \"rewinder";
  Creation creation(bench, node.options);
  const auto logs_in = [&](const pg::Credentials& account, const std::string& question) {
    auto params = creation.others.params_for(node.as_upstream(), account);
    auto opened = run(bench.io, pg::Connection::open(bench.clock, params, creation.soon()));
    REQUIRE_OK(opened);
    return run(bench.io, (*opened)->query(question, creation.soon())).has_value();
  };
  // Repeat the step: after an interrupted attempt, or in a restored cluster, some accounts already
  // exist.
  for (int attempt = 0; attempt < 2; ++attempt) {
    REQUIRE_OK(run(bench.io, creation.steps.create_users()));
    CHECK(logs_in(node.options.replication, "SELECT 1"));
    CHECK(logs_in(node.options.rewind, "SELECT pg_read_binary_file('PG_VERSION')"));
    CHECK_FALSE(logs_in(node.options.replication, "SELECT pg_read_binary_file('PG_VERSION')"));
  }

  // PostgreSQL refuses names that begin with pg_. Neither the error nor the log may contain the
  // password.
  creation.options.rewind.username = "pg_rewinder";
  const auto refused = run(bench.io, creation.steps.create_users());
  CHECK(error_of(refused).find("is reserved") != std::string::npos);
  for (const char* secret : {"secret", "PASSWORD"}) {
    CAPTURE(secret);
    CHECK(error_of(refused).find(secret) == std::string::npos);
    CHECK_FALSE(logs(secret));
  }

  creation.options.post_bootstrap = "sh -c 'echo the dump is incomplete; exit 3'";
  CHECK(error_of(run(bench.io, creation.steps.run_post_bootstrap()))
            .starts_with("post_bootstrap ended with exit status 3; the agent's log has"));
  CHECK(creation.has_logged("exit status 3: the dump is incomplete"));
  // No shell runs the command, so its first word counts as the program.
  creation.options.post_bootstrap = "KEY=seKret load";
  CHECK(error_of(run(bench.io, creation.steps.run_post_bootstrap()))
            .starts_with("post_bootstrap has not run to its end; the agent's log has"));
  // The next attempt finds the program of a killed agent by this variable.
  creation.options.post_bootstrap = "sh -c 'echo in $SPILO_WRITES_TO; exit 3'";
  CHECK(run(bench.io, creation.steps.run_post_bootstrap()).has_error());
  CHECK(creation.has_logged("3: in " + creation.places.data_dir()));
  write_text(creation.places.passfile(), pg::passfile_text(node.options));
  creation.options.post_bootstrap = "sh -c 'case \"$1\" in *secret*) exit 1;; esac; " +
                                    programs_directory() +
                                    "/psql -wXq \"$1\" -c \"CREATE TABLE filled()\"' sh";
  REQUIRE_OK(run(bench.io, creation.steps.run_post_bootstrap()));
  CHECK(node.value("SELECT count(*) FROM filled") == "0");
  REQUIRE_OK(node.stop());
  CHECK(run(bench.io, creation.steps.create_users()).has_error());
  CHECK(run(bench.io, creation.steps.run_post_bootstrap()).has_error());
}

TEST_CASE("a server program that the guard would not recognise is refused") {
  Bench bench;
  auto options = without_server(bench);
  const auto copy = bench.directory / "pgserver";
  fs::copy_file(programs_directory() + "/postgres", copy);
  options.bin_name["postgres"] = copy;
  Parts parts(bench, options);
  CHECK(error_of(run(bench.io, parts.programs.look())).find("Create a link named postgres") !=
        std::string::npos);
}

}  // namespace spilo::test
