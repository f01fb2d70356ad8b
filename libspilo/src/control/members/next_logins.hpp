// Checks before a planned stop that the connections which it ends can be opened again.
#pragma once

#include "control/base/cluster.hpp"

namespace spilo::control {

// These return why the stop must not begin, or an empty text. A member that does not answer, or that
// runs another agent, is no obstacle.

// `candidate`: empty if any member may become the leader.
std::string logins_lost_by_switchover(Cluster& cluster,
                                      const ClusterView& view,
                                      const std::string& candidate);
std::string logins_lost_by_restart(Cluster& cluster, const ClusterView& view, const Member& member);

}  // namespace spilo::control
