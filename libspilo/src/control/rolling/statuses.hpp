// Asks the members for the input of observe().
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"
#include "control/rolling/observation.hpp"

namespace spilo::control::rolling {

// Has an entry for the leader and for each member that must be healthy, even if it has no key any
// more. These are the `chosen` ones. If none is chosen, they are all members of which the store has
// a trace, and those that the caller has `seen` before.
Statuses ask_statuses(Cluster& cluster,
                      const ClusterView& view,
                      const std::vector<std::string>& chosen,
                      const std::vector<std::string>& seen = {});

}  // namespace spilo::control::rolling
