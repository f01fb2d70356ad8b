#pragma once

#include <algorithm>

#include "pg/base/options.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// Returns the time by which a healthy server, disk or program must have answered: after
// options.answer_limit, or after `least` if that is longer.
inline TimePoint answer_due(const Clock& clock, const PgOptions& options, Duration least = {}) {
  return clock.now() + std::max(least, options.answer_limit);
}

}  // namespace spilo::pg
