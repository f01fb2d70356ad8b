// The option `--generate-config` of spilod.
#pragma once

#include <string>

#include "spilo/config/load.hpp"

namespace spilod {

// Writes the file of a node that adopts the running server at `dsn`, as write_new_config() does.
// The settings in `environment` win. Returns the exit status.
int write_generated_config(const std::string& path,
                           const std::string& dsn,
                           const spilo::config::Environment& environment);

}  // namespace spilod
