// Checks the repository before a node without data starts, when a mistake in the variables is
// likely.
#pragma once

#include <string>

#include "common/backup/plan.hpp"

namespace appliance {

// Checks that this node can write to the repository and read it. Returns an empty text, or an error
// message that begins with the name of the variable that has the wrong value. If the cluster
// exists, a repository that fails gives only a warning in the log, whose format `json` selects: the
// node can copy the leader.
//
// `standby` is the name of the variable that asks for a standby cluster, or empty. A new standby
// cluster must not share the repository of another cluster: it has the same system identifier as
// its source, so pgBackRest would accept the WAL of both clusters.
std::string repository_problem(const Backups& plan, const std::string& standby, bool json);

}  // namespace appliance
