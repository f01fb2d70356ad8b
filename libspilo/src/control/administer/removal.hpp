// Deletes everything that the store has about a cluster.
#pragma once

#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Throws Stop if the store has nothing about the cluster.
void require_keys(const Cluster& cluster, ClusterView view);
// A leader in failsafe mode can run without any key of its own. Returns the name of the member that
// may do so, or an empty text.
std::string unlisted_leader(const ClusterView& view);
// Throws Stop if it fails.
void remove_cluster(Cluster& cluster);

}  // namespace spilo::control
