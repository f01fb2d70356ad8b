// Checks whether the image has the libraries and locales that the configuration needs.
#pragma once

#include <map>
#include <string>

#include "appliance/settings/configure.hpp"

namespace appliance {

// Returns an error message if a new cluster needs a library or locale that the image does not have,
// or else an empty text. Without this check, the agent would try to create the cluster again and
// again.
std::string image_problem(const Configuration& configuration,
                          const std::map<int, std::string>& engines);

}  // namespace appliance
