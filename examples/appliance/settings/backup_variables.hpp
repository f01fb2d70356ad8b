// Converts the environment variables about backups and clones to BackupOptions, and to settings of
// the agent. Pure functions.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "backup/engine/plan.hpp"
#include "spilo/config/load.hpp"
#include "spilo/core/json.hpp"

namespace appliance {

struct BackupSettings {
  struct Row {
    std::string key;
    spilo::json::Value value;
    std::string source;
  };
  std::vector<Row> rows;  // for the agent's configuration
  std::vector<std::string> errors, warnings;
  std::set<std::string> used;  // the variables that were read
  std::string wording;         // see wording_for()
  backup::Backups backups;
};

BackupSettings make_backups(const spilo::config::Environment& environment,
                            const backup::Server& server);

}  // namespace appliance
