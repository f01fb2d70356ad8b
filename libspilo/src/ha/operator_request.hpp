// What an operator can ask of one node.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ha/task.hpp"

namespace spilo::ha {

// An operator's request to the REST interface of this node. Requests for a switchover are not among
// them, because they are stored in the key `failover`.
struct OperatorRequest {
  enum class Kind { restart, reinitialize, reload, cancel_restart, drop_slot };
  std::uint64_t id = 0;  // Reply{id, …} answers it exactly once
  Kind kind = Kind::reload;
  std::string role;                  // restart: only if the node has this role
  std::string postgres_version;      // restart: only if the server's version is older
  bool restart_pending = false;      // restart: only if a restart is pending
  bool force = false;                // reinitialize: also if a task runs
  bool from_leader = false;          // reinitialize: copy from the leader, with pg_basebackup
  std::optional<WallTime> schedule;  // restart: at this time
  Duration timeout{};
  std::string slot = {};            // drop_slot: that of an absent member
  HoldMode hold = HoldMode::usual;  // for restart
  bool operator==(const OperatorRequest&) const = default;
};

}  // namespace spilo::ha
