// Turns the store's keys and the members' answers into the input of next_step(). Pure functions.
#pragma once

#include <map>
#include <string>

#include "control/rolling/order.hpp"
#include "model/cluster_view.hpp"

namespace spilo::control::rolling {

// The answers to GET /patroni by member. Null: the member gave none, or has no key.
using Statuses = std::map<std::string, json::Value>;

// The end of the WAL that a server has written or replayed. 0: unknown.
Lsn applied_position(const json::Value& status);

// A replica is ready once it has the WAL up to `mark`. Server::outdated is left to the caller.
Observation observe(const ClusterView& view, const Statuses& statuses, Lsn mark);

}  // namespace spilo::control::rolling
