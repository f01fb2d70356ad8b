// Finds the PostgreSQL versions that were installed from packages.
#pragma once

#include <string>

namespace spilo::config {

// Returns the directory with the programs of the newest version, such as
// /usr/lib/postgresql/17/bin. Returns an empty text if there is none.
std::string newest_installed_postgres();

}  // namespace spilo::config
