// The address that this node publishes for its server. A changed address in the configuration
// applies only after the server's next restart.
#include "server/server.hpp"

namespace spilo::ha {
namespace server {
namespace {

// Whether the last observation has compared the server's address with the present configuration.
bool shows_address(const Facts& facts) {
  return facts.node_current() && facts.node->data_dir == NodeView::DataDir::initialized;
}

// Returns the address that a previous agent has published for this server, unless it is the
// configured one. That one proves nothing: an agent also publishes it while the server is down.
std::string published_url(const Identity& identity, const Facts& facts) {
  if (!facts.cluster) return {};
  const auto* key = facts.cluster->member(identity.node);
  if (key != nullptr && !key->conn_url.empty() && key->conn_url != identity.conn_url)
    return key->conn_url;
  // The address in `term` belongs to the server that has led. Another machine with this name must
  // not publish it: the members would take its agent for the agent of that server.
  const auto& node = *facts.node;
  const bool runs_as_leader = node.accepts_writes() && node.problem.empty() && !node.never_led &&
                              !node.remembered.led_server.empty();
  const auto& term = facts.cluster->term;
  const bool has_led = facts.lock_granted != dcs::Version{} || runs_as_leader;
  const bool ours = has_led && term.holder == identity.node;
  return ours && term.conn_url != identity.conn_url ? term.conn_url : "";
}

}  // namespace

void note_server_url(Update& u) {
  if (!shows_address(u.f) || !u.f.node->has_started()) return;
  if (u.f.node->former_url.empty())
    owned(u.facts).server_url = u.id.conn_url;
  else if (u.f.server_url.empty())
    owned(u.facts).server_url = published_url(u.id, u.f);
}

}  // namespace server

std::string conn_url(const Identity& identity, const Facts& facts) {
  if (!facts.node || facts.node->down()) return identity.conn_url;
  const auto& observed = facts.node->former_url;
  if (observed.empty())
    return server::shows_address(facts) || facts.server_url.empty() ? identity.conn_url
                                                                    : facts.server_url;
  // Prefer an address that the members have used, because it may be a DNS name or lead through NAT.
  const auto used =
      facts.server_url.empty() ? server::published_url(identity, facts) : facts.server_url;
  return used.empty() || used == identity.conn_url ? observed : used;
}

}  // namespace spilo::ha
