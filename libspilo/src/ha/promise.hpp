// The failsafe promise of an agent that has not read the store yet, and so has no Machine.
#pragma once

#include <string>

#include "ha/facts.hpp"

namespace spilo::ha {

// Answers `question` as decide() would, and records the promise in `memory`. `facts` must have an
// observation. Returns why this node refuses; empty: it has promised.
std::string promise_without_store(const Identity& identity,
                                  const Facts& facts,
                                  const DynamicConfig& config,
                                  Memory& memory,
                                  const FailsafeQuestion& question);

}  // namespace spilo::ha
