// What a decision means for its readers. Programs branch on this value, never on the sentence.
#pragma once

#include <string_view>

namespace spilo::ha {

enum class Outcome {
  routine,          // the node goes on by itself
  idle,             // the node has nothing to do; the log repeats this at each heartbeat
  lacks_candidate,  // the leader refuses a switchover, because no candidate can lead now
  declines_lock,    // the node leaves the free lock alone, for a reason that ends by itself
  // The node can't lead without an operator, but another member may win the election. If the
  // election is overdue, a decision has `needs_operator` instead.
  needs_leader,
  // Only an operator can solve the problem. The log shows an error, and spilo_needs_operator is 1.
  needs_operator,
  step,  // like `routine`, but usually brief; the log shows it at level INFO only if it lasts
};

// The name of the value, as `spilo.outcome` in GET /patroni shows it.
std::string_view to_text(Outcome outcome) noexcept;

}  // namespace spilo::ha
