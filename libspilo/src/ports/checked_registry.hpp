// A service catalogue that checks the node's REST interface also derives from this class.
#pragma once

#include "spilo/ports/registry.hpp"

namespace spilo {

class CheckedRegistry {
 public:
  virtual ~CheckedRegistry() = default;

  // Keeps a healthy entry healthy until the next agent shows it, but at most for its ttl. Call this
  // before the REST port closes, if PostgreSQL goes on without the agent.
  virtual Async<void> await_next_agent(TimePoint deadline) = 0;
};

}  // namespace spilo
