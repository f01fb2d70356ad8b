// How the client finds a server that answers: slow or silent name services, and proxies.
#include <doctest/doctest.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "spilo/runtime/system_clock.hpp"
#include "support/run.hpp"
#include "zk_servers.hpp"

namespace spilo::zookeeper {
namespace {

using namespace std::chrono_literals;

// A name service that answers when the test says so.
struct NameService {
  boost::asio::io_context io;
  SystemClock clock{io.get_executor()};
  std::vector<std::pair<std::string, Names::Answer>> questions;
  std::map<std::string, std::string> answers;  // names without an answer wait in `questions`
  std::shared_ptr<Names> names = std::make_shared<Names>(
      io.get_executor(), clock, [this](const std::string& host, Names::Answer answer) {
        const auto known = answers.find(host);
        if (known == answers.end()) {
          questions.emplace_back(host, std::move(answer));
        } else {
          answer({}, {known->second});
        }
      });

  Result<std::vector<Server>> ask(Duration time) {
    return test::run(
        io, names->addresses_of({{"zk1.test", 2181}, {"zk2.test", 2182}}, clock.now() + time));
  }
};

TEST_CASE("while the name service is silent, the last known addresses count, and time is left") {
  NameService service;
  service.answers = {{"zk1.test", "10.0.0.1"}, {"zk2.test", "10.0.0.2"}};
  const auto before = service.ask(1s);
  REQUIRE_MESSAGE(before.has_value(), before.error().text());
  CHECK(to_text(*before) == "10.0.0.1:2181,10.0.0.2:2182");
  service.answers.clear();
  const auto began = service.clock.now();
  const auto silent = service.ask(1s);
  REQUIRE_MESSAGE(silent.has_value(), silent.error().text());
  CHECK(to_text(*silent) == "10.0.0.1:2181,10.0.0.2:2182");
  CHECK(service.clock.now() < began + 900ms);
}

TEST_CASE("a server is heard although a proxy keeps its connection open") {
  using tcp = boost::asio::ip::tcp;
  boost::asio::io_context io;
  SystemClock clock{io.get_executor()};
  tcp::acceptor proxy(io, tcp::endpoint(boost::asio::ip::address_v4::loopback(), 0));
  tcp::socket connection(io);
  proxy.async_accept(connection, [&](auto) { connection.send(boost::asio::buffer("imok", 4)); });
  const std::vector<Server> servers = {{"127.0.0.1", proxy.local_endpoint().port()}};
  const auto heard = test::run(io, hear_any(io.get_executor(), clock, servers, clock.now() + 10s));
  CHECK_MESSAGE(heard.has_value(), heard.error().text());
}

TEST_CASE("an answer of the name service that comes too late helps the next attempt") {
  NameService service;
  const auto first = service.ask(100ms);
  REQUIRE(first.has_error());
  CHECK(first.error().text().find("zk2.test: no answer of the name service") != std::string::npos);
  CHECK(service.ask(100ms).has_error());
  REQUIRE(service.questions.size() == 2);  // each name was asked for only once
  service.questions.back().second({}, {"10.0.0.2"});
  const auto next = service.ask(100ms);
  REQUIRE_MESSAGE(next.has_value(), next.error().text());
  CHECK(to_text(*next) == "10.0.0.2:2182");
}

}  // namespace
}  // namespace spilo::zookeeper
