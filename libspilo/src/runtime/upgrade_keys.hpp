// Changes the key `upgrade`, and the keys that must change with it. Each function reads the store
// first, and repeats its write if another node was faster.
#pragma once

#include <functional>
#include <string>

#include "model/upgrade.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::upgrade {

// Says why no cluster can be upgraded to this version. Empty: libspilo can run it.
std::string problem_of_target(int to);

// Records a new run. The agents then do its work. `keep`: see Record::kept.
//   invalid_argument   libspilo can't run this version
//   conflict           an upgrade runs, or the cluster has obstacles(); one line for each
Async<Record> begin(ClusterStore& store,
                    int to,
                    bool only_check,
                    TimePoint deadline,
                    NodeName keep = NodeName(),
                    Spares spares = Spares::nothing);

// Ends the running upgrade on an operator's order, with the phase `refused` or `undone`. Also
// calls a rollback off.
//   not_found   no upgrade runs
//   conflict    it is too late; the text says why
Async<Record> abort(ClusterStore& store, TimePoint deadline);

// Orders the rollback of the run `id`, unless it has begun or ended already.
//   conflict   the record has another run, or there is an obstacle_of_rollback()
Async<Record> roll_back(ClusterStore& store, std::string id, TimePoint deadline);
// Gives up the way back, so that the kept member gets the new version. Can be repeated.
//   conflict   the new version does not run, or a rollback has begun
Async<Record> finalize(ClusterStore& store, TimePoint deadline);

// Changes the record, or returns why it must stay as it is. To enter a phase, it calls enter().
using Change = std::function<Result<void>(Record&, const ClusterView&)>;
void enter(Record& record, Phase phase);
// Ends a run that has not reached the phase `finish`, or a rollback.
void call_off(Record& record, std::string reason);
// Makes the kept member an ordinary replica, which needs a full copy.
void release_kept(Record& record);

// Applies `change` to the record of the run `id`, if its phase is still `phase`. With the phase
// `start` the store changes to the new cluster, and with `undone` or `rolled_back` to the old one.
//   conflict   the run or its phase has ended
Async<Record> amend(
    ClusterStore& store, std::string id, Phase phase, Change change, TimePoint deadline);

}  // namespace spilo::upgrade
