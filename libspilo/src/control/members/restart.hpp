// Restarts the PostgreSQL server of a member.
#pragma once

#include "control/members/spared_work.hpp"

namespace spilo::control {

struct RestartPlan {
  json::Value body = json::Value::object();  // of POST /restart
  bool scheduled = false;
  bool replaces_schedule = false;  // first delete a restart that the member has scheduled
  bool no_wait = false;
  Spares spares = Spares::nothing;  // the agent calls the restart off for such work
};

// Makes `plan` one for the time `at`. Throws Stop if the cluster is paused.
void schedule_restart(RestartPlan& plan, const ClusterView& view, WallTime at);
// Withdraws the member's scheduled restart, if it has one.
Report flush_restart(Cluster& cluster, const Member& member);

// Reports the member's decisions to the cluster's caller until the server runs again.
// First waits for a member that is changing its role, as the old leader is after a switchover.
Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      const RestartPlan& plan,
                      const Member& member);
// The same, but first waits for the member's running work, unless the restart is scheduled.
Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      RestartPlan plan,
                      const Member& member,
                      SparedWork& work);

// True if the member needs a restart. The member knows this only after it has loaded the new
// configuration. So wait up to 5 s until it has done so.
bool needs_restart(Cluster& cluster, const Member& member, dcs::Version config);

}  // namespace spilo::control
