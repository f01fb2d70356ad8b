// `spilo-backup run`: the service beside each agent.
#pragma once

#include <string>

#include "spilo/config/load.hpp"

namespace backup {

// Configures pgBackRest, and makes the backups while this node leads. Reads the file again after SIGHUP,
// and returns after SIGTERM or SIGINT.
void serve_backups(const std::string& file, const spilo::config::Environment& environment);

}  // namespace backup
