// `spilo-backup verify`: restores the newest backup and all later WAL as a test.
#pragma once

#include <cstdint>
#include <functional>

#include "backup/tool/node_backups.hpp"
#include "model/verification.hpp"

namespace backup {

enum class Occasion {
  command,   // a lack of room or an interruption is no failure of the backups
  schedule,  // each attempt without a success is recorded, so that another replica takes its turn
};

// Returns if the backup is good, and throws otherwise. Lowers the priority of this process for good.
void verify_backup(const NodeBackups& node, Occasion occasion);

// Deletes the files of a verification that was killed. Throws if a verification runs.
void clean_up_verification(const NodeBackups& node);

// Changes this node's record, and returns the new one. The command and the service both write it.
spilo::Verification update_verification(const NodeBackups& node,
                                        const std::function<void(spilo::Verification&)>& change);
void record_failed_verification(const NodeBackups& node, const std::string& cause);

// Returns how many bytes a verification leaves free on a file system of this size.
std::uintmax_t reserved_room(std::uintmax_t capacity);

}  // namespace backup
