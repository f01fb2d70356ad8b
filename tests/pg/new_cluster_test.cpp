// Tests the steps that create a cluster. Each step can fail, or be repeated.
#include "pg/create/new_cluster.hpp"

#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
namespace fs = std::filesystem;

struct Creation : Parts {
  using Parts::Parts;
  pg::NewCluster steps{options, places, copy, programs, postmaster, session, clock, log, say};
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
            .starts_with("post_bootstrap ended with exit status 3: the dump is incomplete"));
  // The next attempt finds the program of a killed agent by this variable.
  creation.options.post_bootstrap = "sh -c 'echo in $SPILO_WRITES_TO; exit 3'";
  CHECK(error_of(run(bench.io, creation.steps.run_post_bootstrap()))
            .find("in " + creation.places.data_dir()) != std::string::npos);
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
