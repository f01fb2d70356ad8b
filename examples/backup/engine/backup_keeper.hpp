// Makes the backups of this cluster, in a separate process beside the agent.
#pragma once

#include "backup/engine/plan.hpp"

namespace backup {

// Starts the process that makes the backups. If it fails, it is started again. It ends with this
// process. `json`: write the log's lines as JSON objects. Returns the result of fork(), or 0 without a
// repository.
pid_t keep_backups(const Backups& plan, bool json);

}  // namespace backup
