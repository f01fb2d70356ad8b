// Tells a misspelt name from a cluster whose nodes are all stopped.
#pragma once

#include <fmt/format.h>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Throws Stop if the store has no trace of the cluster.
inline void require_known(const Cluster& cluster, const ClusterView& view) {
  if (!cluster.has_store() || !view.members.empty() || !view.left.empty() || view.leader ||
      view.initialize || view.config_version != dcs::Version{})
    return;
  throw Stop(Exit::error,
             Reason::no_cluster,
             fmt::format("{} has no cluster {}. Check the name and the namespace with `spiloctl "
                         "clusters`, or start its first node.",
                         cluster.where(),
                         cluster.name()));
}

}  // namespace spilo::control
