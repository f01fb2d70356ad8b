/// \file
/// The result of a dry run. client.hpp includes this header.
#pragma once

#include <string>
#include <vector>

namespace spilo {

/// What an operation would do now. The cluster can change before the operation, and the members
/// make their own checks then. A later release can add actions and kinds.
struct Plan {
  /// One step of the operation.
  struct Step {
    std::string action;    ///< "wait", "restart", "skip", "switchover" or "failover".
    std::string member;    ///< Of a switchover, the candidate. Empty: the members choose it.
    std::string sentence;  ///< For people: what happens, and why.
  };
  /// Something that the operation may cost.
  struct Risk {
    /// "commits", "slot", "unlogged_tables", "sessions", "running_work", "outage", "candidate"
    /// or "failback".
    std::string kind;
    std::string sentence;  ///< For people: what is at risk.
  };
  std::vector<Step> steps;  ///< In their order. Empty: nothing is to be done.
  std::vector<Risk> risks;  ///< Empty: no risk is known.
};

}  // namespace spilo
