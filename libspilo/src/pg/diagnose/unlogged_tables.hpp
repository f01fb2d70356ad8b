// Finds the unlogged tables that have rows. No standby has these rows.
#pragma once

#include "pg/base/connection.hpp"
#include "spilo/core/json.hpp"

namespace spilo::pg {

// Returns an array with an object for each database that has such tables: `database`, the first
// names in `tables`, and their whole number in `count`. If a database could not be read by the
// deadline, its object has only its name.
Async<json::Value> survey_unlogged_tables(Clock& clock, ConnectParams login, TimePoint deadline);

}  // namespace spilo::pg
