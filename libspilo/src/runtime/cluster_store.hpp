// Reads and writes the cluster's keys in any store. All code that knows the names of the keys, the
// form of their values and the conditions of a leader's writes is here.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "ha/effect.hpp"
#include "ha/event.hpp"
#include "model/cluster_view.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo {

// `store` and `clock` are kept as references, and must outlive every call. Use an instance from one
// strand only; calls may overlap.
class ClusterStore {
 public:
  ClusterStore(dcs::Store& store, Clock& clock) : store_(store), clock_(clock) {}

  dcs::Store& store() noexcept { return store_; }
  Clock& clock() noexcept { return clock_; }

  Async<ClusterView> load(dcs::Freshness freshness, TimePoint deadline);

  // Takes the lock in one transaction.
  //
  // Conditions: `leader` is absent or, if `order.rebind` is set, has this version. `term` has the
  // version `order.term.version` (zero: the key is absent). If `order.request` is set, `failover`
  // has this version. If `order` has a new value for `sync` or `config`, the key still has the
  // version that `order` gives with the new value.
  //
  // Written: `leader` with our name, bound to the current session; `term` with a higher number;
  // `sync`, `losses` and `config` if `order` has new values for them.
  //   conflict   another node was faster, or has led in between
  //   ambiguous  the caller must read the cluster again before anything else
  Async<ha::LockAcquired> acquire_lock(NodeName self,
                                       SessionId session,
                                       ha::AcquireLock order,
                                       TimePoint deadline);
  // Deletes the key `leader` if it still has the version in `order.held`. The same transaction
  // writes the other values in `order`.
  //   conflict   this node does not hold the lock any more
  Async<void> release_lock(ha::ReleaseLock order, TimePoint deadline);

  // Writes members/<self>, bound to the current session.
  Async<void> publish_member(NodeName self, std::string value, TimePoint deadline);

  // Writes one key. `at` is the version that the key must have now. Zero: the key must be absent.
  // std::nullopt: any version. With `fence`, the write also requires that the leader key still has
  // the version in `fence`.
  Async<dcs::Version> write(std::string key,
                            std::string value,
                            std::optional<dcs::Version> at,
                            std::optional<LeaderKey> fence,
                            TimePoint deadline);
  // Writes one key if all conditions in `order` hold.
  Async<dcs::Version> write(ha::WriteKey order, TimePoint deadline);
  Async<void> erase(std::string key, dcs::Version at, TimePoint deadline);
  // Deletes all keys of the cluster; for `spiloctl remove`. After a certain error nothing is deleted.
  Async<void> erase_all(TimePoint deadline);

 private:
  dcs::Store& store_;
  Clock& clock_;
};

// The condition that a key is still as it was read. A version of zero: the key was absent.
inline dcs::Condition at_or_absent(dcs::Version version) {
  return version == dcs::Version{} ? dcs::Condition::absent() : dcs::Condition::at(version);
}

// Parses all keys of a cluster. A pure function.
ClusterView parse_cluster(const dcs::Snapshot& snapshot, TimePoint read_started);
// Parses writes of member keys. Empty if any write is for another key.
std::vector<Member> parse_member_writes(const std::vector<dcs::Entry>& writes);

}  // namespace spilo
