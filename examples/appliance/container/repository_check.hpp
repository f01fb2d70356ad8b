// Checks the repository before a node without data starts, when a mistake in the variables is
// likely.
#pragma once

#include <string>

#include "appliance/settings/configure.hpp"

namespace appliance {

// Checks that this node can read the repository, and write to a directory. Returns an empty text, or
// an error message that begins with the name of the variable that has the wrong value. If the cluster
// exists, a repository that fails gives only a warning in the log, whose format `json` selects: the
// node can copy the leader.
//
// A new cluster must not begin in the repository of another one. An empty cluster could archive
// nothing there. A standby cluster has the same system identifier as its source, so pgBackRest
// would accept the WAL of both clusters.
std::string repository_problem(const Configuration& configuration, bool json);

}  // namespace appliance
