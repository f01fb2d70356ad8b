// Finds out which commits a manual failover may lose, so that the operator can decide.
#pragma once

#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Describes the commits that a failover to the candidate may lose. Returns an empty text if none
// are known.
std::string commits_lost_by_failover(Cluster& cluster,
                                     const ClusterView& view,
                                     const NodeName& candidate);

}  // namespace spilo::control
