// Collects the decisions of the members.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

struct Why {
  std::vector<ReportedDecision> story;    // sorted by time
  std::vector<ReportedDecision> present;  // the last decision of each node, which is still in force
  std::vector<std::string> silent;  // a sentence for each member that has not told its decisions
};
Why ask_why(Cluster& cluster, const std::vector<Member>& members);

// Asks the leader when it fails back, or what prevents that. Empty: no member outranks the leader, or
// failback is off.
std::string state_of_failback(Cluster& cluster, const ClusterView& view);

// Returns a sentence if members keep `fast_failover` from working. Only a read of the store shows this.
std::string missing_fence(const ClusterView& view);

// Returns a sentence if the leader has switched strict mode on, and fewer than three members that
// can be elected are left. It names the command that ends strict mode.
std::string strict_without_spare(const ClusterView& view);

}  // namespace spilo::control
