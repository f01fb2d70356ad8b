// Checks the options about backups, and converts them to a plan with pgBackRest's configuration.
// Pure functions.
#pragma once

#include <vector>

#include "backup/engine/options.hpp"
#include "backup/engine/plan.hpp"

namespace backup {

struct PlannedBackups {
  Backups plan;  // without `names`, which the product adds
  std::vector<FieldProblem> errors, warnings;
};

PlannedBackups plan_backups(const BackupOptions& options, const Server& server);

// Returns another cluster's repository, from which `server` is restored with the speed in `options`.
Repository plan_source(const RepositoryOptions& source,
                       const BackupOptions& options,
                       const Server& server,
                       std::vector<FieldProblem>& errors);

}  // namespace backup
