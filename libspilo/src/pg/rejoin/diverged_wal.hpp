// Keeps the WAL that a rewind or a new base backup would destroy. With asynchronous replication, it
// can be the only copy of acknowledged commits.
#pragma once

#include <string>

#include "datadir/places.hpp"
#include "pg/wal/history_file.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// Copies the stopped server's segments from `parted` on, and its history files, into a directory
// beside the data. Returns that directory. Only an operator removes it.
Async<std::string> keep_diverged_wal(Clock& clock, const Places& places, Divergence parted);

}  // namespace spilo::pg
