// Derives the role of an Agent from the node's status, which also shows each step between two roles.
#pragma once

#include "runtime/status_board.hpp"
#include "spilo/agent.hpp"

namespace spilo::front {

// `before` is the role that the previous status has given.
inline Agent::Role role_after(Agent::Role before, const PublicStatus& status, TimePoint now) {
  using Role = Agent::Role;
  const bool runs = status.node && status.node->running();
  // An observation during a stop can still find a running server. That does not bring a role back.
  if (status.stopping) return runs ? before : Role::none;
  if (status.hands_over && before == Role::replica) return before;

  // The lock of the agent's previous run gives no token, until this run has taken it over.
  const bool inherits_lock = !status.holds_lock && status.cluster && status.cluster->leader &&
                             status.cluster->leader->holder == status.identity.node;
  // A primary without the lock is about to get the lock again, or to be stopped.
  if (runs && status.node->accepts_writes())
    return status.role == "primary" && !inherits_lock ? Role::primary : before;
  if (runs && status.role == "standby_leader") return Role::standby_leader;
  // A leader's server is down or in recovery during a restart, and before its promotion.
  if (status.holds_lock && now < status.lock_valid_until && !status.hands_over) return before;
  return runs || before != Role::none ? Role::replica : Role::none;
}

}  // namespace spilo::front
