// The conditions of `spiloctl wait`. Pure functions.
#pragma once

#include <optional>
#include <string>

#include "control/base/stop.hpp"
#include "control/rolling/observation.hpp"

namespace spilo::control {

// By default the condition is a healthy cluster.
struct WaitCondition {
  bool leader = false;      // only the leader must run
  std::string member = {};  // only this member must lead or stream
  std::string state = {};   // `member` must have this state instead
  int members = 0;          // a healthy cluster has at least so many
};

// Throws Stop if the fields exclude each other, or if there is no such state.
void check_condition(const WaitCondition& condition);

struct Shortfall {
  Reason reason;
  std::string sentence;
};

// Returns nothing if the condition holds. A key can outlive its server, so the members' own answers
// decide. A replica must have the WAL up to `mark`.
std::optional<Shortfall> shortfall_of(const WaitCondition& condition,
                                      const ClusterView& view,
                                      const rolling::Statuses& statuses,
                                      Lsn mark);

}  // namespace spilo::control
