// A name service that does not answer. The resolver's thread then waits for up to half a minute, and
// no caller may wait that long for it.
#include <doctest/doctest.h>

#include <boost/asio/io_context.hpp>

#include "net/http_peers.hpp"
#include "pg/base/probe.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/fixed_server.hpp"
#include "support/host_names.hpp"
#include "support/run.hpp"

using namespace spilo;
using namespace std::chrono_literals;

TEST_CASE("no caller waits for a name service that does not answer") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  pg::ConnectParams where;
  where.set("host", "silent.example").set("port", "5432");
  const test::SilentNames silence;
  SUBCASE("the question whether a server accepts connections") {
    const auto there =
        test::run(io, pg::accepts_connections(clock, where, clock.now() + 200ms), 10s);
    CHECK(there.error().is(errc::timed_out));
  }
  SUBCASE("a connection") {
    const auto opened = test::run(io, pg::Connection::open(clock, where, clock.now() + 200ms), 10s);
    CHECK(opened.error().is(errc::timed_out));
  }
}

TEST_CASE("a lookup for later use does not delay a connection") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  test::FixedServer server(io, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n");
  net::HttpClient client(io.get_executor(), clock, net::HttpClientOptions());
  const test::SilentNames silence;
  client.keep_address(net::Url("silent.example", 2379));
  // The C library takes this short form of an address, which Asio takes for a name.
  const net::Url url("127.1", server.port());
  const auto answer =
      test::run(io, client.request(url, net::HttpRequest("GET", "/"), clock.now() + 5s), 10s);
  CHECK_MESSAGE(answer.has_value(), answer.error().text());
}

// An election waits for an answer for a second.
TEST_CASE("a member whose address is known is asked at once without the name service") {
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  test::FixedServer member(io, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n");
  net::HttpPeers peers(io.get_executor(), clock, net::HttpPeersOptions());
  const auto url = "http://n2.example:" + std::to_string(member.port()) + "/patroni";
  const auto is_asked = [&] {
    const auto status = test::run(io, peers.probe(NodeName("n2"), url, clock.now() + 60s), 10s);
    CAPTURE(status->problem);
    CHECK(status->problem.starts_with("its answer is not JSON"));
  };
  is_asked();
  const test::SilentNames silence;
  SUBCASE("") {}
  SUBCASE("after a reload") {
    CHECK(peers.reconfigure(net::HttpPeersOptions()).has_value());
  }
  is_asked();
}

TEST_CASE("a handshake needs no name service after the first one, and wakes no listener") {
  using boost::asio::ip::tcp;
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  net::HttpPeers peers(io.get_executor(), clock, net::HttpPeersOptions());
  tcp::acceptor listener(io, {boost::asio::ip::address_v4::loopback(), 0});
  const auto port = listener.local_endpoint().port();
  const auto handshake = [&](const char* host, Duration limit) {
    return test::run(io, peers.handshake(host, port, clock.now() + limit), 60s);
  };
  const auto answers = [&] {
    const auto answered = handshake("n2.example", 30s);
    return answered.has_value() && *answered;
  };
  CHECK(answers());

  const test::SilentNames silence;
  constexpr int probes = 20;
  for (int sent = 0; sent < probes; ++sent) CHECK(answers());
  // A probe is completed if this process stalls for 200 ms.
  listener.non_blocking(true);
  int accepted = 0;
  for (boost::system::error_code ec; listener.accept(ec).is_open();) ++accepted;
  CHECK(accepted < probes / 2);

  listener.close();
  CHECK(answers());                                      // a refusal
  CHECK(handshake("silent.example", 50ms).has_error());  // no silence of that machine
}

TEST_CASE("one lost handshake does not move the probes to a name's other address") {
  using boost::asio::ip::tcp;
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  net::HttpPeers peers(io.get_executor(), clock, net::HttpPeersOptions());

  // The kernel drops handshakes while a listener's queue is full. Without IPv6, ::1 fails anyway.
  tcp::acceptor lossy(io, {boost::asio::ip::address_v4::loopback(), 0}), dead(io);
  tcp::socket first(io), second(io);
  lossy.listen(0);
  first.connect(lossy.local_endpoint());
  const tcp::acceptor steady(io, {boost::asio::ip::address_v4::loopback(), 0});
  const auto port = steady.local_endpoint().port();
  const tcp::endpoint other(boost::asio::ip::address_v6::loopback(), port);
  if (boost::system::error_code ec; !dead.open(tcp::v6(), ec) && !dead.bind(other, ec)) {
    dead.listen(0);
    second.connect(other);
  }

  const auto answers = [&] {
    const auto answered = test::run(io, peers.handshake("localhost", port, clock.now() + 10s));
    return answered.has_value() && *answered;
  };
  bool has_ended = false;
  boost::asio::co_spawn(
      io,
      peers.handshake("localhost", lossy.local_endpoint().port(), clock.now() + 200ms),
      [&](const std::exception_ptr&, const Result<bool>&) { has_ended = true; });
  CHECK(answers());
  REQUIRE(test::run_until(io, [&] { return has_ended; }, 60s));
  CHECK(answers());
}
