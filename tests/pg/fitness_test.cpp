// Tests that a node finds the libraries and locales that it lacks.
#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

using Lacks = std::vector<std::string>;

Async<void> check_whole_node(Node& node, TimePoint deadline) {
  const auto incomplete = co_await node.controller->check_fitness(deadline);
  if (!incomplete.empty()) co_return Error(errc::unavailable, incomplete);
  co_return Result<void>{};
}

struct FitnessBench : Bench {
  FitnessBench() { install(); }

  // The library of the test is a copy of PostgreSQL's own, so that the test can remove it.
  void install() {
    const auto libdir = pair.a.value("SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'");
    std::filesystem::copy_file(libdir + "/plpgsql.so", library + ".so");
  }
  void uninstall() const { std::filesystem::remove(library + ".so"); }

  void run_in(const std::string& database, const std::string& statement) {
    const auto& options = pair.a.options;
    pg::ConnectParams login;
    login.set("host", "127.0.0.1").set("port", std::to_string(options.port));
    login.set("user", options.superuser.username).set("password", options.superuser.password);
    login.set("dbname", database);
    const auto session = run(io, pg::Connection::open(clock, login, clock.now() + 50s));
    REQUIRE_OK(session);
    REQUIRE_OK(run(io, (*session)->query(statement, clock.now() + 50s)));
  }
  void create_function(const std::string& database, const std::string& file) {
    run_in(database,
           fmt::format("CREATE FUNCTION f() RETURNS language_handler AS {}, 'plpgsql_call_handler' "
                       "LANGUAGE c",
                       pg::sql_literal(file)));
  }

  // What a node lacks after a check on request.
  Lacks checked_on(Node& node) {
    REQUIRE_OK(run(io, check_whole_node(node, clock.now() + 50s)));
    return node.observe().lacks;
  }
  Lacks checked() {
    pair.catch_up();
    return checked_on(pair.b);
  }
  // Lets rounds begin until the replica has found this by itself.
  bool finds(const Lacks& expected) {
    return pair.b.observe_until([&](const NodeView& view) {
      clock.ahead += 1s;
      return view.lacks == expected;
    });
  }
  int count_in_log(const char* text) {
    const auto log = slurp(pair.b.options.log_file);
    int count = 0;
    for (auto at = log.find(text); at != log.npos; at = log.find(text, at + 1)) ++count;
    return count;
  }

  Pair pair{*this};
  const std::string library = directory / "my lib";
};

}  // namespace

TEST_CASE("fitness: a replica notices a new function, a lost library and its repair") {
  FitnessBench bench;
  auto& [primary, replica] = bench.pair;
  CHECK(bench.checked().empty());

  const std::string odd = "host=x \"o'db\"\nä";
  REQUIRE_OK(primary.sql("CREATE DATABASE " + pg::sql_identifier(odd)));
  bench.create_function(odd, bench.library);
  bench.uninstall();
  CHECK(bench.finds({"the library " + bench.library + " (database host=x \"o'db\"?ä)"}));
  bench.install();
  CHECK(bench.finds({}));

  // The function is new in a database that the replica has read before.
  bench.create_function("postgres", bench.library);
  bench.uninstall();
  CHECK(bench.finds({"the library " + bench.library + " (database host=x \"o'db\"?ä and 1 more)"}));
  REQUIRE_OK(primary.sql("DROP DATABASE " + pg::sql_identifier(odd)));
  const Lacks left = {"the library " + bench.library + " (database postgres)"};
  CHECK(bench.finds(left));

  // A primary checks only on request.
  CHECK(primary.observe().lacks.empty());
  CHECK(bench.checked_on(primary) == left);
}

TEST_CASE("fitness: a check follows dynamic_library_path, and finds preloads and locales") {
  FitnessBench bench;
  auto& primary = bench.pair.a;
  REQUIRE_OK(primary.sql("CREATE DATABASE app"));
  REQUIRE_OK(primary.sql("ALTER DATABASE app SET dynamic_library_path = " +
                         pg::sql_literal("$libdir:" + bench.directory.path())));
  bench.create_function("app", "my lib");
  bench.run_in("app", R"(CREATE COLLATION "my order" (locale = 'C');
                         CREATE COLLATION unused (locale = 'C');
                         CREATE TABLE names (name text COLLATE "my order"))");
  CHECK(bench.checked().empty());

  bench.run_in("app",
               "UPDATE pg_collation SET collcollate = 'xx_XX', collctype = 'xx_XX' "
               "WHERE collname = 'my order'; UPDATE pg_collation SET collcollate = 'yy_YY', "
               "collctype = 'yy_YY' WHERE collname = 'unused'");
  REQUIRE_OK(primary.sql("ALTER DATABASE app SET session_preload_libraries = absent"));
  CHECK(bench.checked() ==
        Lacks{"the library absent (preloaded by sessions)", "the locale xx_XX (database app)"});

  REQUIRE_OK(primary.sql("ALTER DATABASE app RESET session_preload_libraries"));
  REQUIRE_OK(
      primary.sql("UPDATE pg_database SET datcollate = 'zz_ZZ', datctype = 'zz_ZZ' "
                  "WHERE datname = 'app'"));
  CHECK(bench.checked() == Lacks{"the locale zz_ZZ (database app)"});
  REQUIRE_OK(primary.sql("DROP DATABASE app"));
  CHECK(bench.checked().empty());
}

TEST_CASE("fitness: a replica opens no session in a database until a commit arrives") {
  FitnessBench bench;
  auto& [primary, replica] = bench.pair;
  REQUIRE_OK(primary.sql("ALTER SYSTEM SET autovacuum = off"));
  REQUIRE_OK(replica.sql("ALTER SYSTEM SET log_connections = on"));
  for (auto* node : {&primary, &replica}) REQUIRE_OK(node->sql("SELECT pg_reload_conf()"));
  REQUIRE_OK(primary.sql("CREATE DATABASE app"));
  bench.create_function("app", bench.library);
  const Lacks missing = {"the library " + bench.library + " (database app)"};
  CHECK(bench.checked().empty());

  const auto before = bench.count_in_log("database=app");
  CHECK(before > 0);
  bench.uninstall();
  CHECK(bench.finds(missing));
  bench.install();
  CHECK(bench.finds({}));
  CHECK(bench.count_in_log("database=app") == before);
}

TEST_CASE("fitness: a round logs in to only one of the databases that lack a locale") {
  FitnessBench bench;
  auto& primary = bench.pair.a;
  bench.create_function("postgres", bench.library);
  for (const char* name : {"d1", "d2", "d3", "d4"})
    REQUIRE_OK(primary.sql(std::string("CREATE DATABASE ") + name));
  REQUIRE_OK(
      primary.sql("UPDATE pg_database SET datcollate = 'zz_ZZ', datctype = 'zz_ZZ' "
                  "WHERE datname LIKE 'd_'"));
  const std::string locale = "the locale zz_ZZ (database d1 and 3 more)";
  const auto began = bench.clock.now();
  CHECK(bench.checked() == Lacks{locale});

  const auto before = bench.count_in_log("zz_ZZ");
  CHECK(before > 0);
  bench.uninstall();
  CHECK(bench.finds({"the library " + bench.library + " (database postgres)", locale}));
  const auto most_rounds = (bench.clock.now() - began) / 15s + 1;
  CHECK(bench.count_in_log("zz_ZZ") - before <= most_rounds);
}
