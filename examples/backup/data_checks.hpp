// Checks the tables and indexes of a restored server with amcheck.
#pragma once

#include "backup/recovery.hpp"

namespace appliance {

// Throws at damage, and prints what it can't check. Changes the restored data.
void check_tables_and_indexes(Recovery& recovery, const std::string& directory);

// Throws unless the check `name` has passed.
void require_passed(const char* name, const Outcome& outcome);

}  // namespace appliance
