// Tells from the answers of the members whether a cluster accepts writes. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "model/cluster_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

struct LiveRole {
  std::string name;
  bool leads = false;  // it holds the lock, or leads on the promises of the other members
  json::Value status;  // as GET /patroni answers; null: the member does not answer
};

struct Writes {
  enum class State { go_on, may_wait, standby, stopped, unknown };
  State state = State::unknown;
  const LiveRole* leader = nullptr;  // null if the state is `stopped` or `unknown`
  std::string detail;                // why commits may wait, or why the state is unknown
};

Writes judge_writes(const ClusterView& view, const std::vector<LiveRole>& live);

}  // namespace spilo
