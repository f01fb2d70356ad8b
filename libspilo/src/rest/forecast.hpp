// Predicts which member could be elected if the leader failed now, for the metrics and the status page.
//
// No decision depends on this. The rules in ha/ also use what only the candidate remembers, so they
// can refuse a member in rare cases that this forecast accepts, such as after a restore.
#pragma once

#include <map>
#include <string>

#include "model/cluster_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo::rest {

using Positions = std::map<NodeName, Lsn>;  // the end of each member's WAL

// A few words on why `name` would not be elected. Empty: it could be. A pause does not count here.
// `status` is the member's answer to GET /patroni, or null. `running`: the members that can vote.
std::string election_obstacle(const ClusterView& view,
                              const NodeName& name,
                              const json::Value& status,
                              const Positions& running);

}  // namespace spilo::rest
