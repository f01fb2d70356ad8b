// A request for a new leader that the cluster has not carried out in time. It stays in the store, and
// without this code a node could carry it out hours later.
#pragma once

#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Returns what `candidate` says if it does not take the free lock because the last leader's
// PostgreSQL still runs as a primary, without its agent. Otherwise returns an empty text.
std::string living_primary(Cluster& cluster, const NodeName& candidate);

struct LateRequest {
  bool withdrawn = false;  // no node will carry the request out
  std::string text;        // for the user; empty if the request is not in the store any more
};
// Withdraws the request if `candidate` waits for the end of a living primary. Any other request may
// still be carried out soon, so it stays, and the text tells how to withdraw it.
LateRequest settle_late_request(Cluster& cluster, const NodeName& candidate);

}  // namespace spilo::control
