// The roles that the members report at this moment. Without the store, a node's list of members is
// outdated, and only the members themselves know whether writes go on.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"
#include "model/writes.hpp"

namespace spilo::control {

// Asks all members at once, and waits only briefly.
std::vector<LiveRole> ask_live_roles(Cluster& cluster, const ClusterView& view);

// Corrects the roles and states in an answer to GET /cluster.
void update_roles(json::Value& document, const std::vector<LiveRole>& live);

// Says whether the cluster accepts writes, and for how long it can do so without the store.
std::string state_of_writes(const ClusterView& view, const std::vector<LiveRole>& live);

}  // namespace spilo::control
