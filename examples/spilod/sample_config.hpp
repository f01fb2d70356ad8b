// The option `--generate-sample-config` of spilod.
#pragma once

#include <string>

namespace spilod {

std::string own_host_name();

// Writes to the new file `path`, or to standard output if `path` is empty. Returns the exit status.
int write_new_config(const std::string& path, const std::string& text);
// Writes an example configuration (config::sample_config) in this way.
int write_sample_config(const std::string& path);

}  // namespace spilod
