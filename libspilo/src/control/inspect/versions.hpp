// Asks the members which software they run.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

struct MemberSoftware {
  std::string member = {};
  std::string libspilo = {};  // empty on Patroni's nodes
  std::string patroni = {};
  int postgres = 0;          // 0: unknown
  std::string problem = {};  // why the versions are unknown
};
std::vector<MemberSoftware> ask_versions(Cluster& cluster, const std::vector<Member>& members);

}  // namespace spilo::control
