// Reports the phases of an operation, such as a switchover, while it runs. The phases are derived
// from the decisions that each node records.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "control/base/cluster.hpp"
#include "model/reported_decisions.hpp"

namespace spilo::control {

// Reads the decisions that `member` has recorded after number `since`. Patroni nodes record none;
// for them the error is `unsupported`.
Async<std::vector<ReportedDecision>> read_decisions(Cluster& cluster,
                                                    Member member,
                                                    std::uint64_t since,
                                                    TimePoint deadline);

class PhaseWatch {
 public:
  enum class Shows { phases, everything };
  PhaseWatch(Cluster& cluster, std::vector<Member> members, Shows shows = Shows::phases);
  // Reads the number of each node's latest decision, so that report_new() reports only later ones. If
  // a node does not answer, report_new() asks it again.
  void begin();
  // Reports the decisions that are new since the last call. Waits at most `limit` for the nodes.
  void report_new(Duration limit);

 private:
  struct Ring {
    Member member;
    bool supported = true;
    std::uint64_t next = 0;
  };
  Cluster& cluster_;
  Shows shows_;
  std::vector<Ring> rings_;
  WallTime begun_{};
  std::optional<WallTime> start_;  // time of the first phase
};

}  // namespace spilo::control
