// Runs the backup tools: pgBackRest, and wal-g for backups of the Spilo image.
#pragma once

#include <string>

#include "common/backup/catalog.hpp"
#include "common/system/process.hpp"

namespace appliance {

// Returns a pgBackRest command that prints only warnings and errors. With `progress` it also prints
// what it is doing. The command gets the variables in variables_file(config), if this file exists.
Words pgbackrest(const std::string& config, const Words& more, bool progress = false);

// Returns a wal-g command. `variables` is a file with shell commands that set its variables.
Words wal_g(const std::string& variables, const Words& more);

// Lists the backups in a repository. The detail of an error continues a sentence that begins with
// the repository.
spilo::Result<Catalog> read_catalog(const std::string& config);

}  // namespace appliance
