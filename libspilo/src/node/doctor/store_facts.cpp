#include "doctor/store_facts.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <charconv>

#include "core/base64.hpp"
#include "net/http.hpp"
#include "net/server_certificate.hpp"
#include "net/server_choice.hpp"
#include "rest/access.hpp"

namespace spilo::doctor {
namespace {

using boost::asio::awaitable;

// How a node reaches etcd or Consul. The other kinds of store have no such servers.
struct HttpStore {
  std::vector<net::Url> servers;
  config::TlsFiles tls;
};

HttpStore http_store(const config::StoreOptions& store) {
  HttpStore out;
  const auto take = [&out](const std::vector<std::string>& servers, const config::TlsFiles& tls) {
    for (const auto& server : servers)
      if (const auto url = net::Url::parse(server)) out.servers.push_back(*url);
    out.tls = tls;
  };
  if (const auto* etcd = std::get_if<config::EtcdSection>(&store.section))
    take(etcd->endpoints, etcd->tls);
  if (const auto* consul = std::get_if<config::ConsulSection>(&store.section))
    take(consul->servers, consul->tls);
  return out;
}

net::HttpClientOptions options_of(const config::TlsFiles& tls) {
  return {.tls = {tls.ca_file, tls.cert_file, tls.key_file, tls.key_password, tls.verify}};
}

std::string host_in_address(const std::string& address) {
  return rest::host_of(address.find("://") == address.npos ? "http://" + address : address);
}

// A member that has never started has no URL for clients.
std::string host_of_etcd_member(const json::Value& member) {
  for (const char* key : {"clientURLs", "peerURLs"})
    if (const auto* urls = member.find(key); urls && urls->is_array() && !urls->as_array()->empty())
      return host_in_address(urls->as_array()->front().scalar_text());
  return {};
}

// Questions to one server, on connections that the node's lease does not use.
class StoreProbe {
 public:
  StoreProbe(const boost::asio::any_io_executor& executor,
             Clock& clock,
             const config::TlsFiles& tls,
             net::Url url,
             Duration limit)
      : clock_(clock),
        url_(std::move(url)),
        deadline_(clock.now() + limit),
        own_(executor, clock, options_of(tls)),
        anonymous_(executor, clock, options_of({.ca_file = tls.ca_file, .verify = tls.verify})) {}

  awaitable<StoreServer> ask_etcd(config::EtcdSection etcd, std::string key) {
    StoreServer out{url_.origin()};
    const auto version = co_await document(net::HttpRequest("GET", "/version"));
    out.version = version.get_string("etcdserver");
    if (out.version.empty()) co_return out;
    const std::string api = out.version.starts_with("3.3.") ? "/v3beta/" : "/v3/";

    net::HttpRequest list("POST", api + "cluster/member/list", "{}");
    if (!etcd.username.empty()) {
      auto account = json::Value::object();
      account.set("name", etcd.username).set("password", etcd.password);
      const auto login = co_await document(
          net::HttpRequest("POST", api + "auth/authenticate", json::dump(account)));
      if (login.find("token") != nullptr) list.header("Authorization", login.get_string("token"));
    }
    const auto listed = co_await document(std::move(list));
    if (const auto* members = listed.find("members"); members != nullptr && members->is_array()) {
      for (const auto& one : *members->as_array())
        if (!one.get_bool("isLearner")) out.voter_hosts.push_back(host_of_etcd_member(one));
      out.voters = out.voter_hosts.size();
    }

    auto range = json::Value::object();
    range.set("key", base64("/" + key)).set("count_only", true).set("serializable", true);
    out.open = co_await is_open(net::HttpRequest("POST", api + "kv/range", json::dump(range)));

    const auto variables = co_await document(net::HttpRequest("GET", "/debug/vars"));
    out.election_timeout = election_timeout_in(variables);
    co_return out;
  }

  awaitable<StoreServer> ask_consul(config::ConsulSection consul, std::string key) {
    StoreServer out{url_.origin()};
    const std::string query = consul.dc.empty() ? "" : "?dc=" + net::escaped(consul.dc);
    const auto peers = co_await document(net::HttpRequest("GET", "/v1/status/peers" + query));
    if (!peers.is_array()) co_return out;

    out.voters = peers.as_array()->size();
    for (const auto& peer : *peers.as_array())
      out.voter_hosts.push_back(host_in_address(peer.scalar_text()));
    out.open = co_await is_open(net::HttpRequest("GET", "/v1/kv/" + net::escaped(key) + query));
    co_return out;
  }

 private:
  // Null if the request fails.
  awaitable<json::Value> document(net::HttpRequest request) {
    const auto response = co_await own_.request(url_, std::move(request), deadline_);
    if (response.has_error() || !response->ok()) co_return json::Value();
    auto parsed = json::parse(response->body());
    if (parsed.has_error()) co_return json::Value();
    co_return std::move(*parsed);
  }

  // Credentials in a node's file do not prove that the server requires them.
  awaitable<std::optional<bool>> is_open(net::HttpRequest read) {
    const auto response = co_await anonymous_.request(url_, std::move(read), deadline_);
    std::optional<bool> out;
    if (response.has_value() && response->status() < 500) out = response->ok();
    // The server has just answered with our certificate, and closes the connection without it.
    if (response.has_error() && url_.tls() && clock_.now() < deadline_) out = false;
    co_return out;
  }

  Clock& clock_;
  net::Url url_;
  TimePoint deadline_;
  net::HttpClient own_;
  net::HttpClient anonymous_;
};

}  // namespace

json::Value store_voters_json(const config::StoreOptions& store,
                              const std::vector<StoreServer>& servers) {
  auto out = json::Value::array();
  if (const auto* zookeeper = std::get_if<config::ZookeeperSection>(&store.section))
    for (const auto& server : zookeeper->hosts) out.push(json::Value(host_in_address(server)));
  if (const auto most = std::ranges::max_element(servers, {}, &StoreServer::voters);
      most != servers.end())
    for (const auto& host : most->voter_hosts) out.push(json::Value(host));
  return out;
}

std::optional<Duration> election_timeout_in(const json::Value& variables) {
  const auto* words = variables.find("cmdline");
  if (words == nullptr || !words->is_array()) return {};
  std::string line;
  for (const auto& word : *words->as_array())
    if (const auto* text = word.as_string()) line += *text + " ";

  // A space or "=" comes before the value. The last of two equal options applies.
  constexpr std::string_view option = "-election-timeout";
  const auto at = line.rfind(option);
  if (at == std::string::npos) return {};
  int milliseconds = 0;
  std::from_chars(line.data() + at + option.size() + 1, line.data() + line.size(), milliseconds);
  if (milliseconds <= 0) return {};
  return std::chrono::milliseconds(milliseconds);
}

awaitable<std::vector<StoreServer>> survey_store(Clock& clock,
                                                 config::StoreOptions store,
                                                 Duration limit) {
  std::vector<StoreServer> out;
  const auto* etcd = std::get_if<config::EtcdSection>(&store.section);
  const auto* consul = std::get_if<config::ConsulSection>(&store.section);
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto http = http_store(store);
  auto key = store.scope.str() + "/config";
  if (!store.name_space.empty()) key = store.name_space + "/" + key;

  for (const auto& url : http.servers) {
    StoreProbe probe(executor, clock, http.tls, url, limit / std::ssize(http.servers));
    auto& facts = out.emplace_back();
    if (etcd != nullptr)
      facts = co_await probe.ask_etcd(*etcd, key);
    else
      facts = co_await probe.ask_consul(*consul, key);
  }
  co_return out;
}

Async<std::vector<std::string>> expiring_store_certificates(Clock& clock,
                                                            config::StoreOptions store,
                                                            Duration limit) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto http = http_store(store);
  const auto options = options_of(http.tls);

  std::vector<std::string> out;
  for (const auto& url : http.servers) {
    if (!url.tls()) continue;
    const auto deadline = clock.now() + limit / std::ssize(http.servers);
    const auto expiry = co_await net::server_certificate_expiry(clock, options.tls, url, deadline);
    const auto state = co_await boost::asio::this_coro::cancellation_state;
    if (state.cancelled() != boost::asio::cancellation_type::none) co_return Error(errc::cancelled);
    if (expiry.has_value() && !expiry->empty()) out.push_back(*expiry);
  }
  co_return out;
}

}  // namespace spilo::doctor
