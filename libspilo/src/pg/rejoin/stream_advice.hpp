// Tells an operator why a standby does not stream, and what helps.
#pragma once

#include <string>

#include "ha/task.hpp"
#include "pg/base/options.hpp"
#include "rejoin/standby_report.hpp"
#include "spilo/core/error.hpp"

namespace spilo::pg {

// `live`: the standby's last answer; null: none. `words`: what its replay waits for, or the last
// error of its WAL receiver.
std::string cause_and_cure(const PgOptions& options,
                           StreamProblem problem,
                           const NodeView* live,
                           std::string words);

// For a standby that was just restored from a backup, and lacks the WAL from `end` on.
Error stale_backup_error(const PgOptions& options, const ha::Task& task, Lsn end);

}  // namespace spilo::pg
