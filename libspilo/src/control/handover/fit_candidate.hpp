// Finds out what the candidates of a handover lack, and chooses the candidate in a zone.
#pragma once

#include <string>
#include <vector>

#include "control/handover/handover.hpp"

namespace spilo::control {

// Lets the members that `request` may promote check their libraries and locales again. They publish
// the result, so an election uses it. Unless `zone` is empty, makes its best member the candidate,
// or throws Stop. Returns a warning for each unfit member that the request may promote.
std::vector<std::string> examine_candidates(Cluster& cluster,
                                            ClusterView view,
                                            const std::string& zone,
                                            HandoverRequest& request);

}  // namespace spilo::control
