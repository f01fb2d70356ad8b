// Finds the programs of one major version among those that are installed side by side.
#pragma once

#include <string>
#include <vector>

#include "pg/base/options.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

// The major version of the data in this directory. 0: there are none.
int major_of_data(const std::string& directory);

// The directories that may have the programs of `major`: the configured one, the same path with
// that number, and the places of Debian and Red Hat. `configured` is empty for programs in PATH.
std::vector<std::string> places_of_programs(const std::string& configured, int major);

// The version of the data, if bin_dir names another version that is no longer installed. Otherwise 0.
int major_after_removed_programs(const PgOptions& options);

// Returns the first of these directories whose `postgres` has that version. It is options.bin_dir
// if the configured programs fit.
//   not_found   the text names the cure
Async<std::string> find_programs(PgOptions options, int major, Clock& clock);

}  // namespace spilo::pg
