#include "rest/socket_owner.hpp"

#include <doctest/doctest.h>
#include <sys/fsuid.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>

TEST_CASE("socket owner: an open connection has its user, a closed one has none") {
  using boost::asio::ip::make_address;
  using boost::asio::ip::tcp;
  const uid_t user = ::geteuid() == 0 ? 4711 : ::geteuid();

  for (const auto& [listen, connect] : {std::pair("127.0.0.1", "127.0.0.1"),
                                        std::pair("127.0.0.1", "::ffff:127.0.0.1"),
                                        std::pair("::ffff:127.0.0.1", "127.0.0.1"),
                                        std::pair("::1", "::1")}) {
    const std::string ends = std::string(connect) + " to " + listen;
    CAPTURE(ends);
    boost::asio::io_context io;
    tcp::acceptor acceptor(io);
    tcp::socket client(io);
    try {
      acceptor = tcp::acceptor(io, tcp::endpoint(make_address(listen), 0));
      ::setfsuid(user);
      client.connect(tcp::endpoint(make_address(connect), acceptor.local_endpoint().port()));
    } catch (const boost::system::system_error&) {
      CHECK(ends.find(':') != ends.npos);  // a machine may lack IPv6
      client.close();
    }
    ::setfsuid(::geteuid());
    if (!client.is_open()) continue;

    const auto server = acceptor.accept();
    const auto from = server.remote_endpoint();
    const auto to = server.local_endpoint();
    CHECK(spilo::rest::socket_owner(from, to) == user);
    CHECK(spilo::rest::socket_owner_in_proc(from, to) == user);
    // A socket that listens is no client.
    CHECK_FALSE(spilo::rest::socket_owner(to, tcp::endpoint(to.address(), 1)).has_value());
    client.close();
    CHECK_FALSE(spilo::rest::socket_owner(from, to).has_value());
    CHECK_FALSE(spilo::rest::socket_owner_in_proc(from, to).has_value());
  }
}
