// Reads facts about the container, and the files that hold its secrets.
#pragma once

#include <string>
#include <vector>

#include "appliance/settings/configure.hpp"

namespace appliance {

// Reads all facts except `data_major`: the path of the data directory depends on the configuration.
Facts read_facts();

// Reads secrets from files. If NAME is a secret in the table of variables and NAME_FILE is set,
// NAME gets the first line of that file. Returns one message for each problem.
std::vector<std::string> read_secret_files(spilo::config::Environment& environment);

// Returns true if the directory is part of the image and not of a volume.
bool is_in_image(const std::string& directory);

}  // namespace appliance
