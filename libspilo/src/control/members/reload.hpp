// Makes a member read its configuration file again.
#pragma once

#include "control/base/cluster.hpp"

namespace spilo::control {

Report reload_member(Cluster& cluster, const ClusterView& view, const Member& member);

}  // namespace spilo::control
