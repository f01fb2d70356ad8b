// Tests how a primary is stopped, and completes a checkpoint, while one of its replicas hangs.
#include <csignal>
#include <filesystem>
#include <fstream>
#include <thread>

#include "node.hpp"
#include "pair.hpp"
#include "pg/server/postmaster.hpp"
#include "support/process.hpp"

using namespace std::chrono_literals;

namespace spilo::test {
namespace {

// A primary with two replicas. The WAL receiver of one replica is frozen, and the primary has
// written more WAL than the connection can buffer.
struct HungReplica {
  HungReplica() {
    for (auto* node : {&primary, &healthy, &hung}) {
      // Disable the timeout that would end the connection to a hung replica. Without this timeout,
      // a primary that is shut down waits for the replica for ever.
      node->options.parameters.set("wal_sender_timeout", 0);
      node->options.pg_ctl_timeout = 60s;
      node->agent();
    }
    REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(healthy.perform(ha::TaskKind::clone, primary));
    REQUIRE_OK(hung.perform(ha::TaskKind::clone, primary));
    REQUIRE(healthy.observe_until(Node::streams));
    REQUIRE(hung.observe_until(Node::streams));
    receiver = std::stoi(hung.value("SELECT pid FROM pg_stat_wal_receiver"));
    ::kill(receiver, SIGSTOP);
    REQUIRE_OK(
        primary.sql("CREATE TABLE much AS SELECT repeat(md5(i::text), 30) AS text "
                    "FROM generate_series(1, 30000) i"));
  }
  void remember(const ClusterMemory& members) {
    primary.controller->remember(members);
    REQUIRE(primary.observe_until(
        [&](const NodeView& view) { return view.remembered.members == members.members; }));
  }
  bool has_everything(Node& replica) {
    const auto end = primary.observe().checkpoint_end;
    return end != Lsn{} &&
           replica.observe_until([end](const NodeView& view) { return view.received >= end; });
  }

  Bench bench;
  Node primary{bench, "primary"};
  Node healthy{bench, "healthy"};
  Node hung{bench, "hung"};
  pid_t receiver = 0;
};

}  // namespace

TEST_CASE("a replica that hangs does not delay the stop while another member receives WAL") {
  HungReplica cluster;
  cluster.remember({.members = {NodeName("healthy"), NodeName("hung")}});
  REQUIRE_OK(cluster.primary.stop());
  CHECK(cluster.primary.observe().control_state == "shut down");
  CHECK(cluster.has_everything(cluster.healthy));
}

TEST_CASE("a restarted standby stops although its replica has more WAL than it has replayed") {
  Bench bench;
  Pair pair(bench);
  Node last(bench, "n3");
  REQUIRE_OK(last.perform(ha::TaskKind::clone, pair.b));
  pair.b.options.recovery_conf = json::Value::object().set("recovery_min_apply_delay", "1h");
  pair.b.controller->reconfigure(pair.b.options);
  REQUIRE_OK(pair.b.perform(ha::TaskKind::reload));
  REQUIRE_OK(pair.a.sql("CREATE TABLE late AS SELECT 1 AS i"));
  REQUIRE_OK(pair.a.sql("UPDATE late SET i = 2"));
  REQUIRE(
      last.observe_until([&](const NodeView&) { return last.value("SELECT i FROM late") == "2"; }));
  REQUIRE_OK(pair.b.stop());
  REQUIRE_OK(pair.b.perform(ha::TaskKind::start));
  REQUIRE(pair.b.observe_until([&](const NodeView&) {
    return pair.b.value("SELECT bool_or(flush_lsn > sent_lsn) FROM pg_stat_replication") == "t";
  }));
  REQUIRE_OK(pair.b.stop());
}

TEST_CASE("the only member that could lead next gets the end of the log, even if it hangs first") {
  HungReplica cluster;
  cluster.remember({.members = {NodeName("hung")}});
  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  stop.timeout = 5s;
  const auto stopped = cluster.primary.perform(stop);
  REQUIRE(stopped.has_error());
  CHECK(stopped.error().is(errc::timed_out));
  ::kill(cluster.receiver, SIGCONT);
  REQUIRE(cluster.primary.observe_until([](const NodeView& view) { return view.down(); }));
  CHECK(cluster.has_everything(cluster.hung));
}

TEST_CASE("a replica that hangs does not delay a restart") {
  HungReplica cluster;
  REQUIRE_OK(cluster.primary.perform(ha::TaskKind::restart));
  CHECK(cluster.primary.observe().accepts_writes());
  // The log has no sign of a recovery, so the server was shut down in order.
  CHECK(slurp(cluster.primary.options.log_file).find("was interrupted") == std::string::npos);
  ::kill(cluster.receiver, SIGCONT);
  CHECK(cluster.hung.observe_until(Node::streams));
}

TEST_CASE("a logical reader that confirms nothing does not delay the stop") {
  Bench bench;
  Node node(bench, "n1");
  node.options.parameters.set("wal_sender_timeout", 0);
  node.options.pg_ctl_timeout = 60s;
  node.agent();
  DynamicConfig dynamic;
  dynamic.document = *json::parse(R"({"postgresql": {"parameters": {"wal_level": "logical"}}})");
  node.controller->configure(dynamic);
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')"));
  const auto conninfo =
      "host=127.0.0.1 dbname=postgres user=super port=" + std::to_string(node.options.port) +
      " password='super:secret\\'\\\\'";
  const Process reader({programs_directory() + "/pg_recvlogical",
                        "--dbname=" + conninfo,
                        "--slot=reader",
                        "--start",
                        "--file=-"},
                       bench.directory / "reader.log");
  REQUIRE(node.observe_until([&](const NodeView&) {
    return node.value("SELECT state FROM pg_stat_replication") == "streaming";
  }));
  REQUIRE_OK(node.sql("CREATE TABLE t (v text)"));
  const std::string fill = "INSERT INTO t SELECT repeat('x', 100000) FROM generate_series(1, 200)";
  SUBCASE("it has all bytes") {
    reader.freeze();
    REQUIRE_OK(node.sql("INSERT INTO t VALUES ('x')"));
    REQUIRE_OK(node.stop());
  }
  SUBCASE("its connection is full") {
    reader.freeze();
    REQUIRE_OK(node.sql(fill));
    REQUIRE_OK(node.stop());
  }
  SUBCASE("but a reader that keeps up gets the last row") {
    REQUIRE_OK(node.sql("INSERT INTO t VALUES ('the last row')"));
    REQUIRE_OK(node.stop());
    CHECK(wait_until([&] { return reader.log().find("the last row") != std::string::npos; }, 30s));
  }
  CHECK(node.observe().control_state == "shut down");
}

TEST_CASE("a restart does not wait for an archive_command that hangs") {
  Bench bench;
  Node node(bench, "n1");
  const auto hang = bench.directory / "hang";
  std::ofstream(hang).close();
  node.options.parameters.set("archive_mode", "on");
  node.options.parameters.set("archive_command", "while test -e " + hang + "; do sleep 1; done");
  node.options.pg_ctl_timeout = 24h;
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("SELECT pg_switch_wal()"));

  REQUIRE_OK(node.perform(ha::TaskKind::restart));
  CHECK(slurp(node.options.log_file).find("was interrupted") == std::string::npos);

  std::filesystem::remove(hang);
  CHECK(node.observe_until([&](const NodeView&) {
    return node.value("SELECT archived_count > 0 FROM pg_stat_archiver") == "t";
  }));
}

TEST_CASE("a slow logging collector writes the last lines of a stopped server") {
  Bench bench;
  Node node(bench, "n1");
  node.options.parameters.set("logging_collector", true);
  node.options.parameters.set("log_filename", "server.log");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto& data_dir = node.options.data_dir;
  const pid_t postmaster = guard::postmaster_pid(data_dir.c_str());
  pid_t collector = 0;
  for (const pid_t child : pg::children_of(postmaster))
    if (slurp("/proc/" + std::to_string(child) + "/cmdline").find("logger") != std::string::npos)
      collector = child;
  REQUIRE(collector != 0);

  ::kill(collector, SIGSTOP);
  const std::jthread resume([&] {
    wait_until([&] { return pg::process_state(postmaster) == 0; }, 2min);
    ::kill(collector, SIGCONT);
  });
  REQUIRE_OK(node.stop());

  CHECK(slurp(data_dir + "/log/server.log").find("database system is shut down") !=
        std::string::npos);
  CHECK(node.logged.find("left processes behind") == std::string::npos);
}

TEST_CASE("a checkpoint does not wait for a replica that hangs and needs too much WAL") {
  HungReplica cluster;
  auto& primary = cluster.primary;
  REQUIRE_OK(primary.sql("ALTER SYSTEM SET max_slot_wal_keep_size = '1MB'"));
  REQUIRE_OK(primary.sql("ALTER SYSTEM SET wal_keep_size = 0"));
  REQUIRE_OK(primary.sql("SELECT pg_reload_conf()"));
  const auto before = primary.observe().checkpoint_lsn;
  primary.sql("SET statement_timeout = 100; CHECKPOINT");  // only requests the checkpoint
  CHECK(primary.observe_until(
      [before](const NodeView& view) { return view.checkpoint_lsn > before; }));
  const auto lost = [](const NodeView& view) {
    const auto slot = view.slots.find("hung");
    return slot != view.slots.end() && slot->second == Lsn{};
  };
  CHECK(primary.observe_until(lost));
  CHECK(primary.value("SELECT count(*) FROM pg_stat_replication") == "1");
}

}  // namespace spilo::test
