// Works out the plan of a dry run. It only asks the members, and changes nothing.
#pragma once

#include <string>

#include "control/handover/handover.hpp"
#include "control/members/restart.hpp"
#include "spilo/plan.hpp"

namespace spilo::control {

// Each call adds steps and risks to `plan`. It throws Stop if it knows that the operation would be
// refused.
class Planner {
 public:
  Planner(Cluster& cluster, const ClusterView& view, Patience patience)
      : cluster_(cluster), view_(view), patience_(patience), leader_(holder(view)) {}

  // The request must have passed check_candidate().
  void hand_over(HandoverRequest request);
  void restart(const Member& member, const RestartPlan& order);
  // For the steps of a rolling restart, which has made its own checks.
  void add_handover(HandoverRequest request, std::string sentence);
  void add_restart(const Member& member, std::string sentence);

  Plan plan;

 private:
  std::vector<std::string> ready_candidates(const std::vector<std::string>& named, bool switchover);
  void add_running_work(const Member& member, bool gives_up);
  void add_risks(const char* kind, const std::vector<std::string>& sentences);

  Cluster& cluster_;
  const ClusterView& view_;
  Patience patience_;
  std::string leader_;  // after the steps so far
};

}  // namespace spilo::control
