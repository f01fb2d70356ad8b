// Reads the version and the saved settings of a data directory, records its system identifiers,
// and finds a place for its WAL.
#pragma once

#include <string>

#include "spilo/core/json.hpp"

namespace common {

// Returns the major version of PostgreSQL to which the data directory belongs, or 0 if it has no
// data.
int data_major(const std::string& data_dir);
// Returns the system identifier in its control file.
std::string data_system_id(const std::string& data_dir);
// A file in the data directory lists the system identifiers that its data have had. An upgrade keeps
// this file, and each copy of the data has it.
void note_system_id(const std::string& data_dir, const std::string& system_id);
bool had_system_id(const std::string& data_dir, const std::string& system_id);

// The agent saves the cluster's configuration in this file. The result is null without the file.
std::string saved_settings_file(const std::string& data_dir);
spilo::json::Value saved_cluster_settings(const std::string& data_dir);

// Returns `wal_dir` if it is empty or missing, and otherwise a new name beside it. The WAL in
// `wal_dir` then belongs to other data, such as those that a new copy will replace.
std::string free_wal_place(const std::string& wal_dir);
// True if free_wal_place() can return `path`.
bool is_wal_place(const std::string& path, const std::string& wal_dir);

}  // namespace common
