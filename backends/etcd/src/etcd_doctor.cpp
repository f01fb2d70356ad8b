#include "etcd_doctor.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "core/base64.hpp"
#include "model/dynamic_config.hpp"
#include "model/etcd_version.hpp"
#include "net/http.hpp"

namespace spilo::doctor {
namespace {

using boost::asio::awaitable;

// A member that has never started has no URL for clients.
std::string address_of_member(const json::Value& member) {
  for (const char* key : {"clientURLs", "peerURLs"})
    if (const auto* urls = member.find(key); urls && urls->is_array() && !urls->as_array()->empty())
      return urls->as_array()->front().scalar_text();
  return {};
}

awaitable<StoreServer> ask_server(StoreProbe& probe, json::Value settings, std::string key) {
  StoreServer out;
  const auto version = co_await probe.document(net::HttpRequest("GET", "/version"));
  out.version = version.get_string("etcdserver");
  if (out.version.empty()) co_return out;
  const std::string api = out.version.starts_with("3.3.") ? "/v3beta/" : "/v3/";

  net::HttpRequest list("POST", api + "cluster/member/list", "{}");
  if (!settings.get_string("username").empty()) {
    auto account = json::Value::object();
    account.set("name", settings.get_string("username"))
        .set("password", settings.get_string("password"));
    const auto login = co_await probe.document(
        net::HttpRequest("POST", api + "auth/authenticate", json::dump(account)));
    if (login.find("token") != nullptr) list.header("Authorization", login.get_string("token"));
  }
  const auto listed = co_await probe.document(std::move(list));
  if (const auto* members = listed.find("members"); members != nullptr && members->is_array()) {
    for (const auto& one : *members->as_array())
      if (!one.get_bool("isLearner")) out.voter_addresses.push_back(address_of_member(one));
    out.voters = out.voter_addresses.size();
  }

  auto range = json::Value::object();
  range.set("key", base64("/" + key)).set("count_only", true).set("serializable", true);
  out.open = co_await probe.is_open(net::HttpRequest("POST", api + "kv/range", json::dump(range)));

  const auto variables = co_await probe.document(net::HttpRequest("GET", "/debug/vars"));
  out.election_timeout = etcd::election_timeout_in(variables);
  co_return out;
}

void check_members(Findings& out, const std::vector<StoreServer>& servers) {
  std::set<std::string> versions;
  for (const auto& server : servers)
    if (server.version.empty())
      out.skip(check::store_version,
               server.url + " does not tell its version.",
               "Start that server, or remove it from the node's file.");
    else if (versions.insert(server.version).second && revokes_valid_leases(server.version))
      out.add(check::store_version,
              fmt::format("etcd {} can revoke valid leases after a disk has hung.", server.version),
              "Update to etcd 3.4.31, 3.5.13 or later.");

  const auto voters = std::ranges::max(servers, {}, &StoreServer::voters).voters.value_or(0);
  if (servers.size() < voters)
    out.add(check::store_hosts,
            fmt::format("etcd has {} members, but the node's file lists {}. The agent must notice "
                        "which server hangs or was replaced.",
                        voters,
                        servers.size()),
            "List each member in etcd3.hosts, and no load balancer.");
}

// An election of etcd takes up to two election timeouts. It must fit well between two renewals, and
// end before the standbys revoke the lock of a silent leader.
void check_timing(Findings& out,
                  const DynamicConfig& config,
                  const std::vector<StoreServer>& servers) {
  using namespace std::chrono_literals;
  constexpr Duration etcd_default = 1s;
  auto limit = config.timing.ttl / 10;
  if (config.silence_timeout > Duration{}) limit = std::min(limit, config.silence_timeout / 2);
  const auto fix = fmt::format(
      "Restart each member in turn with --election-timeout={} --heartbeat-interval={} --pre-vote. "
      "With spilo-setup, install the newest bundles first: they set these.",
      limit / 1ms,
      limit / 5ms);

  for (const auto& server : servers) {
    if (server.version.empty() || server.voters < 3u) continue;
    if (server.election_timeout > limit)
      out.add(check::store_timing,
              fmt::format("etcd {} has an election timeout of {} ms. The loss of etcd's leader can "
                          "delay a failover, or stop the primary.",
                          server.url,
                          *server.election_timeout / 1ms),
              fix);
    else if (!server.election_timeout && etcd_default > limit)
      out.skip(check::store_timing,
               fmt::format("etcd {} shows no election timeout on its command line. The default of "
                           "1000 ms is too long for this cluster.",
                           server.url),
               fix);
  }
}

void check_etcd(Findings& out,
                const json::Value&,
                const std::vector<StoreServer>& servers,
                const DynamicConfig* config) {
  if (servers.empty()) {
    for (const auto& one :
         {check::store_members, check::store_version, check::store_open, check::store_tls})
      out.skip(one, "The node finds its store through SRV records.", "Check this by hand.");
    return;
  }
  check_members(out, servers);
  if (config != nullptr) check_timing(out, *config, servers);
}

}  // namespace
}  // namespace spilo::doctor

namespace spilo::etcd {

const doctor::StoreDoctor store_doctor{.ask = doctor::ask_server, .check = doctor::check_etcd};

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

}  // namespace spilo::etcd
