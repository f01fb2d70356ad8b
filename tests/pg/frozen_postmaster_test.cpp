// Tests a server whose postmaster is frozen. Its open sessions still answer.
#include <sys/socket.h>

#include <boost/asio/local/stream_protocol.hpp>
#include <cerrno>
#include <csignal>

#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using State = NodeView::Process;

TEST_CASE("a frozen postmaster is hung, although old connections answer") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().running());
  const auto pid = node.observe().postmaster_pid;
  ::kill(pid, SIGSTOP);
  const auto begin = steady();
  CHECK(node.observe_until([](const NodeView& v) { return v.process == State::hung; }));
  std::printf("frozen postmaster: hung after %.0f ms\n", ms_since(begin));
  CHECK(node.last.role == NodeView::Role::primary);
  // A new agent has no open connection to the server, and must notice that the server hangs, too.
  node.agent();
  const auto asked = steady();
  CHECK(node.observe(2s).process == State::hung);
  CHECK(ms_since(asked) < 50'000);
  ::kill(pid, SIGCONT);
  CHECK(node.observe_until([](const NodeView& v) { return v.running(); }));
  ::kill(pid, SIGSTOP);
  REQUIRE_OK(node.stop(ha::StopMode::immediate));
  CHECK_FALSE(node.server_exists());
  CHECK(node.observe().process == State::crashed);
}

TEST_CASE("a primary does not stay hung if each login takes longer than an observation") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("ALTER SYSTEM SET post_auth_delay = 2"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  REQUIRE(node.observe_until([&](auto&) { return node.value("SHOW post_auth_delay") == "2s"; }));
  node.agent();
  REQUIRE(node.observe(1s).process == State::hung);
  CHECK(wait_until([&] { return node.observe(1s).running(); }, 60s));

  REQUIRE_OK(
      node.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE "
               "application_name = 'libspilo' AND pid <> pg_backend_pid()"));
  CHECK(wait_until([&] { return node.observe(1s).answered_late_at != TimePoint{}; }, 60s));
  REQUIRE_OK(node.stop(ha::StopMode::immediate));
}

TEST_CASE("a frozen postmaster is hung, although `listen` has a host name") {
  Bench bench;
  Node node(bench, "n1");
  node.options.listen = "127.1";  // only getaddrinfo() turns this into 127.0.0.1
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto view = node.observe();
  REQUIRE(view.running());
  ::kill(view.postmaster_pid, SIGSTOP);
  CHECK(node.observe_until([](const NodeView& v) { return v.process == State::hung; }));
  REQUIRE_OK(node.stop(ha::StopMode::immediate));
}

TEST_CASE("a frozen postmaster is stopping after its stop has timed out") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().running());
  ::kill(node.observe().postmaster_pid, SIGSTOP);
  REQUIRE(node.observe_until([](const NodeView& v) { return v.process == State::hung; }));
  ha::Task task;
  task.kind = ha::TaskKind::stop;
  task.timeout = 1s;
  CHECK(node.perform(task).has_error());
  CHECK(node.observe(2s).process == State::stopping);
  REQUIRE_OK(node.stop(ha::StopMode::immediate));
}

TEST_CASE("a frozen postmaster is hung, although the queue of its Unix socket is full") {
  using Local = boost::asio::local::stream_protocol;
  Bench bench;
  Node node(bench, "n1");
  node.options.use_unix_socket = true;
  node.options.bootstrap_pg_hba.emplace_back("local all all trust");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto view = node.observe();
  REQUIRE(view.running());
  ::kill(view.postmaster_pid, SIGSTOP);
  const std::string path = bench.directory / (".s.PGSQL." + std::to_string(node.options.port));
  const Local::endpoint address(path);
  const auto size = static_cast<socklen_t>(address.size());
  // A closed connection stays in the queue.
  for (bool full = false; !full;) {
    const int fd = ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    full = ::connect(fd, address.data(), size) != 0;
    if (full) CHECK(errno == EAGAIN);
    ::close(fd);
  }
  CHECK(node.observe_until([](const NodeView& v) { return v.process == State::hung; }));
  ::kill(view.postmaster_pid, SIGCONT);
  CHECK(node.observe_until([](const NodeView& v) { return v.running(); }));
}
