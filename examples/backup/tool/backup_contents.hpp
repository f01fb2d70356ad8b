// The tablespaces and databases of a backup.
#pragma once

#include <map>
#include <string>

#include "backup/engine/catalog.hpp"

namespace backup {

struct BackupContents {
  std::map<std::string, std::string> tablespaces;  // the location of each, by its OID
  std::map<std::string, std::string> databases;    // the name of each, by its OID

  // Throws if the repository does not answer.
  BackupContents(const std::string& config, const Backup& backup);
  BackupContents() = default;
};

// pgBackRest restores these databases in any case.
inline bool is_system_database(const std::string& name) {
  return name == "postgres" || name == "template0" || name == "template1";
}

}  // namespace backup
