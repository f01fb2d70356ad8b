// Sums up a change of the leader for the log of the new leader: from, to, why, and how long it took.
// Private to runtime/.
#pragma once

#include <optional>
#include <string>

#include "ha/facts.hpp"
#include "runtime/status_board.hpp"

namespace spilo {

class LeaderChangeLog {
 public:
  // Call this after each event. Returns the summary once, when `self` has begun to serve as the leader.
  std::optional<std::string> follow(const NodeName& self,
                                    const ha::Facts& facts,
                                    const ha::Memory& memory);
  // The change of the last summary.
  const Takeover& last() const noexcept { return last_; }

 private:
  struct Change {
    std::string cause;
    const char* beginning;  // what happened at `began`
    TimePoint began;
  };

  NodeName from_;  // the last leader; empty: unknown
  std::optional<Change> change_;
  Takeover last_;
};

}  // namespace spilo
