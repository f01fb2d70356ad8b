// What runtime/ needs to probe the leader: see silence.cpp.
#pragma once

#include <optional>
#include <string_view>

#include "ha/facts.hpp"

namespace spilo::ha::writers {

// The leader whose server this node is to ask. Null: the standbys can't replace it early.
const Member* leader_to_watch(const Identity& id, const Facts& f) noexcept;
// The member whose machine this node is to probe. Null: silence_timeout does not apply now.
const Member* leader_to_probe(const Identity& id, const Facts& f) noexcept;
// What the probes show about the holder of the last grant.
LeaderProbe probe_result(const Facts& facts, const Memory& memory) noexcept;
// What this node has found out about a leader whose key is gone.
std::optional<LeaderFault> fault_of_last_leader(const Facts& facts, const Memory& memory) noexcept;
// The evidence, as a clause about the leader.
std::string_view to_text(LeaderFault fault) noexcept;

}  // namespace spilo::ha::writers
