// Tells whether the agent can leave its server to the next agent now.
//
// To the cluster, a detach is a crash of the agent, so these conditions protect no commit. They
// choose a moment at which no client and no other member depends on this agent.
#pragma once

#include "ha/machine.hpp"
#include "runtime/status_board.hpp"

namespace spilo {

// errc::unavailable: the obstacle can end by itself. errc::conflict: it does not.
Result<void> check_detach(const ha::Machine& machine, const PublicStatus& status);

}  // namespace spilo
