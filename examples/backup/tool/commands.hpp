// The operator's commands for the repository.
#pragma once

#include <string>

#include "backup/engine/plan.hpp"
#include "common/system/process.hpp"

namespace backup {

void list_backups(const Backups& plan, bool as_json);

// Makes a backup of this node, which must be the leader. `type`: "full", "diff" or "incr". Throws
// also if the backup has errors.
void back_up_now(const Backups& plan, const std::string& type);

// Replaces this process with pgBackRest, configured for this node.
[[noreturn]] void become_pgbackrest(const Backups& plan, const common::Words& arguments);

}  // namespace backup
