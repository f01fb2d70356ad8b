// Withdraws the request for a switchover or a failover.
#pragma once

#include <optional>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Returns the end of the command if there is no request, or if it is too late to withdraw it.
std::optional<Report> nothing_to_withdraw(Cluster& cluster, const ClusterView& view);

// Deletes the request that `view` shows.
Report withdraw_handover(Cluster& cluster, const ClusterView& view);

}  // namespace spilo::control
