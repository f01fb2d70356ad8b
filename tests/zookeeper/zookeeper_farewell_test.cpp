// Simulates a ZooKeeper server that is about to close a session. It accepts a client that continues
// this session, and then drops each request without an answer. A real server has done this.
#include <doctest/doctest.h>

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>

#include "zookeeper/zookeeper_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
namespace asio = boost::asio;
using asio::ip::tcp;

namespace {

void put(std::string& out, std::int64_t value, int bytes) {
  for (int i = bytes - 1; i >= 0; --i) out += static_cast<char>(value >> (8 * i) & 0xff);
}
std::int32_t number_at(const std::string& text, std::size_t at) {
  std::uint32_t value = 0;
  for (std::size_t i = 0; i < 4; ++i)
    value = value << 8 | static_cast<unsigned char>(text.at(at + i));
  return static_cast<std::int32_t>(value);
}

// Answers only the requests that the test needs: greetings, `sync`, pings, `exists` and the
// transaction of a renewal. The answers depend on the number of the connection.
class ClosingServer {
 public:
  // The second connection continues the session. `answers`: how many of its requests the server
  // answers. `closes`: whether the server then closes the connection, or only stays silent.
  ClosingServer(asio::io_context& io, int answers, bool closes)
      : acceptor_(io, tcp::endpoint(asio::ip::address_v4::loopback(), 0)),
        last_answers_(answers),
        closes_(closes) {
    accept();
  }
  std::uint16_t port() const { return acceptor_.local_endpoint().port(); }
  int connections = 0;

 private:
  static constexpr int close_session = -11, exists = 3, sync = 9, check = 13, multi = 14,
                       no_node = -101;
  struct Link {
    explicit Link(tcp::socket accepted) : socket(std::move(accepted)) {}
    tcp::socket socket;
    int number = 0;
    bool greeted = false;
    std::string packet;
  };

  void accept() {
    acceptor_.async_accept([this](boost::system::error_code ec, tcp::socket socket) {
      if (ec) return;
      auto link = std::make_shared<Link>(std::move(socket));
      link->number = ++connections;
      read(link);
      accept();
    });
  }
  void read(std::shared_ptr<Link> link) {
    link->packet.resize(4);
    asio::async_read(link->socket, asio::buffer(link->packet), [=, this](auto ec, std::size_t) {
      if (ec) return;
      if (link->packet == "srvr") {  // this connection belongs to no session
        --connections;
        boost::system::error_code ignored;
        asio::write(link->socket, asio::buffer(std::string_view("Mode: standalone\n")), ignored);
        return;
      }
      link->packet.resize(static_cast<std::size_t>(number_at(link->packet, 0)));
      asio::async_read(
          link->socket, asio::buffer(link->packet), [=, this](auto failed, std::size_t) {
            if (failed) return;
            const auto body = std::exchange(link->greeted, true) ? answer(*link) : greeting(*link);
            if (body.empty() && closes_ && link->number == 2) return link->socket.close();
            std::string framed;
            put(framed, static_cast<std::int64_t>(body.size()), 4);
            boost::system::error_code ignored;
            if (!body.empty()) asio::write(link->socket, asio::buffer(framed + body), ignored);
            read(link);
          });
    });
  }
  // The first connection opens session 7. The second continues this session. The third learns that
  // session 7 has ended. The next one opens session 8.
  static std::string greeting(const Link& link) {
    std::string out;
    const bool gone = link.number == 3;
    put(out, 0, 4);
    put(out, gone ? 0 : 60'000, 4);
    put(out, gone ? 0 : link.number < 3 ? 7 : 8, 8);
    put(out, 16, 4);
    return out + std::string(16, 'p') + '\0';
  }
  std::string answer(const Link& link) {
    const auto type = number_at(link.packet, 4);
    if (type == close_session || (link.number == 2 && last_answers_-- <= 0)) return {};
    std::string out = link.packet.substr(0, 4);
    put(out, 1, 8);
    put(out, type == exists ? no_node : 0, 4);
    if (type == sync) out += link.packet.substr(8);  // its path
    if (type == multi) {                             // the result of one `check`, and the end
      put(out, check, 4);
      put(out, 0, 5);
      put(out, -1, 4);
      put(out, 1, 1);
      put(out, -1, 4);
    }
    return out;
  }
  tcp::acceptor acceptor_;
  int last_answers_;
  bool closes_;
};

}  // namespace

TEST_CASE(
    "if the end of a session got no answer, a client that continues it soon learns that it has "
    "ended") {
  int answers = 0;
  bool closes = false;
  SUBCASE("nothing is answered any more") {}
  SUBCASE("one request is") {
    answers = 1;
  }
  SUBCASE("two requests are, and then the end itself is dropped") {
    answers = 2;
  }
  SUBCASE("one request is, and then the connection is closed") {
    answers = 1;
    closes = true;
  }
  ZookeeperWorld w;
  ClosingServer server(w.io, answers, closes);
  auto& store = w.store({ZookeeperWorld::at(server.port())});
  const auto lease = w.renew(store, 60s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  const auto ended = w.end_session(store, 500ms);
  REQUIRE(ended.has_error());
  CHECK_MESSAGE(ended.error().is(errc::ambiguous), ended.error().text());
  // ZooKeeper's client library alone would notice the loss only after two thirds of the session
  // timeout.
  const auto lost = w.renew(store, 60s, 20s);
  REQUIRE(lost.has_error());
  CHECK_MESSAGE(lost.error().is(errc::session_lost), lost.error().text());
  const auto again = w.renew(store, 60s);
  REQUIRE_MESSAGE(again.has_value(), again.error().text());
  CHECK(again->session != lease->session);
  CHECK(server.connections == 4);
}
