// Work on many files, on a thread of its own. Like a child program, it can be ended at any time.
#pragma once

#include <atomic>
#include <functional>

#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// The work must check `called_off` before each call that changes a file, and use no object of the agent.
using LongDiskWork = std::function<Result<void>(const std::atomic<bool>& called_off)>;

// Sets `called_off` at the deadline, or when cancelled. If the disk hangs, the work may then still
// complete one call, as a killed process does.
Async<void> run_disk_work(Clock& clock, LongDiskWork work, TimePoint deadline);

}  // namespace spilo::pg
