// An agent asks the address of an agent with its own name.
#include "node/own_question.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>

using namespace spilo;

namespace {

class Interface final : public rest::HttpHandler {
 public:
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request) override {
    co_return net::HttpResponse();
  }
};

}  // namespace

TEST_CASE("node: another client's request does not show that the asked address is our own") {
  boost::asio::io_context io(1);
  Interface api;
  node::OwnQuestion own;
  own.serve(api);
  const auto receive = [&](const net::HttpRequest& request) {
    rest::Request head(request, "10.0.0.9", false, false);
    boost::asio::co_spawn(io, own.admit(std::move(head)), boost::asio::detached);
    io.restart();
    io.run();
  };
  net::HttpRequest question("GET", "/patroni");
  own.mark(question);
  const net::HttpRequest health_check("GET", "/patroni");
  receive(health_check);
  CHECK_FALSE(own.came_back());
  receive(question);
  CHECK(own.came_back());
  net::HttpRequest next("GET", "/patroni");
  own.mark(next);
  receive(question);
  CHECK_FALSE(own.came_back());
}
