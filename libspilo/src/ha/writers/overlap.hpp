// When is a leader the only node that takes itself for the leader?
//
// After a revocation two leases overlap. The fence protects the commits, but not what a program
// does beside the database. No rule depends on these times: they are for Agent::may_write().
//
// Invariant: the spans of two running primaries are disjoint. A span ends at most Term::ttl after a
// read that showed the lock, and the span of a successor begins at least that long after its grant.
// A node that releases the lock has stopped its server before, so its successor need not wait.
#pragma once

#include "ha/facts.hpp"

namespace spilo::ha::writers {

TimePoint exclusive_from(const Memory& memory) noexcept;
// Only for a node that holds the lock, or leads on promises.
TimePoint exclusive_until(const Identity& id, const Facts& f, const Memory& mem) noexcept;

}  // namespace spilo::ha::writers
