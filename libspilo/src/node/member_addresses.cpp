#include "member_addresses.hpp"

#include <boost/asio/ip/address.hpp>
#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <utility>

#include "net/http.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo::node {

using namespace std::chrono_literals;

bool has_host_name(const std::string& url) {
  const auto parsed = net::Url::parse(url);
  if (parsed.has_error()) return false;
  boost::system::error_code no_address;
  boost::asio::ip::make_address(parsed->host(), no_address);
  return no_address.failed();
}

boost::asio::awaitable<void> ask_named_members(ClusterView view,
                                               NodeName self,
                                               Peers& peers,
                                               Clock& clock) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (const auto& member : view.members) {
    if (member.name == self || !has_host_name(member.api_url)) continue;
    const bool ends = co_await is_cancelled();
    if (ends) co_return;
    const auto deadline = clock.now() + 2s;
    const auto ignored = co_await peers.probe(member.name, member.api_url, deadline);
    (void)ignored;
  }
}

boost::asio::awaitable<void> keep_addresses(const StatusBoard& board,
                                            Peers& peers,
                                            rest::RestApi& api,
                                            Clock& clock) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (;;) {
    const bool ends = co_await is_cancelled();
    if (ends) co_return;
    // The members close a connection that has been idle for HttpServerOptions::idle_timeout, 30 s.
    // With a shorter pause the connections stay open.
    const bool waited = co_await sleep_until(clock, clock.now() + 20s);
    if (!waited) co_return;
    const auto status = board.get();
    if (!status || !status->cluster) continue;
    auto view = *status->cluster;
    auto self = status->identity.node;
    co_await ask_named_members(std::move(view), std::move(self), peers, clock);
    co_await api.look_up_names();
  }
}

}  // namespace spilo::node
