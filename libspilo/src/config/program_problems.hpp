// Checks the programs that a node runs besides PostgreSQL's.
#pragma once

#include <string_view>
#include <vector>

#include "pg/base/options.hpp"
#include "spilo/config/load.hpp"

namespace spilo::config {

// Returns an error for each configured script that exists but can't run, and a warning if tools of the
// system are missing.
std::vector<Problem> program_problems(const pg::PgOptions& options, std::string_view search_path);

}  // namespace spilo::config
