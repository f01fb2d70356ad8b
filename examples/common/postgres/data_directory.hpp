// Reads the version of a data directory, and records its system identifiers.
#pragma once

#include <string>

namespace appliance {

// Returns the major version of PostgreSQL to which the data directory belongs, or 0 if it has no
// data.
int data_major(const std::string& data_dir);
// A file in the data directory lists the system identifiers that its data have had. An upgrade keeps
// this file, and each copy of the data has it.
void note_system_id(const std::string& data_dir, const std::string& system_id);
bool had_system_id(const std::string& data_dir, const std::string& system_id);

}  // namespace appliance
