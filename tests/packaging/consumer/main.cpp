// A small program with its own executor, as a user of the installed library would write it. It runs
// an election, uses a store, and creates a node. The election needs the smallest part of the
// library, the node needs all of it.
#include <fmt/format.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <exception>
#include <string>

#include "spilo/config/load.hpp"
#include "spilo/node/node.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/election.hpp"
#include "spilo/runtime/system_clock.hpp"

// No installed header declares this function, with which a node looks for its guard.
namespace spilo {
Result<std::string> find_guard_program();
}

using namespace spilo;
using namespace std::chrono_literals;

namespace {

void rethrow(std::exception_ptr failure) {
  if (failure) std::rethrow_exception(failure);
}

OpenedStore open(boost::asio::io_context& io, Clock& clock, const std::string& file) {
  StoreRequest request;
  request.options = *config::parse_store_url("sqlite://" + file);
  request.options.scope = Scope("demo");
  return open_store(io.get_executor(), clock, request).value();
}

std::string elect(const std::string& file) {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  const auto opened = open(io, clock, file);
  Election::Options options;
  options.self = NodeName("n1");
  Election::Listener listener;
  bool won = false;
  listener.acquired = [&](std::uint64_t token) { won = token > 0; };
  listener.at_risk = [](TimePoint) {};
  listener.lost = [](std::uint64_t, std::string) {};
  Election election(io.get_executor(), *opened.store, clock, options, listener);
  boost::asio::co_spawn(io, election.run(), [&](std::exception_ptr failure, Result<void>) {
    rethrow(failure);
    io.stop();
  });
  while (!won && io.run_one_for(5min) > 0) continue;
  election.stop();
  io.run();
  return won ? "n1 leads with a token" : "no node leads";
}

boost::asio::awaitable<void> write_and_read(dcs::Store& store, Clock& clock, std::string& text) {
  dcs::Transaction change;
  change.require("config", dcs::Condition::absent()).put("config", "{}");
  const auto written = co_await store.commit(std::move(change), clock.now() + 5min);
  const auto seen = co_await store.read(dcs::Freshness::linearizable, clock.now() + 5min);
  text = written.has_error()                   ? written.error().text()
         : seen.has_error()                    ? seen.error().text()
         : seen->find("config")->value == "{}" ? "wrote and read"
                                               : "read something else";
}

std::string use_store(const std::string& file) {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  const auto opened = open(io, clock, file);
  std::string text;
  boost::asio::co_spawn(io, write_and_read(*opened.store, clock, text), rethrow);
  io.run();
  return text;
}

std::string make_node() {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  config::Config configuration;
  configuration.store.scope = Scope("demo");
  Node node(io.get_executor(), clock, std::move(configuration), Logger());
  return "a node of " + node.config().store.scope.str();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  const auto guard = find_guard_program();
  fmt::print("{}\nsqlite: {}\n{}\nguard: {}\n",
             elect(argv[1]),
             use_store(argv[1]),
             make_node(),
             guard.has_value() ? *guard : guard.error().text());
  return 0;
}
