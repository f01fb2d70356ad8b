// supervise_anything: keeps a program running on exactly one of several nodes. It uses libspilo's
// supervisor, which normally keeps exactly one PostgreSQL server writable. Here the program takes
// the place of that server (program.hpp).
//
// Advanced API: see ../README.md. Most programs need only libspilo/embedding.md.
//
//   mkdir -p /tmp/n1 /tmp/n2
//   supervise_anything sqlite:///tmp/demo.db demo n1 /tmp/n1 ./worker --verbose
//   supervise_anything sqlite:///tmp/demo.db demo n2 /tmp/n2 ./worker --verbose
//
// Try to stop, freeze or kill an agent, or the program itself. The program always ends on one node
// before it starts on another. This is true even if its agent is frozen or killed, because a
// separate keeper process ends the program when the lease expires. SIGTERM shuts down the agent and
// the program. `spiloctl -d STORE list SCOPE` shows the nodes.
#include <fcntl.h>
#include <fmt/chrono.h>
#include <fmt/format.h>
#include <sys/file.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/signal_set.hpp>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <string>
#include <vector>

#include "program.hpp"
#include "spilo/config/load.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/supervisor.hpp"
#include "spilo/runtime/system_clock.hpp"

namespace {

using namespace spilo;
using namespace std::chrono_literals;

// Nodes need not ask each other for their WAL positions: there is no data, so no node can be
// behind.
class NoPeers final : public Peers {
 public:
  Async<PeerStatus> probe(NodeName node, std::string, TimePoint) override {
    PeerStatus status;
    status.node = node;
    co_return status;
  }
  Async<FailsafeAnswer> ask_failsafe(NodeName node, std::string, std::string, TimePoint) override {
    FailsafeAnswer answer;
    answer.node = node;
    co_return answer;
  }
};

ha::Identity identity(const std::string& scope, const std::string& name) {
  ha::Identity id;
  id.scope = Scope(scope);
  id.node = NodeName(name);
  id.conn_url = fmt::format("postgres://{}:1/none", name);  // only distinguishes the nodes
  id.copies_without_leader = true;                          // there is nothing to copy
  id.timing = {.ttl = 8s, .loop_wait = 1s, .retry_timeout = 2s};
  id.bootstrap_dcs.set("ttl", 8);
  id.bootstrap_dcs.set("loop_wait", 1);
  id.bootstrap_dcs.set("retry_timeout", 2);
  id.bootstrap_dcs.set("failsafe_mode", false);  // it would need peers to ask
  return id;
}

void log_line(LogLevel level, std::string_view text) {
  fmt::print("{:%T} {}: {}\n", fmt::localtime(std::time(nullptr)), to_text(level), text);
  std::fflush(stdout);
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 6) {
    fmt::print(stderr, "usage: supervise_anything STORE_URL SCOPE NAME DIRECTORY COMMAND…\n");
    return 2;
  }
  // The program of an earlier agent of this node can run until its deadline. This agent must not
  // give up the leader lock before that.
  const auto lock_file = fmt::format("{}/lock", argv[4]);
  const int lock = ::open(lock_file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (lock < 0 || ::flock(lock, LOCK_EX) != 0) {
    std::perror(lock_file.c_str());
    return 1;
  }

  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  StoreRequest request;
  auto options = config::parse_store_url(argv[1]);
  if (options.has_value()) request.options = *options;
  request.options.scope = Scope(argv[2]);
  auto opened = options.has_value() ? open_store(io.get_executor(), clock, request)
                                    : Result<OpenedStore>(options.error());
  if (opened.has_error()) {
    fmt::print(stderr, "supervise_anything: {}\n", opened.error().text());
    return 1;
  }
  example::Program program(
      io.get_executor(), clock, lock, std::vector<std::string>(argv + 5, argv + argc));
  NoPeers peers;
  NoWatchdog watchdog;
  StatusBoard board;
  Supervisor supervisor(Ports{clock, *opened->store, program, peers, program, watchdog, board},
                        identity(argv[2], argv[3]),
                        Logger(LogLevel::info, log_line));

  int status = 1;
  boost::asio::signal_set signals(io, SIGTERM, SIGINT);
  signals.async_wait([&](boost::system::error_code ec, int) {
    if (!ec) supervisor.post(ha::StopAsked{});
  });
  boost::asio::co_spawn(io, supervisor.run(), [&](std::exception_ptr failure, Result<int> ended) {
    if (failure) std::rethrow_exception(failure);
    if (ended.has_value()) status = *ended;
    io.stop();  // otherwise the store keeps waiting for changes
  });
  io.run();
  return status;
}
