// A fake etcd server whose answers the test defines.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/read_until.hpp>
#include <boost/asio/streambuf.hpp>
#include <boost/asio/write.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "net/http.hpp"

namespace spilo::test {

// Speaks just enough HTTP for the client. All requests get the same answer, except for GET
// /version.
class FakeEtcd {
  using tcp = boost::asio::ip::tcp;

 public:
  explicit FakeEtcd(boost::asio::io_context& io)
      : acceptor_(io, tcp::endpoint(boost::asio::ip::address_v4::loopback(), 0)) {
    accept();
  }
  net::Url url() const { return net::Url("127.0.0.1", acceptor_.local_endpoint().port()); }
  std::string version = R"({"etcdserver":"3.4.23"})";
  int status = 200;
  std::string cluster = "1";
  int term = 5;
  int revision = 100;
  std::string more;  // members of the answer beside the header
  // Called with the first line of each request before it is answered.
  std::function<void(const std::string&)> on_request = [](const std::string&) {};
  std::vector<std::string> requests;
  // Requests with one of these texts in their first line are answered only after let_go().
  std::vector<std::string> held;
  bool opens_watches = false;  // a watch stays open, and reports nothing
  void let_go() {
    held.clear();
    for (const auto& one : std::exchange(waiting_, {})) one();
  }

 private:
  void accept() {
    acceptor_.async_accept([this](auto ec, tcp::socket socket) {
      if (ec) return;
      read(std::make_shared<tcp::socket>(std::move(socket)));
      accept();
    });
  }
  void read(std::shared_ptr<tcp::socket> link) {
    auto head = std::make_shared<boost::asio::streambuf>();
    boost::asio::async_read_until(*link, *head, "\r\n\r\n", [=, this](auto ec, std::size_t size) {
      if (ec) return;
      std::string text(boost::asio::buffers_begin(head->data()),
                       boost::asio::buffers_end(head->data()));
      const auto length = text.find("Content-Length: ");
      const auto body = length < size ? std::stoul(text.substr(length + 16)) : 0;
      const auto have = text.size() - size;
      boost::asio::async_read(*link,
                              *head,
                              boost::asio::transfer_exactly(body - std::min(body, have)),
                              [=, this](auto failed, std::size_t) {
                                if (!failed) answer(link, text.substr(0, text.find("\r\n")));
                              });
    });
  }
  void answer(std::shared_ptr<tcp::socket> link, const std::string& request) {
    requests.push_back(request);
    on_request(request);
    if (std::ranges::any_of(held,
                            [&](const auto& part) { return request.find(part) != request.npos; }))
      waiting_.push_back([=, this] { reply(link, request); });
    else
      reply(link, request);
  }
  void reply(std::shared_ptr<tcp::socket> link, const std::string& request) {
    if (opens_watches && request.find("/watch") != request.npos) {
      constexpr std::string_view head = "HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n";
      boost::asio::async_write(
          *link, boost::asio::buffer(head), [=, this](auto, std::size_t) { read(link); });
      return;
    }
    const bool asks_version = request.starts_with("GET /version");
    const auto body = asks_version
                          ? version
                          : R"({"header":{"cluster_id":")" + cluster + R"(","revision":")" +
                                std::to_string(revision) + R"(","raft_term":")" +
                                std::to_string(term) + "\"}" + more + "}";
    auto text =
        std::make_shared<std::string>(fmt::format("HTTP/1.1 {} X\r\nContent-Length: {}\r\n\r\n{}",
                                                  asks_version ? 200 : status,
                                                  body.size(),
                                                  body));
    boost::asio::async_write(*link, boost::asio::buffer(*text), [=, this](auto ec, std::size_t) {
      if (!ec) read(link);
    });
  }
  tcp::acceptor acceptor_;
  std::vector<std::function<void()>> waiting_;
};

}  // namespace spilo::test
