// Finds the last switchover or failover in the decisions of the members. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "report.hpp"

namespace spilo::page {

struct LeaderChange {
  struct Phase {
    std::string name;
    std::chrono::milliseconds took{};
  };
  std::string from;
  std::string to;
  WallTime ended{};
  std::vector<Phase> phases;
  // False if the phases begin only with the free lock: the old leader could not tell its decisions.
  bool whole = false;
};

// Only a change that has ended counts.
std::optional<LeaderChange> last_leader_change(const std::vector<Report>& reports);

}  // namespace spilo::page
