// Makes the cluster forget a member that is gone.
#pragma once

#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

// The leader makes all checks. Report::advice tells what the loss of the member means for commits.
Report remove_member(Cluster& cluster, const ClusterView& view, const std::string& name);

}  // namespace spilo::control
