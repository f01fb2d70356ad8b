// Reads facts about the container, and reads and writes files that hold secrets.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "configure.hpp"

namespace appliance {

// Reads all facts except `data_major`: the path of the data directory depends on the configuration.
Facts read_facts();
// Returns the major version of PostgreSQL to which the data directory belongs, or 0 if it has no
// data.
int data_major(const std::string& data_dir);
// A file in the data directory lists the system identifiers that its data have had. An upgrade keeps
// this file, and each copy of the data has it.
void note_system_id(const std::string& data_dir, const std::string& system_id);
bool had_system_id(const std::string& data_dir, const std::string& system_id);

// Return the memory and the number of processors that the container can use: the limits of its
// control groups (v1 or v2), or what the machine has. For tests, `root` is a prefix of /proc and
// /sys.
std::int64_t memory_mib(const std::string& root = "");
int processors(const std::string& root = "");

// Returns the content of the file, or an empty text if the file can't be read.
std::string read_text(const std::string& path);
// Replaces the file in one step. Only the owner can read the new file. Prints a message if this
// fails.
bool write_private(const std::string& path, std::string_view text);

// Reads secrets from files. If NAME is a secret in the table of variables and NAME_FILE is set,
// NAME gets the first line of that file. Returns one message for each problem.
std::vector<std::string> read_secret_files(spilo::config::Environment& environment);

}  // namespace appliance
