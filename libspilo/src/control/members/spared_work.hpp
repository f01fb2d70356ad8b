// Lets the planned stops of a command wait for running work, and finds out what they have terminated.
#pragma once

#include <functional>
#include <map>

#include "control/base/cluster.hpp"
#include "model/running_work.hpp"

namespace spilo::control {

struct Patience {
  Spares spares = Spares::ddl;
  Duration wait = std::chrono::minutes(10);  // for each member
  // Also wait for the dumps and writers that were long when the command began. Later ones could
  // follow each other without end.
  bool for_long_jobs = true;
};

// Throws Stop if both flags are set.
Patience patience_of(bool no_terminate, bool terminate, Duration wait);

class SparedWork {
 public:
  // `age`: for how long the command has run already.
  SparedWork(Cluster& cluster, Patience patience, Duration age = {})
      : cluster_(cluster), patience_(patience), began_(cluster.caller().clock().now() - age) {}

  // Call this before a stop. Waits until the member has no work to spare, and returns true if it had
  // some. Throws Stop if the time is over.
  bool await(const Member& member);
  // Like await(), for a stop at a later time.
  void schedule(const Member& member);
  // What the agent must check once more at its stop, because work can begin until then.
  Spares for_agent() const noexcept { return before_ ? patience_.spares : Spares::nothing; }
  // Call this after the stop. True if the agent has called it off for running work: `outcome` then
  // gets that reason.
  bool was_called_off(const Member& member, Report& outcome);
  // Like was_called_off(), but true only if time is left for another attempt.
  bool must_repeat(const Member& member, Report& outcome);
  // Makes these calls around `stop`. Its report tells of a time that is over.
  Report around(const Member& member, const std::function<Report()>& stop);

  // The last line of a command. Empty: no stop has terminated anything.
  std::string terminated() const;
  // The member's present work. Empty if its agent does not tell.
  RunningWork look(const Member& member);
  // The part of that work for which this command waits. Empty: none.
  std::string obstacle(const Member& member);

 private:
  Cluster& cluster_;
  Patience patience_;
  TimePoint began_;
  std::vector<std::string> long_jobs_;  // at the last look
  std::map<NodeName, TimePoint> until_;
  std::optional<PlannedStops> before_;  // empty: the member's agent does not tell
  std::vector<std::string> terminated_;
};

}  // namespace spilo::control
