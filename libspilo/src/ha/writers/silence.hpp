// What runtime/ needs to probe the leader's machine for silence_timeout: see silence.cpp.
#pragma once

#include "ha/facts.hpp"

namespace spilo::ha::writers {

// The member whose machine this node is to probe. Null: silence_timeout does not apply now.
const Member* leader_to_probe(const Identity& id, const Facts& f) noexcept;
// What the probes show about the holder of the last grant.
LeaderProbe probe_result(const Facts& facts, const Memory& memory) noexcept;

}  // namespace spilo::ha::writers
