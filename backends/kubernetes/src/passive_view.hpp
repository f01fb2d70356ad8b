// The versions that a client with Options::passive_reads shows. A change gets its revision only when it
// is stored. Until then, a version that is derived from the value takes the place of that revision.
#pragma once

#include "state.hpp"

namespace spilo::kubernetes {

// Gives such a version to each key of `draft` that differs from `stored`, and a fitting index to the whole.
void use_provisional_versions(const State& stored, State& draft);
// Whether a condition with `version` holds for the key. A provisional version holds for the same value.
bool has_version(const State::Key& key, dcs::Version version);

}  // namespace spilo::kubernetes
