// Tests the hold before a planned stop, and the routers' role and database. The test plays the router, as
// libspilo/src/pg/routers/README.md describes it.
#include <libpq-fe.h>

#include <boost/asio/bind_cancellation_slot.hpp>
#include <optional>

#include "pg/node.hpp"
#include "runtime/cancellation.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;
using doctest::Contains;

class PlainSession {
 public:
  PlainSession(const Node& node,
               const std::string& user,
               const std::string& password,
               const char* database = "spilo_router")
      : pg_(PQsetdbLogin("127.0.0.1",
                         std::to_string(node.options.port).c_str(),
                         nullptr,
                         nullptr,
                         database,
                         user.c_str(),
                         password.c_str()),
            PQfinish) {}

  bool is_open() const { return PQstatus(pg_.get()) == CONNECTION_OK; }
  // The first value of the answer, or the error.
  doctest::String ask(const char* sql) {
    if (!is_open()) return PQerrorMessage(pg_.get());
    const std::unique_ptr<PGresult, decltype(&PQclear)> rows(PQexec(pg_.get(), sql), PQclear);
    return PQntuples(rows.get()) > 0 ? PQgetvalue(rows.get(), 0, 0) : PQerrorMessage(pg_.get());
  }
  // The payload of the next notification. Empty: none has arrived.
  std::string notification() {
    PQconsumeInput(pg_.get());
    const std::unique_ptr<PGnotify, decltype(&PQfreemem)> next(PQnotifies(pg_.get()), PQfreemem);
    return next ? next->extra : "";
  }
  bool sees_hold() { return ask("SELECT pg_try_advisory_xact_lock_shared(1936746860, 1)") == "f"; }
  void drain() { ask("SELECT pg_advisory_unlock_all()"); }

 private:
  std::unique_ptr<PGconn, decltype(&PQfinish)> pg_;
};

struct RoutedPrimary {
  RoutedPrimary() {
    node.controller->on_hold([this](const std::string& step) { steps += (step + "\n").c_str(); });
    REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(node.sql("CREATE ROLE app LOGIN CREATEDB PASSWORD 'app'"));
  }

  void name_router(const std::string& user, const std::string& password) {
    node.options.router.username = user;
    node.options.router.password = password;
    node.controller->reconfigure(node.options);
  }
  void admit_router(const std::string& user = "router", const std::string& password = "first") {
    name_router(user, password);
    node.logged.clear();
    REQUIRE(node.observe_until([this](const NodeView& view) {
      return view.configuration_problem.empty() &&
             node.logged.find("routers can log in") != std::string::npos;
    }));
  }
  bool reports(const std::string& problem) {
    return node.observe_until([&](const NodeView& view) {
      return view.configuration_problem.find(problem) != std::string::npos;
    });
  }
  void set_times(const char* section) {
    node.options.local_document = *json::parse(section);
    node.controller->reconfigure(node.options);
  }

  PlainSession as_app(const char* database = "postgres") const {
    return {node, "app", "app", database};
  }
  PlainSession join() const {
    PlainSession router(node, node.options.router.username, node.options.router.password);
    REQUIRE(router.ask("LISTEN spilo_hold") == "");
    REQUIRE(router.ask("SELECT true FROM pg_advisory_lock_shared(1936746860, 2)") == "t");
    return router;
  }
  // A transaction that is older than a drain_timeout of 100 ms.
  PlainSession long_transaction() const {
    auto session = as_app();
    REQUIRE(session.ask("SET application_name = libspilo; BEGIN; SELECT pg_sleep(0.11)") == "");
    return session;
  }

  void begin(ha::TaskKind kind, ha::HoldMode hold = ha::HoldMode::usual) {
    result.reset();
    steps = "";
    cancellation = std::make_shared<Cancellation>(bench.io.get_executor());
    const ha::Task task{.kind = kind, .checkpoint_first = true, .hold = hold};
    boost::asio::co_spawn(
        bench.io,
        cancellation->watch(node.controller->perform(task)),
        boost::asio::bind_cancellation_slot(
            cancellation->slot(),
            [this](const std::exception_ptr&, const Result<void>& done) { result = done; }));
  }
  void until(const std::function<bool()>& condition) {
    REQUIRE(run_until(bench.io, condition, 2min));
  }
  std::string notified(PlainSession& router) {
    std::string payload;
    until([&] { return !(payload = router.notification()).empty(); });
    return payload;
  }
  doctest::String outcome() {
    until([this] { return result.has_value(); });
    return result->has_value() ? "done" : result->error().text().c_str();
  }

  Bench bench;
  Node node{bench, "n1"};
  doctest::String steps;
  std::shared_ptr<Cancellation> cancellation;
  std::optional<Result<void>> result;
};

}  // namespace

TEST_CASE_FIXTURE(RoutedPrimary, "routers: the agent creates their access, and adopts nothing") {
  node.observe();
  REQUIRE_OK(node.sql("ALTER ROLE super SET log_statement = 'all'"));
  name_router("app", "other");
  CHECK(reports("the agent has not created the role \"app\""));

  auto app = as_app();
  CHECK(app.ask("ALTER ROLE app SET spilo.router = 1") == Contains("permission denied"));
  REQUIRE(app.ask("CREATE DATABASE spilo_router") == "");
  REQUIRE(app.ask("COMMENT ON DATABASE spilo_router IS 'Created by libspilo for its routers'") ==
          "");
  name_router("router", "first");
  CHECK(reports("the agent has not created the database spilo_router"));
  CHECK(node.value("SELECT to_regrole('router') IS NULL") == "t");
  REQUIRE(app.ask("DROP DATABASE spilo_router") == "");

  // An agent that is killed after its first statement leaves this database.
  REQUIRE_OK(
      node.sql("CREATE DATABASE spilo_router ALLOW_CONNECTIONS false CONNECTION LIMIT 1936746860"));
  admit_router();
  admit_router("router", "second-secret");
  CHECK_FALSE(PlainSession(node, "router", "first").is_open());
  CHECK(join().ask("CREATE TEMP TABLE t ()") == Contains("permission denied"));

  admit_router("ro'ut\"er $$ %s", "third-secret'\\ä");
  CHECK_FALSE(PlainSession(node, "router", "second-secret").is_open());
  CHECK(join().ask("CREATE TABLE public.t ()") == Contains("permission denied"));
  CHECK(slurp(node.options.log_file).find("d-secret") == std::string::npos);
  CHECK(node.value("SELECT to_regnamespace('spilo') IS NULL") == "t");

  // Correct objects are not written again. The end of a reported problem shows the end of that check.
  const auto account = node.options.router;
  name_router("app", "other");
  REQUIRE(reports("has not created"));
  node.logged.clear();
  name_router(account.username, account.password);
  REQUIRE(node.observe_until([](const auto& view) { return view.configuration_problem.empty(); }));
  CHECK(node.logged.find("routers can log in") == std::string::npos);
}

TEST_CASE_FIXTURE(RoutedPrimary, "routers: they get the secrets of ordinary, valid logins only") {
  admit_router();
  REQUIRE_OK(node.sql(R"(
    CREATE ROLE expired LOGIN PASSWORD 'p' VALID UNTIL '2001-01-01';
    CREATE ROLE expiring LOGIN PASSWORD 'p' VALID UNTIL '2999-01-01';
    CREATE ROLE disabled PASSWORD 'p';
    CREATE ROLE without_password LOGIN;
    CREATE ROLE dba LOGIN NOINHERIT PASSWORD 'p' IN ROLE super;
    CREATE ROLE deputy LOGIN NOINHERIT PASSWORD 'p' IN ROLE dba;
    CREATE ROLE loader LOGIN PASSWORD 'p' IN ROLE pg_read_server_files)"));
  auto router = join();
  const char* all = "SELECT string_agg(username, ' ' ORDER BY username) FROM spilo.logins()";
  CHECK(router.ask(all) == "app expiring");
  CHECK(router.ask("SELECT secret FROM spilo.logins()") == Contains("SCRAM-SHA-256$"));

  const char* allow = "INSERT INTO spilo.privileged_logins VALUES ('dba'), ('expired')";
  CHECK(router.ask(allow) == Contains("permission denied"));
  CHECK(PlainSession(node, "super", node.options.superuser.password).ask(allow) == "");
  CHECK(router.ask(all) == "app dba expiring");

  // A comparison of each pair of roles would take minutes.
  REQUIRE_OK(
      node.sql("DO $$ BEGIN FOR n IN 1..20000 LOOP EXECUTE format('CREATE ROLE r%s LOGIN PASSWORD "
               "%L', n, 'md5' || md5('')); END LOOP; END $$"));
  CHECK(router.ask("SET statement_timeout = '10s'") == "");
  CHECK(router.ask("SELECT count(*) FROM spilo.logins()") == "20003");
}

TEST_CASE_FIXTURE(RoutedPrimary,
                  "hold: a planned stop waits for all routers, and for no other role") {
  admit_router();
  set_times(R"({"drain_timeout": 8})");
  auto first = join();
  auto second = join();

  auto app = as_app();
  CHECK(as_app("spilo_router").ask("SELECT") == Contains("permission denied"));
  CHECK(app.ask("DROP DATABASE spilo_router") == Contains("must be owner"));
  CHECK(app.ask("SELECT pg_advisory_lock(1936746860, 1), pg_advisory_lock_shared(1936746860, 2), "
                "pg_notify('spilo_hold', '{}')") == "");
  CHECK_FALSE(first.sees_hold());

  begin(ha::TaskKind::restart);
  CHECK(notified(first) ==
        R"({"drain_ms":8000,"longest_drain_ms":15000,"limit_ms":30000,"upgrade":false})");
  first.drain();
  until([&] { return app.ask("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1"; });
  CHECK(first.sees_hold());
  second.drain();
  CHECK(outcome() == "done");
  CHECK(steps ==
        "asking 2 routers to hold new transactions\nthe routers have no open transaction\n");

  // Without routers, a long transaction is named and not awaited.
  set_times(R"({"drain_timeout": 0.1})");
  app = long_transaction();
  begin(ha::TaskKind::restart);
  CHECK(outcome() == "done");
  CHECK(steps == Contains("the server has 1 long transaction: pid "));
  CHECK(steps != Contains("waiting"));

  // A frozen router costs the drain time.
  first = join();
  begin(ha::TaskKind::stop, ha::HoldMode::upgrade);
  CHECK(notified(first) ==
        R"({"drain_ms":100,"longest_drain_ms":15000,"limit_ms":600000,"upgrade":true})");
  CHECK(outcome() == "done");
  CHECK(steps == Contains("a router has not drained"));
}

TEST_CASE_FIXTURE(RoutedPrimary, "hold: long transactions get time, or call the stop off") {
  admit_router();
  set_times(R"({"drain_timeout": "100ms", "long_transaction_timeout": "100ms"})");
  auto router = join();
  auto app = long_transaction();
  begin(ha::TaskKind::stop, ha::HoldMode::no_terminate);
  CHECK(outcome() ==
        Contains(R"(user "app", database "postgres", application "libspilo", idle in)"));
  CHECK(result->error().is(errc::cancelled));
  CHECK(app.ask("COMMIT") == "");
  CHECK(router.notification().empty());

  begin(ha::TaskKind::stop, ha::HoldMode::no_terminate);
  notified(router);
  CHECK(outcome() == Contains("a router has not drained"));
  until([&] { return !router.sees_hold(); });

  set_times(R"({"drain_timeout": "100ms", "long_transaction_timeout": 10})");
  app = long_transaction();
  begin(ha::TaskKind::stop);
  until([&] { return steps == Contains("waiting up to 10 s for 1 long transaction"); });
  CHECK_FALSE(router.sees_hold());
  CHECK(app.ask("COMMIT") == "");
  CHECK(outcome() == "done");
  CHECK(steps != Contains("the server has"));
}

TEST_CASE_FIXTURE(RoutedPrimary, "hold: a router gets more time while it renews its request") {
  admit_router();
  set_times(R"({"drain_timeout": "100ms", "hold_timeout": 600})");
  auto router = join();
  const auto ask_for_time = [&] {
    router.ask(
        "SELECT pg_advisory_lock_shared(1936746859, "
        "((extract(epoch FROM clock_timestamp()) * 10)::int8 % 1000000000)::int)");
  };

  begin(ha::TaskKind::stop, ha::HoldMode::no_terminate);
  until([&] {
    ask_for_time();
    return router.sees_hold();
  });
  const auto held = bench.clock.now();
  until([&] {
    ask_for_time();
    return result.has_value() || bench.clock.now() > held + 500ms;
  });
  CHECK_FALSE(result.has_value());
  // The router still has its locks, as a frozen one would.
  CHECK(outcome() == Contains("a router has not drained"));
}

TEST_CASE_FIXTURE(RoutedPrimary, "hold: it never delays fencing, and ends without the agent") {
  admit_router();
  set_times(R"({"drain_timeout": 8})");
  auto router = join();  // it never drains

  // The rule lease-expiring cancels a planned stop, and begins a plain one.
  begin(ha::TaskKind::stop);
  notified(router);
  until([&] { return router.ask("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1"; });
  cancellation->emit();
  CHECK(outcome() == Contains("cancelled"));
  INFO("the task has ended before its wait in PostgreSQL");
  CHECK(router.ask("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1");
  steps = "";
  REQUIRE_OK(node.stop());
  CHECK(steps == "");

  // Without that rule, the lease limits the drain.
  REQUIRE_OK(node.start_as_primary());
  router = join();
  begin(ha::TaskKind::stop);
  until([&] { return steps == Contains("asking 1 router"); });
  const auto asked = bench.clock.now();
  node.controller->may_write_until(asked + 1s);
  until([&] { return steps == Contains("The stop terminates"); });
  CHECK(bench.clock.now() < asked + 8s);
  CHECK(outcome() == "done");

  // The agent is frozen while this thread waits in libpq.
  node.controller->may_write_until(TimePoint::max());
  REQUIRE_OK(node.start_as_primary());
  router = join();
  begin(ha::TaskKind::stop);
  notified(router);
  router.drain();
  CHECK(router.sees_hold());
  CHECK(router.ask("SET lock_timeout = '2min'; SELECT true FROM "
                   "pg_advisory_xact_lock_shared(1936746860, 1)") == "t");
  CHECK(outcome() == "done");
}

}  // namespace spilo::test
