// Tells which unlogged tables a switchover empties.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Asks the leader. Returns the warnings.
std::vector<std::string> rows_lost_by_switchover(Cluster& cluster, const ClusterView& view);

}  // namespace spilo::control
