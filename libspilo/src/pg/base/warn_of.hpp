// Logs a failure after which the work goes on.
#pragma once

#include "spilo/core/error.hpp"
#include "spilo/core/log.hpp"

namespace spilo::pg {

// A cancellation is no failure: the agent has chosen other work, or it stops.
template <class T>
void warn_of(const Logger& log, const Result<T>& result) {
  if (result.has_error() && !result.error().is(errc::cancelled))
    log.warning("{}", result.error().text());
}

}  // namespace spilo::pg
