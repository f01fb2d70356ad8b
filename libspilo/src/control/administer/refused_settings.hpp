// Finds out whether PostgreSQL has refused a changed setting. Only the servers can tell: the valid
// names and values depend on their version and on their libraries.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

class RefusedSettings {
 public:
  // Make it before the change from `before` to `after`.
  RefusedSettings(Cluster& cluster,
                  const ClusterView& view,
                  const json::Value& before,
                  const json::Value& after);

  // Call this after the change. Waits for up to 5 s until the running members have loaded it.
  // Returns a warning for each new complaint.
  std::vector<std::string> warnings();

 private:
  Cluster& cluster_;
  std::vector<Member> members_;     // empty: the change does not concern PostgreSQL
  std::vector<std::string> known_;  // each member's complaint before the change
};

}  // namespace spilo::control
