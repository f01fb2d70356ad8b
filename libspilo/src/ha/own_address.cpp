// The address that this node publishes for its server. A changed address in the configuration
// applies only after the server's next restart.
#include "../core/comma_list.hpp"
#include "plan.hpp"
#include "spilo/core/json.hpp"
#include "spilo/model/codec.hpp"

namespace spilo::ha {
namespace {

// Whether a server with these `listen_addresses` accepts connections for the host in `url`.
bool listens_at(std::string_view addresses, const std::string& url) {
  const auto at = codec::parse_conn_url(url);
  return at && std::ranges::any_of(split_list(addresses), [&](const std::string& address) {
           const bool is_v6 = at->host.find(':') != std::string::npos;
           return address == at->host || address == "*" || address == (is_v6 ? "::" : "0.0.0.0") ||
                  (address == "localhost" && at->host == "127.0.0.1");
         });
}

// Whether the server listens at the address in the configuration. A running server that does not
// report its settings might still listen at its old address.
bool has_moved(const Identity& identity, const Facts& facts) {
  const auto& node = *facts.node;
  if (node.down()) return true;
  if (!facts.node_current() || !node.running() || !node.problem.empty()) return false;
  const auto& pending = node.pending_restart_reason;
  const auto* hosts = pending.find("listen_addresses");
  return pending.find("port") == nullptr &&
         (hosts == nullptr || listens_at(hosts->get_string("old_value"), identity.conn_url));
}

// Returns the configured address, with the server's present port if a change of that port is pending.
std::string with_running_port(const Identity& identity, const Facts& facts) {
  auto url = identity.conn_url;
  const auto* port = facts.node->pending_restart_reason.find("port");
  if (port == nullptr) return url;
  const auto next = fmt::format(":{}/", port->get_string("new_value"));
  if (const auto at = url.rfind(next); at != std::string::npos)
    url.replace(at, next.size(), fmt::format(":{}/", port->get_string("old_value")));
  return url;
}

}  // namespace

void note_server_url(const Identity& identity, Facts& facts) {
  if (!facts.node) return;
  const auto& node = *facts.node;
  if (has_moved(identity, facts)) {
    facts.server_url = identity.conn_url;
    if (!node.down()) facts.running_url = identity.conn_url;
  } else if (facts.node_current() && node.running() && node.problem.empty() &&
             facts.server_url == identity.conn_url) {
    // The server was down, but has returned at its old address: `pg_ctl restart` keeps the old options.
    facts.server_url =
        facts.running_url.empty() ? with_running_port(identity, facts) : facts.running_url;
  } else if (facts.server_url.empty() && facts.cluster && node.running()) {
    // This agent has started beside a server with a pending address. Keep the address from the store,
    // because the agent publishes the configured address as soon as the server is down.
    facts.running_url = conn_url(identity, facts);
  }
}

std::string conn_url(const Identity& identity, const Facts& facts) {
  if (!facts.node || !facts.cluster || has_moved(identity, facts)) return identity.conn_url;
  // Prefer the address that this agent has saved: the store may have none, or an older one.
  if (!facts.server_url.empty()) return facts.server_url;
  const auto* published = facts.cluster->member(identity.node);
  // The previous agent also published the configured address while the server was down. So that
  // address in the key does not show that the server listens there.
  if (published != nullptr && !published->conn_url.empty() &&
      published->conn_url != identity.conn_url)
    return published->conn_url;
  const auto& term = facts.cluster->term;
  // The address in `term` belongs to the server that has led. Another machine with this name must not
  // publish it: the members would take its agent for the agent of that server.
  const auto& node = *facts.node;
  const bool has_led = facts.lock_granted != dcs::Version{} ||
                       (node.accepts_writes() && node.problem.empty() && !node.never_led &&
                        !node.remembered.led_server.empty());
  if (has_led && term.holder == identity.node && !term.conn_url.empty()) return term.conn_url;
  return with_running_port(identity, facts);
}

}  // namespace spilo::ha
