#include "settings/listen_address.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/ip/address.hpp>
#include <optional>

#include "core/comma_list.hpp"
#include "model/codec.hpp"

namespace spilo::pg {
namespace {

std::optional<boost::asio::ip::address> as_ip_address(const std::string& host) {
  boost::system::error_code error;
  const auto address = boost::asio::ip::make_address(host, error);
  return error ? std::nullopt : std::optional(address);
}

// Whether a server that listens at `hosts` accepts connections for `wanted`.
bool listens_at(std::string_view hosts, const std::string& wanted) {
  const auto* wildcard = wanted.contains(':') ? "::" : "0.0.0.0";
  return std::ranges::any_of(split_list(hosts), [&](const std::string& host) {
    return host == wanted || host == "*" || host == wildcard ||
           (host == "localhost" && wanted == "127.0.0.1");
  });
}

// Returns the entry of `hosts` that other nodes can use instead of `wanted`. Returns `wanted` if it may
// still lead to this server, through DNS or NAT.
std::string reachable_host(const PgOptions& configured,
                           std::string_view hosts,
                           const std::string& wanted) {
  const auto wanted_address = as_ip_address(wanted);
  if (!wanted_address || !std::ranges::contains(split_list(configured.listen), wanted))
    return wanted;
  std::string found;
  for (const auto& host : split_list(hosts)) {
    if (host == "localhost") continue;
    const auto address = as_ip_address(host);
    if (!address) return wanted;
    // A loopback address would lead a node on another machine to its own server.
    const bool usable =
        !address->is_unspecified() && (!address->is_loopback() || wanted_address->is_loopback());
    if (usable && found.empty()) found = host;
  }
  return found.empty() ? wanted : found;
}

}  // namespace

std::string former_url(const PgOptions& configured, std::string_view hosts, int port) {
  auto at = codec::parse_conn_url("postgres://" + configured.connect_address);
  if (!at) return {};
  const bool has_host =
      split_list(hosts) == split_list(configured.listen) || listens_at(hosts, at->host);
  if (has_host && port == configured.port) return {};
  if (!has_host) at->host = reachable_host(configured, hosts, at->host);
  // Another port in connect_address belongs to a proxy or to NAT.
  if (at->port == configured.port) at->port = port;
  return fmt::format("postgres://{}/{}", codec::to_text(*at), configured.database);
}

}  // namespace spilo::pg
