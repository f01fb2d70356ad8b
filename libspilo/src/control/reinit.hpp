// Follows members that replace their data with a new copy.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "control/cluster.hpp"

namespace spilo::control {

struct Awaited {
  Member member;
  std::string started;    // start time of its server before the copy
  std::int64_t copy = 0;  // number of the previous copy
  bool copies = false;    // the copy was seen running
};

// Notes the state of a member before it gets the request.
Awaited before_copy(Cluster& cluster, const Member& member);

// Waits until every member has its new copy and its server runs again, at most for `limit`. Tells
// the cluster's caller the progress and the outcome of each member.
Exit await_reinit(Cluster& cluster, std::vector<Awaited> waiting, Duration limit);

// Returns a warning if only the leader has the data while these members are copied.
std::string last_copy_warning(const ClusterView& view, const std::vector<Member>& copied);

}  // namespace spilo::control
