// A PostgreSQL node for tests: a controller with its own data directory, on a free port, run as an
// unprivileged user. The destructor ends the server and removes its files. The time limits are long
// enough for a busy machine. A test that succeeds does not wait for them.
#pragma once

#include <doctest/doctest.h>
#include <sys/stat.h>

#include <boost/asio/io_context.hpp>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <sstream>
#include <string>

#include "guard/end_server.hpp"
#include "pg/base/connection.hpp"
#include "pg/controller.hpp"
#include "pg/initdb_once.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/end_postgres.hpp"
#include "support/postgres.hpp"
#include "support/process.hpp"
#include "support/run.hpp"

namespace spilo::test {

inline const bool unprivileged = become_unprivileged();

inline std::string slurp(const std::string& path) {
  std::ifstream in(path);
  std::stringstream out;
  out << in.rdbuf();
  return out.str();
}

inline std::chrono::steady_clock::time_point steady() {
  return std::chrono::steady_clock::now();
}
inline double ms_since(std::chrono::steady_clock::time_point begin) {
  return std::chrono::duration<double, std::milli>(steady() - begin).count();
}

// A clock that a test can put forward with `ahead`. This does not end a wait that has already
// begun.
class LateClock : public Clock {
 public:
  explicit LateClock(Clock& real) : real_(real) {}
  TimePoint now() const noexcept override { return real_.now() + ahead; }
  WallTime wall_now() const noexcept override { return real_.wall_now(); }
  void async_wait(
      TimePoint at,
      boost::asio::any_completion_handler<void(boost::system::error_code)> done) override {
    real_.async_wait(at - ahead, std::move(done));
  }
  Duration ahead{};

 private:
  Clock& real_;
};

struct Bench {  // one event loop for all nodes of a test
  boost::asio::io_context io{1};
  SystemClock real_clock{io.get_executor()};
  LateClock clock{real_clock};
  TempDir directory;
};

class Node {
 public:
  Node(Bench& bench, std::string name) : bench_(bench) {
    options.name = NodeName(name);
    options.scope = Scope("test");
    options.data_dir = bench.directory / name;
    options.log_file = bench.directory / (name + ".log");
    options.pgpass = bench.directory / (name + ".pgpass");
    options.bin_dir = programs_directory();
    options.bin_name["initdb"] = initdb_once();
    options.listen = "127.0.0.1";
    options.port = free_port();
    options.connect_address = "127.0.0.1:" + std::to_string(options.port);
    options.superuser.username = "super";
    options.superuser.password = "super:secret'\\";
    options.replication.username = "replicator";
    options.replication.password = "rep secret";
    options.rewind.username = "rewinder";
    options.rewind.password = "rewind-secret";
    options.bootstrap_pg_hba = {"host all all 127.0.0.1/32 scram-sha-256",
                                "host replication all 127.0.0.1/32 scram-sha-256"};
    options.pg_ctl_timeout = std::chrono::minutes(4);
    options.answer_limit = std::chrono::seconds(50);
    options.parameters = json::Value::object();
    options.parameters.set("unix_socket_directories", bench.directory.path())
        .set("fsync", false)
        .set("shared_buffers", "16MB");
    agent();
  }
  ~Node() {
    controller.reset();
    end_postgres(options.data_dir);
    if (FailureListener::failed)
      std::printf("--- logs of %s\n%s\n%s\n",
                  options.name.str().c_str(),
                  logged.c_str(),
                  slurp(options.log_file).c_str());
  }
  Node(const Node&) = delete;
  Node& operator=(const Node&) = delete;

  // Creates a new agent for the same server, as after a restart of the program.
  void agent() {
    controller.reset();
    changes = 0;
    const Logger logger(LogLevel::debug, [this](LogLevel level, std::string_view text) {
      logged += std::string(to_text(level)) + " " + std::string(text) + "\n";
      if (std::getenv("SPILO_TEST_VERBOSE") != nullptr)
        std::printf("[%s] %s\n", options.name.str().c_str(), std::string(text).c_str());
    });
    controller =
        std::make_unique<pg::PgController>(bench_.io.get_executor(), bench_.clock, options, logger);
    DynamicConfig dynamic;
    dynamic.document = json::Value::object();
    controller->configure(dynamic);
    controller->on_change([this] { ++changes; });
  }

  void use_synchronous_mode() const {
    DynamicConfig dynamic;
    dynamic.document = json::Value::object();
    dynamic.synchronous_mode = true;
    controller->configure(dynamic);
  }

  static bool streams(const NodeView& view) { return view.streaming; }
  NodeView observe(Duration limit = std::chrono::seconds(30)) {
    auto view = run(bench_.io, controller->observe(bench_.clock.now() + limit));
    REQUIRE(view.has_value());
    return *view;
  }
  template <class Condition>
  bool observe_until(Condition condition, Duration limit = std::chrono::seconds(120)) {
    const auto end = bench_.clock.now() + limit;
    while (bench_.clock.now() < end) {
      last = observe();
      if (condition(last)) return true;
      run_until(bench_.io, [] { return false; }, std::chrono::milliseconds(20));
    }
    return false;
  }

  Result<void> perform(ha::Task task) {
    return run(bench_.io, controller->perform(task), std::chrono::seconds(300));
  }
  Result<void> perform(ha::TaskKind kind) {
    ha::Task task;
    task.kind = kind;
    return perform(task);
  }
  Result<void> start_as_primary() {
    ha::Task task;
    task.kind = ha::TaskKind::start;
    task.as_primary = true;
    return perform(task);
  }
  Result<void> perform(ha::TaskKind kind, const Node& upstream) {
    ha::Task task;
    task.kind = kind;
    task.upstream = upstream.as_upstream();
    return perform(task);
  }
  Result<void> stop(ha::StopMode mode = ha::StopMode::fast) {
    ha::Task task;
    task.kind = ha::TaskKind::stop;
    task.mode = mode;
    return perform(task);
  }

  ha::Upstream as_upstream() const {
    ha::Upstream out;
    out.name = options.name;
    out.conn_url = "postgres://" + options.connect_address + "/postgres";
    return out;
  }

  // Opens a connection as the superuser.
  Result<std::unique_ptr<pg::Connection>> session() {
    pg::ConnectParams params;
    params.set("host", "127.0.0.1").set("port", std::to_string(options.port));
    params.set("user", options.superuser.username).set("password", options.superuser.password);
    params.set("dbname", "postgres");
    params.set("options", "-c spilo.internal=on");  // no agent opens the gate of the server module
    const auto deadline = bench_.clock.now() + std::chrono::seconds(50);
    return run(bench_.io, pg::Connection::open(bench_.clock, params, deadline));
  }
  // Runs one statement as the superuser, on a new connection.
  Result<pg::Rows> sql(const std::string& statement) {
    const auto deadline = bench_.clock.now() + std::chrono::seconds(50);
    auto opened = session();
    if (opened.has_error()) return opened.error();
    return run(bench_.io, (*opened)->query(statement, deadline));
  }
  std::string value(const std::string& statement) {
    const auto rows = sql(statement);
    if (rows.has_error()) return rows.error().text();
    return std::string(rows->text(0, 0));
  }

  bool server_exists() const { return guard::server_processes_exist(options.data_dir.c_str()); }

  pg::PgOptions options;
  std::unique_ptr<pg::PgController> controller;
  NodeView last;
  int changes = 0;
  std::string logged;

 private:
  Bench& bench_;
};

// Creates a script that replaces PostgreSQL's program `name`. In `body`, "$real" is the original
// program.
inline std::string stand_in(const Bench& bench, const std::string& name, const std::string& body) {
  const auto path = bench.directory / name;
  std::ofstream(path) << "#!/bin/sh\nreal=" << programs_directory() << "/" << name << "\n" << body;
  REQUIRE(::chmod(path.c_str(), 0700) == 0);
  return path;
}

#define REQUIRE_OK(expression)                                                                  \
  do {                                                                                          \
    const auto& spilo_result = (expression);                                                    \
    const std::string spilo_text = spilo_result.has_error() ? spilo_result.error().text() : ""; \
    INFO(spilo_text);                                                                           \
    REQUIRE(spilo_result.has_value());                                                          \
  } while (false)

// Makes the primary remove all WAL that is older than its latest checkpoint.
inline void forget_wal(Node& primary) {
  REQUIRE_OK(primary.sql("ALTER SYSTEM SET wal_keep_size = 0"));
  REQUIRE_OK(primary.sql("SELECT pg_reload_conf()"));
  for (int i = 0; i < 4; ++i) {
    REQUIRE_OK(primary.sql("SELECT pg_switch_wal() FROM pg_logical_emit_message(false, '', '')"));
    REQUIRE_OK(primary.sql("CHECKPOINT"));
  }
}

// The task that `spiloctl reinit` starts.
inline ha::Task reinit_from(const Node& node) {
  ha::Task task{.kind = ha::TaskKind::rejoin, .upstream = node.as_upstream()};
  task.force = true;
  return task;
}

}  // namespace spilo::test
