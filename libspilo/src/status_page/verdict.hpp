// Judges a cluster for an operator: whether writes work, whether a failover could succeed, and what
// waits for the operator. Pure functions.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "model/cluster_view.hpp"
#include "report.hpp"

namespace spilo::page {

enum class Level { ok, note, warning, critical };

struct Notice {
  Level level = Level::warning;  // a note only informs, and does not wait for an operator
  std::string text;              // commands are between backticks
};

struct Verdict {
  Level level = Level::ok;
  std::vector<std::string> headline;  // short sentences: writes, failover, what waits
  std::vector<Notice> notices;
  NodeName leader;  // the member that answers as the leader; empty: none
  // For each other member: why it would not be elected. Empty: it could be.
  std::map<NodeName, std::string> obstacles;
  // The members without an obstacle that go first if all have the same WAL.
  std::vector<std::string> favorites;
};

// `view` is the store's content as it was read last, and is current if `store_answers`. `members` has
// no former members.
Verdict judge_cluster(const ClusterView& view,
                      bool store_answers,
                      const std::vector<Report>& members);

}  // namespace spilo::page
