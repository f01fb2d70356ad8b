// What the rollout must know about the Pods of the nodes. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "rollout/plan.hpp"
#include "spilo/client.hpp"

namespace rollout {

struct Pod {
  std::string name;
  std::string uid = {};   // empty: the Pod does not exist
  bool outdated = false;  // it was made from an earlier template of the StatefulSet
  bool runs = false;      // the node's container runs at the moment
  bool ready = false;
  bool terminating = false;
  // Its agent takes orders from the Job. In Pods of older charts, only members can give orders.
  bool admits_job = false;
};

// `object` is null if the Pod does not exist. `revision` is the StatefulSet's updateRevision.
Pod pod_in(std::string name, const json::Value& object, const std::string& revision);

// Client::rolling_restart() needs a leader whose server runs. Without one, this returns an outdated
// Pod that is known to have no server: the new template may be its repair.
std::optional<Pod> stranded(const std::vector<Pod>& pods, const spilo::Client::State& cluster);

// Returns why the rolling restart can't begin, or an empty text.
std::string obstacle(const std::vector<Pod>& pods,
                     const spilo::Client::State& cluster,
                     const Plan& plan);

}  // namespace rollout
