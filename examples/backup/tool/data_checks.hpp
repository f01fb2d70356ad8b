// Checks the tables and indexes of a restored server with amcheck.
#pragma once

#include "backup/tool/recovery.hpp"

namespace backup {

// Throws at damage, and prints what it can't check. Changes the restored data.
void check_tables_and_indexes(Recovery& recovery, const std::string& directory);

// Throws unless the check `name` has passed.
void require_passed(const char* name, const common::Outcome& outcome);

}  // namespace backup
