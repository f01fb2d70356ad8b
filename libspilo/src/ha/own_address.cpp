// The address that this node publishes for its server. A changed address in the configuration
// applies only after the server's next restart.
#include "spilo/core/json.hpp"
#include "spilo/ha/machine.hpp"

namespace spilo::ha {
namespace {

// Whether the server listens at the address in the configuration. A running server that does not
// report its settings might still listen at its old address.
bool has_moved(const Facts& facts) {
  const auto& node = *facts.node;
  if (node.down()) return true;
  if (!facts.node_current() || !node.running() || !node.problem.empty()) return false;
  const auto& pending = node.pending_restart_reason;
  return pending.find("port") == nullptr && pending.find("listen_addresses") == nullptr;
}

}  // namespace

std::string conn_url(const Identity& identity, const Facts& facts) {
  if (!facts.node || !facts.cluster || has_moved(facts)) return identity.conn_url;
  const auto* published = facts.cluster->member(identity.node);
  if (published != nullptr && !published->conn_url.empty()) return published->conn_url;
  const auto& term = facts.cluster->term;
  // The address in `term` belongs to the server that has led. Another machine with this name must not
  // publish it: the members would take its agent for the agent of that server.
  const auto& node = *facts.node;
  const bool has_led = facts.lock_granted != dcs::Version{} ||
                       (node.accepts_writes() && node.problem.empty() && !node.never_led &&
                        !node.remembered.led_server.empty());
  return has_led && term.holder == identity.node && !term.conn_url.empty() ? term.conn_url
                                                                           : identity.conn_url;
}

}  // namespace spilo::ha
