// Restarts the members of a cluster one after the other, with at most one switchover.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "control/members/spared_work.hpp"
#include "spilo/plan.hpp"

namespace spilo::control {

// Another way to restart a member, such as the replacement of its Pod. Set both functions.
struct Renewal {
  // Is asked before each step, also about a member that is down.
  std::function<bool(const std::string& member)> is_outdated = {};
  // May return as soon as the old server has stopped.
  std::function<Report(const std::string& member)> renew = {};
};

struct RollingRequest {
  // Only these members are restarted, and only they and the leader must be healthy. Empty: all.
  std::vector<std::string> members = {};
  // Pending restarts are always finished. At most one of the next three limits the other restarts.
  bool only_pending = false;
  std::string older_than = {};  // a version such as "17.6"
  Renewal renewal = {};
  Patience patience = {};
};

struct RollingReport : Report {
  std::vector<std::string> restarted = {};  // in the order of their first restart
  std::string leader = {};
};

// Reports the phases to the cluster's caller. Exit::error: nothing was done. Exit::failed: it has
// stopped after some steps, and can be repeated.
RollingReport restart_rolling(Cluster& cluster, const RollingRequest& request);
// The dry run. Throws Stop if the rolling restart would stop.
Plan plan_rolling(Cluster& cluster, const RollingRequest& request);

}  // namespace spilo::control
