// Waits for a leader, for a healthy cluster or for one member.
#pragma once

#include <string>

#include "control/base/cluster.hpp"
#include "control/wait/condition.hpp"

namespace spilo::control {

// Returns the cluster as it was when the condition held. At the deadline it gives Code::timed_out, with
// the last cause as the reason. It also waits for a store that is unavailable, and for a cluster that
// does not exist yet. Throws Stop if no wait can help, as after a refused login.
Expected<ClusterView> wait_for(Caller& caller,
                               const Settings& settings,
                               const std::string& scope,
                               const WaitCondition& condition,
                               TimePoint deadline);

}  // namespace spilo::control
