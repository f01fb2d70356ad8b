// Lets a standby ask its archive only once for a missing segment while the leader changes.
//
// A standby without a stream calls restore_command before each step of a fence, a promotion and a
// new connection, always for the same segment. Each call of a remote archive adds to the outage.
// So for a few seconds the command notes each miss in a file, and does not repeat that call. The file
// names its own end, so a file of a dead agent or in a copy of the data has no lasting effect.
#pragma once

#include <string>
#include <string_view>

#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// Shell code for the beginning of restore_command, and for the end of a call that has failed.
std::string skip_known_miss();
std::string note_failed_call();

// Begins to note the misses, unless that has begun. `known`: a segment that can't be archived yet.
void note_archive_misses(const std::string& data_dir, std::string_view known = {});
// The same on another thread. It waits only briefly for the disk, and fails only if it is cancelled.
Async<void> note_archive_misses_aside(Clock& clock, std::string data_dir, std::string known);
// Removes the file after its end.
void forget_old_archive_misses(const std::string& data_dir);

}  // namespace spilo::pg
