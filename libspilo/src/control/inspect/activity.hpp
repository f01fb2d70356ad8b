// Reads the events of the cluster, and the sessions on its servers.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"
#include "runtime/event_list.hpp"

namespace spilo::control {

// The oldest comes first. Throws Stop.
std::vector<events::Entry> read_events(Cluster& cluster);

struct Sessions {
  json::Array rows;                // those of GET /backends, each with `member`
  std::vector<std::string> notes;  // why the rows may be incomplete
};
// `only_blocked`: the sessions that wait for a lock, and their blockers. Throws Stop if no member
// answers.
Sessions ask_sessions(Cluster& cluster, const std::vector<Member>& members, bool only_blocked);

}  // namespace spilo::control
