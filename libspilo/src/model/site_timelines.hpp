// Tells the timelines of the other site from those that a standby cluster has given up.
#pragma once

#include "model/cluster_view.hpp"

namespace spilo {

// A member's last timeline.
struct MemberTimeline {
  TimelineId number{};
  Lsn began{};  // 0: unknown
  // The end of the member's WAL, less maximum_lag_on_failover: a failover may remove the rest.
  Lsn kept_end{};
};

// Whether this WAL belongs to a history that a demotion has discarded. Such a log can be the longest,
// and still lack acknowledged commits.
bool is_given_up(const ClusterView& cluster, const MemberTimeline& timeline);

// Whether the other site may have begun this timeline in a failover that the standby leader has
// missed. `of_leader` is that leader's timeline; 0: unknown.
bool is_missed_by_leader(const ClusterView& cluster,
                         const MemberTimeline& timeline,
                         TimelineId of_leader);

}  // namespace spilo
