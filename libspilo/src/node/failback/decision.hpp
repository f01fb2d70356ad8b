// Decides when the leader requests a switchover to a preferred member. A pure function.
//
// The request is an ordinary one, so src/ha checks the candidate again and protects the commits. A
// wrong decision here costs one switchover, and no data.
#pragma once

#include <map>
#include <string>

#include "runtime/status_board.hpp"

namespace spilo::failback {

// What this agent has seen. After its restart the wait begins again.
struct Memory {
  Duration setting{};  // failback_after; a new value clears this memory
  int attempts = 0;    // requests of this node since another node has last been the primary
  std::string states;  // of all members; compared only with its next value
  std::map<NodeName, TimePoint> ready_since;  // the preferred members that could lead now
  std::map<NodeName, TimePoint> left_at;      // members that were shut down, and are not back

  // Call this for each request. If the request is refused, the next wait is twice as long.
  void note_attempt() {
    ++attempts;
    ready_since.clear();
  }
};

struct Verdict {
  Memory memory;  // for the next decision
  // The time left, or the obstacle. Empty: this node does not lead, or no member outranks it.
  std::string text = {};
  NodeName due = {};  // request a switchover to this member now; empty: none
};

bool is_on(const PublicStatus& status) noexcept;

Verdict decide(const PublicStatus& status, Memory memory, TimePoint now, WallTime wall);

// How long `candidate` must be healthy: failback_after, extended by the brake.
Duration wait_for(const NodeName& candidate, const ClusterView& view, int attempts, WallTime wall);

}  // namespace spilo::failback
