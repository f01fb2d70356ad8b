// Tells the operator which logical slots a change of the leader loses. The reader of a lost slot
// misses its unread changes.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Returns a warning for each logical slot of the leader that one of the candidates lacks.
std::vector<std::string> slots_lost_by_handover(Cluster& cluster,
                                                const ClusterView& view,
                                                const std::vector<std::string>& candidates);

// Returns a warning for each logical slot of the leader: a demoted cluster drops them.
std::vector<std::string> slots_lost_by_demotion(Cluster& cluster, const Member& leader);

}  // namespace spilo::control
