// Removes characters that other tools add to the values of environment variables.
#pragma once

#include <string>
#include <vector>

#include "spilo/config/load.hpp"

namespace appliance {

// Removes line ends, spaces and quotes around the values. They come from files with Windows line
// ends, from `docker run --env-file`, and from `echo x | base64` in a Kubernetes secret. Spaces and
// quotes around a password are kept, because they might be part of it. Returns a warning for each
// such password.
std::vector<std::string> clean_values(spilo::config::Environment& environment);

}  // namespace appliance
