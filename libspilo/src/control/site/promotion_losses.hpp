// Finds out which commits of the other site the promotion of a standby cluster may lose.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Returns a warning for each danger.
std::vector<std::string> commits_lost_by_promotion(Cluster& cluster,
                                                   const ClusterView& view,
                                                   const Member& leader);

}  // namespace spilo::control
