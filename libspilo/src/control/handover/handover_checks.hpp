// The checks before a switchover or a failover. A check that fails throws Stop.
#pragma once

#include <string>
#include <vector>

#include "control/handover/handover.hpp"

namespace spilo::control {

// The agents ignore a request while a major upgrade has stopped their servers.
void require_no_upgrade(const ClusterView& view);

// A switchover needs a leader that holds the lock.
void require_leader(Cluster& cluster, const ClusterView& view);
void require_leader_is(const Cluster& cluster, const ClusterView& view, const std::string& name);

// Returns the members that the request can name, in alphabetical order.
std::vector<std::string> require_candidates(const ClusterView& view,
                                            const HandoverRequest& request);
// "['n2', 'n3']"
std::string quoted_list(const std::vector<std::string>& names);
void check_candidate(Cluster& cluster, const ClusterView& view, const HandoverRequest& request);

// Checks the time of a scheduled switchover. `text` is that time as the user wrote it.
void check_time(const Caller& caller,
                const ClusterView& view,
                WallTime at,
                const std::string& text);

struct Losses {
  std::string commits;             // empty: no loss is known
  std::vector<std::string> slots;  // a sentence for each logical slot
};
// Asks the members what a request would lose. The request must have passed check_candidate().
Losses losses_of(Cluster& cluster, const ClusterView& view, const HandoverRequest& request);

// Returns a warning if failback will move the leadership away from the new leader. Otherwise "".
std::string undone_by_failback(const ClusterView& view, const HandoverRequest& request);

// Asks the leader which sessions its routers could not move now. Returns the warnings.
std::vector<std::string> sessions_lost_by_switchover(Cluster& cluster, const ClusterView& view);

}  // namespace spilo::control
