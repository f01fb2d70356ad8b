// Tests a standby whose connection to its upstream hangs, although that server answers.
#include <csignal>

#include "pg/node.hpp"
#include "support/flaky_proxy.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("a standby whose connection hangs connects again, and keeps its data") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  FlakyProxy proxy(bench.io, static_cast<std::uint16_t>(a.options.port));
  a.options.connect_address = "127.0.0.1:" + std::to_string(proxy.port());
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.streaming && !view.replays; }));
  const auto server = b.last.postmaster_pid;

  // PostgreSQL ends its WAL receiver in the same way when it follows a new leader.
  const auto receiver = std::atoi(b.value("SELECT pid FROM pg_stat_wal_receiver").c_str());
  REQUIRE(receiver > 1);
  const auto before = proxy.connections();
  proxy.freeze();
  REQUIRE(::kill(receiver, SIGTERM) == 0);
  REQUIRE(b.observe_until([&](const NodeView&) { return proxy.connections() > before; }));
  proxy.strand("");
  proxy.pass();
  // Otherwise the first connection would hold the slot until wal_sender_timeout.
  REQUIRE_OK(a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"));

  for (const auto later : {10s, 61s}) {
    bench.clock.ahead += later;
    CHECK(b.perform(ha::TaskKind::rejoin, a).has_error());
  }
  bench.clock.ahead += 1min;
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK(b.observe_until(Node::streams));
  CHECK(b.last.postmaster_pid == server);
}
