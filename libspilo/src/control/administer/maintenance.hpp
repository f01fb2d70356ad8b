// Pauses and resumes a cluster.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Throws Stop if the store has no configuration of the cluster.
bool is_paused(const Cluster& cluster, const Picture& picture);

// Changes the configuration. Returns the report of a member's refusal, or nullopt on success.
std::optional<Report> write_pause(Cluster& cluster, const Picture& picture, bool wanted);

// Waits until the members have confirmed the change, and returns those that have not done so in
// time. A member usually confirms the change with its next heartbeat. A busy member may need longer.
std::vector<std::string> wait_for_members(Cluster& cluster, const ClusterView& view, bool wanted);

}  // namespace spilo::control
