// The settings with which an agent uses a pgBackRest repository. The section `backup` and the container
// image both stand for them. `program` is spilo-backup or spilo-appliance, which keeps its files in
// `work_dir`.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "spilo/core/json.hpp"

namespace spilo::config {

class Reporter;

// A WAL file is archived after this time, even if it is not full. A restore lacks no older change.
inline constexpr int archive_timeout_seconds = 300;

std::string pgbackrest_file(const std::string& work_dir);
std::string backup_status_file(const std::string& work_dir);

// Returns the restore_command for the recovery of a new cluster. `file` configures pgBackRest.
std::string get_wal_command(const std::string& program, const std::string& file);

// Returns the keys of the agent's configuration, with their values.
std::vector<std::pair<std::string, json::Value>> archiving_settings(const std::string& program,
                                                                    const std::string& work_dir,
                                                                    const std::string& data_dir);

// Returns the spilo-backup beside this process's binary. Without one, returns its bare name.
std::string backup_program();

// If the document has `backup.repository`, adds `backup.work_dir` and the missing archiving_settings().
void expand_backup_section(json::Value& document, Reporter& report);

}  // namespace spilo::config
