#include "zk_servers.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <utility>

#include "runtime/with_deadline.hpp"
#include "zk_link.hpp"

namespace spilo::zookeeper {
namespace asio = boost::asio;
namespace {

using tcp = asio::ip::tcp;

std::string endpoint_text(const std::string& address, std::uint16_t port) {
  const bool is_v6 = address.contains(':');
  return is_v6 ? fmt::format("[{}]:{}", address, port) : fmt::format("{}:{}", address, port);
}

bool is_address(const std::string& host) {
  boost::system::error_code ec;
  asio::ip::make_address(host, ec);
  return !ec;
}

}  // namespace

bool is_numeric(const std::vector<Server>& servers) {
  return std::ranges::all_of(servers, is_address, &Server::host);
}

std::string to_text(const std::vector<Server>& servers) {
  std::string out;
  for (const auto& server : servers)
    out.append(out.empty() ? "" : ",").append(endpoint_text(server.host, server.port));
  return out;
}

TimePoint share_of(const Clock& clock, TimePoint deadline, std::size_t left) {
  const auto now = clock.now();
  return now + (deadline - now) / static_cast<std::int64_t>(left);
}

Names::Names(asio::any_io_executor executor, Clock& clock, Ask ask)
    : resolver_(executor),
      clock_(clock),
      ask_(std::move(ask)),
      news_(std::make_shared<News>(executor, clock)) {
  if (ask_) return;
  ask_ = [this](const std::string& host, Answer answer) {
    resolver_.async_resolve(host,
                            "",
                            [answer = std::move(answer)](boost::system::error_code ec,
                                                         const tcp::resolver::results_type& found) {
                              std::vector<std::string> addresses;
                              for (const auto& result : found)
                                addresses.push_back(result.endpoint().address().to_string());
                              answer(ec, std::move(addresses));
                            });
  };
}

// A question can't be interrupted, so its answer may come after the caller has stopped waiting. The
// next caller then finds the answer. Until then, the name service is not asked for the name again.
void Names::look_up(const std::string& host) {
  Name& name = names_[host];
  if (std::exchange(name.asked, true)) return;
  name.trouble = "no answer of the name service";
  ask_(host,
       [weak = weak_from_this(), host](boost::system::error_code ec,
                                       std::vector<std::string> addresses) {
         const auto self = weak.lock();
         if (!self) return;
         Name& answered = self->names_[host];
         answered.asked = false;
         if (ec) answered.trouble = ec.message();
         if (!ec && !addresses.empty()) answered.addresses = std::move(addresses);
         self->news_->tell();
       });
}

Async<std::vector<Server>> Names::addresses_of(std::vector<Server> servers, TimePoint deadline) {
  const auto self = shared_from_this();
  for (const auto& server : servers) {
    if (is_address(server.host)) {
      names_[server.host].addresses = {server.host};
    } else {
      look_up(server.host);
    }
  }
  const auto is_known = [this](const Server& server) {
    return !names_[server.host].addresses.empty();
  };
  const auto is_asked = [this](const Server& server) { return names_[server.host].asked; };
  const TimePoint half = clock_.now() + (deadline - clock_.now()) / 2;
  while (std::ranges::any_of(servers, is_asked)) {
    const auto until = std::ranges::any_of(servers, is_known) ? half : deadline;
    const auto told = co_await news_->wait(until);
    if (told.has_error() && told.error().is(errc::cancelled)) co_return told.error();
    if (told.has_error()) break;
  }
  std::vector<Server> out;
  std::string troubles;
  for (const auto& server : servers) {
    const Name& name = names_[server.host];
    for (const auto& address : name.addresses) out.push_back(Server{address, server.port});
    if (name.addresses.empty())
      troubles += fmt::format("{}{}: {}", troubles.empty() ? "" : "; ", server.host, name.trouble);
  }
  if (out.empty())
    co_return Error(errc::unavailable,
                    fmt::format("zookeeper: no server has an address: {}", troubles));
  co_return out;
}

namespace {

constexpr std::size_t longest_answer = 2048;

// Reads until it has `enough` bytes, or until the server closes the connection after its answer.
Async<std::string> exchange(asio::any_io_executor executor,
                            Server server,
                            std::string command,
                            std::size_t enough) {
  constexpr auto token = asio::as_tuple(asio::use_awaitable);
  co_await asio::this_coro::throw_if_cancelled(false);
  tcp::socket socket(executor);
  const tcp::endpoint endpoint(asio::ip::make_address(server.host), server.port);
  const auto [refused] = co_await socket.async_connect(endpoint, token);
  if (refused) co_return Error(errc::unavailable, refused.message());
  const auto [unsent, size] = co_await asio::async_write(socket, asio::buffer(command), token);
  if (unsent) co_return Error(errc::unavailable, unsent.message());
  std::string answer(longest_answer, '\0');
  const auto [ended, got] = co_await asio::async_read(
      socket, asio::buffer(answer), asio::transfer_at_least(enough), token);
  if (got == 0) co_return Error(errc::unavailable, ended.message());
  answer.resize(got);
  co_return answer;
}

}  // namespace

Async<std::string> ask_server(asio::any_io_executor executor,
                              Clock& clock,
                              Server server,
                              std::string command,
                              TimePoint deadline) {
  co_return co_await with_deadline(
      clock,
      deadline,
      exchange(executor, std::move(server), std::move(command), longest_answer),
      "no answer in time");
}

Async<void> hear_any(asio::any_io_executor executor,
                     Clock& clock,
                     std::vector<Server> servers,
                     TimePoint deadline) {
  Error last(errc::unavailable, "no server is known");
  for (std::size_t i = 0; i < servers.size(); ++i) {
    const auto share = share_of(clock, deadline, servers.size() - i);
    // Every server answers this command. If it is not in the server's whitelist, the answer says so.
    // Do not wait for the end of the connection: a proxy may keep it open.
    const auto heard = co_await with_deadline(
        clock, share, exchange(executor, servers[i], "ruok", 1), "no answer in time");
    if (heard.has_value()) co_return boost::system::in_place_value;
    if (heard.error().is(errc::cancelled)) co_return heard.error();
    last = heard.error().in(endpoint_text(servers[i].host, servers[i].port));
  }
  co_return last;
}

}  // namespace spilo::zookeeper
