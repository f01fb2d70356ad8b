// What an agent tells the other members for an election, beyond what Patroni tells.
#pragma once

#include "runtime/status_board.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

// Adds these facts to `out`, the object "spilo" of GET /patroni. Simulated agents answer with this function, too.
// codec::parse_peer_status() reads the facts.
void add_election_facts(json::Value& out, const PublicStatus& status);
// The value of the field `leader_probe`.
std::string_view leader_probe_name(ha::LeaderProbe result);

}  // namespace spilo
