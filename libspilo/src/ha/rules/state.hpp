// The state that rules/ writes: an election, a handover, and operators' requests.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ha/operator_request.hpp"
#include "model/cluster_view.hpp"
#include "spilo/core/error.hpp"

namespace spilo::ha {

// A switchover or manual failover that this primary is carrying out.
struct Handover {
  NodeName candidate;  // empty: the best member
  TimePoint started{};
  // True if this primary hands over because no standby confirms its commits. Clients were never
  // told that these commits succeeded. So the candidate need not have the end of this primary's
  // WAL.
  bool unconfirmed = false;
  // The end of the candidate's log after this server has shut down, and when it last grew.
  Lsn received{};
  TimePoint received_at{};
  bool disk_full = false;  // this primary hands over because its disk is full
  bool operator==(const Handover&) const = default;
};

struct HeadStart {
  TimePoint since{};  // zero: it has not begun
  // The end of the last primary's WAL. A grant whose promotion fails does not change it, so members
  // that fail in turns get no new head start.
  LogPosition after{};
  bool operator==(const HeadStart&) const = default;
};

struct RulesMemory {
  // ---- an election
  // If an operator has named this node as the candidate: since when it could have taken the free
  // lock. If it still does not hold the lock 2 s later, it deletes the operator's request, so that
  // other nodes can take the lock.
  TimePoint could_race_since{};
  // Since when this replica could take the free lock if no other member had more data. In a pause,
  // the lock can be free for much longer.
  TimePoint compared_since{};
  // When this standby leader, which is to be promoted, first gave the lock away because a member
  // has much more WAL. TimePoint::max(): it still holds the lock.
  TimePoint behind_member_since{};
  // True if this node had the last leader's whole log when it last requested the free lock.
  bool had_whole_log = false;
  HeadStart head_start{};

  // ---- a handover
  std::optional<Handover> handover;
  TimePoint disk_full_left_at{};  // when this node last tried to hand over because of the full disk

  // ---- the upstream of this replica
  // Since when this replica follows the leader only because the member in its tag replicatefrom has
  // yet to catch up.
  TimePoint source_lags_since{};
  // Since when this server follows a list of hosts of which none accepted writes. Zero: this
  // server follows a primary.
  TimePoint follows_standby_since{};

  // ---- copies of logical slots
  TimePoint copies_missing_since{};      // since when a replica lacks logical slots; zero: none
  TimePoint other_restarted_at{};        // when another member was last seen in a restart
  TimePoint copied_slots_at{};           // last attempt to copy logical slots
  std::vector<std::string> slots_tried;  // the logical slots in the last attempt to copy
  std::optional<Error> slots_failure;    // why that attempt failed; none: it succeeded
  bool copy_restarted = true;            // that attempt was a restart

  // ---- operators' requests that this node is carrying out or has noted
  std::optional<OperatorRequest> serving;  // the request whose task runs
  std::optional<OperatorRequest> scheduled_restart;
  std::string restart_planned_for;  // start time of the server for which the restart was scheduled
  TaskId last_copy{};               // task of the last reinitialize that has ended
  std::string last_copy_problem;    // why that reinitialize failed; empty: it succeeded

  bool operator==(const RulesMemory&) const = default;
};

}  // namespace spilo::ha
