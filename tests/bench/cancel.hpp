// Measures the time from Client::cancel() until a call that waits for a silent store returns.
#pragma once

#include <string>

#include "results.hpp"

namespace bench {

// Adds the row `cancel`. SQLite has no server that could be silent, so its row stays empty.
void measure_cancellation(const std::string& store, int rounds, Results& results);

}  // namespace bench
