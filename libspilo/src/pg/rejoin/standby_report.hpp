// What a rejoin finds out about a standby while that standby still runs.
#pragma once

#include <optional>

#include "model/node_view.hpp"

namespace spilo::pg {

// The result of a step that tries to let a standby follow its upstream without a stop.
enum class StandbyFate { runs_on, must_stop };

// Why a standby does not stream from its upstream. All false: no cause is known.
struct StreamProblem {
  bool wal_gone = false;       // the upstream has removed WAL that this node needs
  bool needs_archive = false;  // the same, but the archive may still have this WAL
  bool cannot_replay = false;  // for a minute now, WAL from the upstream was not replayed
};

struct StandbyReport {
  std::optional<NodeView> answer;  // empty: no standby has accepted a connection
  StreamProblem problem;
  bool must_stop = false;  // false: the standby keeps running, and the rejoin is complete

  const NodeView* live() const { return answer ? &*answer : nullptr; }
};

}  // namespace spilo::pg
