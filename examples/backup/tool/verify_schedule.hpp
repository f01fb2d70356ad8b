// Lets one replica verify the backups whenever `backup.schedule_verify` says so.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>

#include "backup/tool/node_backups.hpp"
#include "model/verification.hpp"

namespace backup {

// Returns the time since which a verification is due, or nothing. The first verification is due one
// hour after a node has got its schedule, at the latest.
std::optional<std::int64_t> verification_due(const common::Schedule& schedule,
                                             const spilo::Verification& record,
                                             std::int64_t now);

// Returns the replica whose turn it is, or an empty text. All nodes get the same result from the same
// view. A replica that has failed since `due` leaves the turn to the next one for some hours.
std::string next_verifier(const spilo::ClusterView& view, std::int64_t due, std::int64_t now);

// Follows the schedule. Also copies the last success from the other members, so that it survives the
// loss of a node.
[[noreturn]] void follow_verify_schedule(const NodeBackups& node);

// The same in a process that ends with this one. Returns the result of fork().
pid_t keep_verifying(const NodeBackups& node);

}  // namespace backup
