#include "rest/access.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/network_v4.hpp>
#include <boost/asio/ip/network_v6.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "body.hpp"
#include "model/reply_code.hpp"
#include "model/spelling.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::rest {
namespace {

namespace asio = boost::asio;
namespace ip = boost::asio::ip;
using boost::system::error_code;

// How old the last query for a name may be: in the background, and if a client's address is unknown.
// Perhaps the address of this client has just changed.
constexpr Duration known_for = std::chrono::minutes(1);
constexpr Duration unknown_for = std::chrono::seconds(5);
// How long a query may take: in the background, and if a client waits for it. If the first server in
// resolv.conf is down, each query takes 5 s or more.
constexpr Duration longest_query = std::chrono::seconds(30);
constexpr Duration client_patience = std::chrono::seconds(2);

std::optional<ip::address> parse_address(std::string_view text) noexcept {
  error_code ec;
  const auto address = ip::make_address(std::string(text), ec);
  if (ec) return std::nullopt;
  if (address.is_v6() && address.to_v6().is_v4_mapped())
    return ip::address(ip::make_address_v4(ip::v4_mapped, address.to_v6()));
  return address;
}

// True if an entry of an allowlist is a host name, not an address or a network.
bool is_name(const std::string& entry) {
  return !entry.empty() && !parse_address(entry) && !entry.contains('/');
}

asio::awaitable<std::vector<std::string>> ask_system(std::string host) {
  const auto executor = co_await asio::this_coro::executor;
  ip::tcp::resolver resolver(executor);
  auto outcome = co_await resolver.async_resolve(host, "", asio::as_tuple(asio::use_awaitable));
  std::vector<std::string> out;
  if (std::get<0>(outcome)) co_return out;
  for (const auto& entry : std::get<1>(outcome))
    out.push_back(entry.endpoint().address().to_string());
  co_return out;
}

Async<std::vector<std::string>> ask(Resolver& resolver, std::string host) {
  co_return co_await resolver(std::move(host));
}

net::HttpResponse refused(int status, std::string sentence, ReplyCode code = ReplyCode::refused) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "text/html");
  headers.emplace_back(reply_code_header, to_text(code));
  add_error_header(headers, status, code);
  if (status == 401) headers.emplace_back("WWW-Authenticate", "Basic realm=\"Patroni\"");
  return net::HttpResponse(status, std::move(headers), std::move(sentence));
}

std::string cure(const std::string& peer) {
  return fmt::format(
      "Access is denied to this client at {}. Without a configured protection, only the agent's "
      "user and root may change something, over 127.0.0.1. Configure restapi.authentication "
      "(username and password), restapi.verify_client with certfile and cafile, or "
      "restapi.allowlist",
      peer.empty() ? "an unknown address" : peer);
}

bool is_owner_or_root(const Request& request) {
  const auto user = is_loopback(request.peer()) ? request.local_user() : std::nullopt;
  return user && (*user == 0 || *user == ::geteuid());
}

// A web page can point its own host name to this agent (DNS rebinding). The browser then reads with
// its user's address and rights, and sends no header Origin. Only the header Host shows the page.
bool may_be_read_by_page(const Request& request, const std::vector<std::string>& member_hosts) {
  if (request.method() != "GET" || request.tls() || !request.has_header("Host")) return false;
  const auto host = lower_case(host_of(fmt::format("http://{}", request.header("Host"))));
  return !parse_address(host) && host != "localhost" &&
         std::ranges::none_of(member_hosts, [&](auto& own) { return lower_case(own) == host; });
}

}  // namespace

bool is_loopback(std::string_view address) noexcept {
  const auto parsed = parse_address(address);
  return parsed && parsed->is_loopback();
}

bool matches_network(std::string_view address, std::string_view network) noexcept {
  const auto peer = parse_address(address);
  if (!peer) return false;
  if (const auto one = parse_address(network)) return *peer == *one;
  error_code ec;
  if (peer->is_v4()) {
    const auto range = ip::make_network_v4(std::string(network), ec);
    if (ec) return false;
    const auto mask = range.netmask().to_uint();
    return (peer->to_v4().to_uint() & mask) == (range.address().to_uint() & mask);
  }
  const auto range = ip::make_network_v6(std::string(network), ec);
  if (ec) return false;
  return ip::network_v6(peer->to_v6(), range.prefix_length()).network() == range.network();
}

std::string host_of(std::string_view api_url) {
  const auto url = net::Url::parse(api_url);
  return url ? url->host() : std::string();
}

AccessControl::AccessControl(Clock& clock, AccessOptions options, Resolver resolver)
    : clock_(clock),
      options_(std::move(options)),
      resolver_(resolver ? std::move(resolver) : Resolver(ask_system)),
      signatures_(clock) {}

asio::awaitable<void> AccessControl::look_up_names(std::vector<std::string> member_hosts) {
  auto hosts = std::move(member_hosts);
  hosts.insert(hosts.end(), options_.allowlist.begin(), options_.allowlist.end());
  for (const auto& host : hosts) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) co_return;
    if (is_name(host)) co_await look_up(host, known_for, longest_query);
  }
}

asio::awaitable<void> AccessControl::look_up(std::string host, Duration age, Duration patience) {
  const TimePoint now = clock_.now();
  const auto known = known_.find(host);
  if (known != known_.end() && now - known->second.asked_at < age) co_return;
  auto found = co_await with_deadline(clock_, now + patience, ask(resolver_, host));
  Known& entry = known_[host];
  entry.asked_at = now;
  if (found && !found->empty()) entry.addresses = std::move(*found);
}

bool AccessControl::is_known(const std::string& peer, const std::string& host) const {
  const auto known = known_.find(host);
  return known != known_.end() && std::ranges::any_of(known->second.addresses, [&](auto& address) {
           return matches_network(peer, address);
         });
}

asio::awaitable<bool> AccessControl::listed(std::string peer, std::vector<std::string> entries) {
  // First check what needs no name service.
  for (const auto& entry : entries)
    if (matches_network(peer, entry) || is_known(peer, entry)) co_return true;
  for (const auto& entry : entries) {
    if (!is_name(entry)) continue;
    co_await look_up(entry, unknown_for, client_patience);
    if (is_known(peer, entry)) co_return true;
  }
  co_return false;
}

net::HttpResponse AccessControl::check_login(const Request& request, const net::Login& login) {
  using Verdict = SignatureCheck::Verdict;
  const auto given = request.header("Authorization");
  if (given.empty()) return refused(401, "no auth header received");
  if (same_secret(given, login.basic())) return {};

  const auto signature = net::parse_signature(given);
  const auto verdict = signature ? signatures_.use(login, request, *signature) : Verdict::wrong;
  if (verdict == Verdict::valid) return {};
  if (verdict == Verdict::wrong) return refused(401, "not authenticated");

  const auto refusal = refused(401, "the signature has another time, or was used before");
  auto headers = refusal.headers();
  headers.emplace_back(net::time_header, fmt::to_string(signatures_.time_ms()));
  return {refusal.status(), std::move(headers), refusal.body()};
}

asio::awaitable<net::HttpResponse> AccessControl::check(const Request& request,
                                                        std::vector<std::string> member_hosts,
                                                        bool failsafe,
                                                        std::string old_leader) {
  const AccessOptions options = options_;  // a reload may come while names are looked up
  const bool by_list =
      !options.allowlist.empty() || (options.allowlist_include_members && !failsafe);
  const bool by_certificate =
      request.tls() && options.client_certificates != ClientCertificates::none;
  const bool by_password = !options.user.empty();

  // A browser adds its user's password and certificate to the requests of any page.
  if (request.has_header("Origin"))
    co_return refused(403, "Access is denied to web pages: the request has the header Origin");
  if (!by_password && may_be_read_by_page(request, member_hosts))
    co_return refused(403,
                      "Access is denied under this host name, which might be a web page's. Use an "
                      "IP address or restapi.connect_address, or configure restapi.authentication");

  if (by_list) {
    std::vector<std::string> entries = options.allowlist;
    if (options.allowlist_include_members || failsafe)
      entries.insert(entries.end(), member_hosts.begin(), member_hosts.end());
    const bool allowed = co_await listed(request.peer(), std::move(entries));
    if (!allowed) co_return refused(403, "Access is denied");
  }
  if (by_certificate && !request.client_certificate())
    co_return refused(403, "client certificate required", ReplyCode::needs_certificate);
  if (by_password && failsafe && !request.has_header("Authorization")) {
    std::vector<std::string> entries(1, std::move(old_leader));
    const bool leader = co_await listed(request.peer(), std::move(entries));
    if (leader) co_return net::HttpResponse();
  }
  if (by_password) {
    auto refusal = check_login(request, net::Login(options.user, options.password));
    const bool is_wrong = refusal.status() != 0 && refusal.header(net::time_header).empty();
    if (!is_wrong || options.former_password.empty()) co_return refusal;
    co_return check_login(request, net::Login(options.user, options.former_password));
  }
  if (by_list || by_certificate) co_return net::HttpResponse();

  // Members on one machine can run as different users.
  if (failsafe ? is_loopback(request.peer()) : is_owner_or_root(request))
    co_return net::HttpResponse();
  if (failsafe) {
    const bool member = co_await listed(request.peer(), std::move(member_hosts));
    if (member) co_return net::HttpResponse();
  }
  co_return refused(403, cure(request.peer()));
}

}  // namespace spilo::rest
