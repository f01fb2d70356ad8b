// Restarts the PostgreSQL server of a member.
#pragma once

#include "control/cluster.hpp"

namespace spilo::control {

struct RestartPlan {
  json::Value body = json::Value::object();  // of POST /restart
  bool scheduled = false;
  bool replaces_schedule = false;  // first delete a restart that the member has scheduled
  bool no_wait = false;
};

// Reports the member's decisions to the cluster's caller until the server runs again.
Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      const RestartPlan& plan,
                      const Member& member);

// True if the member needs a restart. The member knows this only after it has loaded the new
// configuration. So wait up to 5 s until it has done so.
bool needs_restart(Cluster& cluster, const Member& member, dcs::Version config);

}  // namespace spilo::control
