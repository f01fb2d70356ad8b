// The state that store/ writes: the believed view, and signs that the store went back.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "ha/in_flight.hpp"
#include "model/cluster_view.hpp"

namespace spilo::ha {

// Writes of one kind that the store has failed. Perhaps its database is full, or this node has lost
// its rights.
struct FailedWrites {
  int in_a_row = 0;
  TimePoint not_before{};  // the next attempt may not be sent earlier
  bool operator==(const FailedWrites&) const = default;
};

struct StoreFacts {
  std::optional<ClusterView> cluster;  // the believed view: see src/ha/store/store.hpp
  bool config_damaged = false;         // the key `config` exists, but can't be understood
  bool cluster_stale = true;           // the store may have changed since that read
  bool store_answers = false;          // the last call got a definite answer
  TimePoint store_answered_at{};       // time of the last definite answer, also to a renewal
  std::string store_problem;           // why the store does not answer
  TimePoint read_failed_at{};          // the last failed read; zero after a successful one
  // End of the last write that was based on a read of the store, whether the write was successful
  // or not. The next such write needs a read that began later.
  TimePoint write_ended_at{};
  // The kinds of writes whose latest attempt has failed. A conflict with another node is no
  // failure.
  std::map<InFlight, FailedWrites> failed_writes;
  // True if the cluster had a primary of its own when this agent last read the key `term`. It is
  // kept if the store then loses all its data, also for the next run of the agent.
  bool led_itself = false;
  // Number of the latest grant of the lock when this agent first read the store.
  std::uint64_t term_at_start = 0;
  // The members according to the last read of the store. While no node leads, members stay in this
  // list even if their keys have expired, because they can still take part in the election.
  std::map<NodeName, Member> known_members;

  bool operator==(const StoreFacts&) const = default;
};

struct StoreMemory {
  // ---- the lock and its grants
  TimePoint unlocked_since{};  // since when no node holds the lock; zero: a node holds it
  // Version of the key `term` if this key does not describe the last leader. This happens if the
  // last leader runs Patroni, which does not write the key. Zero: the key is up to date.
  dcs::Version outdated_term;
  // The cluster's timeline when this node last saw the holder in `term` lead.
  TimelineId led_timeline{};

  // ---- a store that was emptied, or restored from a backup
  std::uint64_t newest_grant = 0;  // highest number of a grant that this agent has read
  // When this agent noticed that the store was restored. Zero: the store was not restored, or a
  // node was granted the lock since.
  TimePoint restored_at{};
  dcs::Version restored_leader;  // the leader key in the restored data; zero: none
  dcs::Version restored_config;  // a restored `config` that this node refuses; zero: none
  // The keys `term` and `status` at the last read before the store was empty.
  Term term_before_loss;
  ClusterStatus status_before_loss;
  SessionId creator_session;  // holds the claim on `initialize` in a store without a grant
  // The longest ttl that this node has read before the restore. A leader that the store has
  // forgotten may have a lease of this length.
  Duration ttl_before_restore{};
  // True if this node had read newer data from the store than a restore has left there. A leader
  // that did not know this may lack commits of this server. So their histories are compared first.
  bool store_went_back = false;

  // ---- the operator's request in the key `failover`
  TimePoint request_seen_at{};  // when the current value of `failover` was first seen
  TimePoint named_since{};  // like request_seen_at, but kept if the same request is written again
  dcs::Version request_version;

  bool operator==(const StoreMemory&) const = default;
};

}  // namespace spilo::ha
