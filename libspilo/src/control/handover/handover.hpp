// Carries out a switchover or a failover, and waits for its outcome.
#pragma once

#include <optional>
#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

struct HandoverRequest {
  bool switchover = true;
  std::string leader;     // empty: failover of a cluster without a leader
  std::string candidate;  // empty: the healthiest member
  std::optional<WallTime> at;
  Duration limit{};           // zero: it depends on the cluster's loop_wait
  bool no_wait = false;       // return as soon as the cluster has the request
  bool no_terminate = false;  // see FailoverRequest
  bool spare_ddl = false;     // the same
  bool terminate = false;     // the same

  std::string action() const { return switchover ? "switchover" : "failover"; }
  std::string Action() const { return switchover ? "Switchover" : "Failover"; }
  std::string done() const { return switchover ? "switched over" : "failed over"; }
};

struct HandoverReport : Report {
  bool table = false;       // the cluster has taken the request, so it is worth showing again
  std::string leader = {};  // the new leader; empty if its promotion is not confirmed
  Duration took{};
};

// `before` is the picture with which the request has passed the checks of handover_checks.hpp.
// Reports the phases to the cluster's caller.
HandoverReport hand_over(Cluster& cluster, const Picture& before, const HandoverRequest& request);

}  // namespace spilo::control
