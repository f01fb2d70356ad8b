// The checks of `spiloctl doctor` that assume the loss of each zone in turn.
#pragma once

#include <map>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/doctor.hpp"

namespace spilo::control {

// `answers` has the documents of GET /doctor. Finds nothing in a cluster that does not use zones.
// A pure function.
std::vector<doctor::Finding> findings_of_zones(const ClusterView& view,
                                               const std::map<NodeName, json::Value>& answers);

}  // namespace spilo::control
