// The order of a rolling restart. Pure functions.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "model/eligibility.hpp"

namespace spilo::control::rolling {

enum class Health {
  ready,
  recovering,  // it starts, or catches up with the leader
  detached,    // its server runs, but gets no WAL or does not answer
  down,
};

// A member at one moment.
struct Server {
  std::string name;
  Health health = Health::ready;
  std::string problem = {};  // a sentence, unless the member is ready

  bool outdated = false;  // the operator wants it renewed, whatever its parameters are
  bool pending = false;   // a parameter waits for a restart
  // The kinds of the pending parameters. Patroni before 3.3 names none.
  bool lowers = false;  // one that may not be lower on a replica than on its primary goes down
  bool changes_other = false;

  bool can_lead = true;  // at least once it is a synchronous standby
  bool synchronous = false;
  bool delayed = false;      // it has recovery_min_apply_delay, so no step waits for its replay
  bool has_replayed = true;  // all WAL that the leader had after the last step
  Rank rank = {};
  int depth = 0;           // the number of replicas between it and the leader
  std::string lacks = {};  // Member::unfit as a text
};

struct Observation {
  std::vector<Server> servers;
  std::string leader;
  std::string obstacle = {};  // a sentence if the cluster as a whole allows no step
  bool synchronous_mode = false;
  bool standby_cluster = false;
};

struct Step {
  enum class Kind {
    renew,        // the replaceable act for an outdated member
    restart,      // a restart of PostgreSQL, for its parameters
    switch_over,  // to `member`
    wait,         // for `member`, which makes progress
    degraded,     // `member`, or the cluster as a whole, may need an operator
    fail,
    done,
  };
  Kind kind = Kind::done;
  std::string member = {};
  std::string reason = {};
};

// What this rolling restart has done. It only keeps a step without effect from being repeated, so
// a rolling restart that was interrupted can begin with an empty one.
struct Progress {
  void note(const Step& completed, const Observation& before);

  std::set<std::string> renewed = {};
  std::set<std::string> restarted = {};  // another restart would change no parameter
  bool may_switch_over = true;
};

Step next_step(const Observation& now, const Progress& progress);
// All steps from now on, if each one has its effect. The last one can be `degraded` or `fail`.
std::vector<Step> foresee_steps(Observation now, Progress progress);

}  // namespace spilo::control::rolling
