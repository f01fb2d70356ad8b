// The state that lease/ writes: the session, our grant, promises to us, the claim and the guard.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/peer_status.hpp"

namespace spilo::ha {

struct LeaseFacts {
  // ---- the session
  SessionId session;  // our current session; empty: none
  TimePoint session_valid_until{};
  // End of our latest lease. It is kept if the store ends the session earlier.
  TimePoint lease_end{};
  // The length of the lease that the store grants at each renewal, minus the time until its answer
  // arrived. Zero: unknown. After a change of `ttl`, the old length stays here until the next
  // renewal. On etcd, Consul and ZooKeeper, that renewal opens a new session, because the ttl of a
  // session can't be changed.
  Duration session_granted{};

  // ---- the lock
  // When the leader key last changed, as far as we know. A read of the store that began earlier
  // might not show this change.
  TimePoint lock_changed_at{};
  // True if we tried to change the lock and do not know the result. The store has not answered, or
  // it refused for a reason that only a new read can show. Until that read, we count as not holding
  // the lock.
  bool lock_in_doubt = false;
  // Why the store has not granted the free lock, although we have asked for it. Empty: it has not
  // refused, or another node was granted the lock since.
  std::string lock_problem;
  // The version that the leader key got when the store granted the lock to this agent. Zero: this
  // agent has no grant, or its lease has expired since. If the key names this node but has another
  // version, an earlier run of the agent got that grant, or the store was restored from a backup.
  dcs::Version lock_granted;
  std::uint64_t lock_asked = 0;  // number of the requested lock grant; zero: no request is open

  // ---- the guard
  bool guard_ready = false;  // a guard process watches, or the guard is switched off
  std::string guard_problem;
  // The deadline that an earlier run of this agent gave to the guard. It is valid until this run
  // sets a new one. Zero: none.
  TimePoint guard_deadline{};
  TimePoint guard_tried_at{};  // last attempt to start a guard; attempts are made at intervals
  // Time since which a required guard has been missing. Zero: no guard is missing.
  TimePoint guard_lost_at{};
  // How long before the end of the lease a watchdog device resets the machine. Zero: there is no
  // such device.
  Duration watchdog_margin{};

  // ---- the members' promises
  std::map<NodeName, FailsafeAnswer> failsafe_answers;  // to the latest question that was answered

  bool operator==(const LeaseFacts&) const = default;
};

struct LeaseMemory {
  // ---- the tenure
  // First step of this agent. If its lease has expired since, the time when the store granted the
  // next one.
  TimePoint started_at{};
  // True if started_at is the time of such a grant, and this agent has read no leader key since,
  // except its own old one.
  bool was_cut_off = false;
  // True if our server was writable while we held the lock or the promises of all members. It
  // becomes false when the server is seen down or running as a replica. But a primary that crashes
  // or restarts keeps it for as long as it keeps the promises.
  bool was_primary = false;
  Term last_term;  // the value of `term` that our last grant wrote
  // If the leader key of a running primary has vanished from the store: until when this primary may
  // take the lock again. The guard ends the server earlier, as before the end of a lease.
  TimePoint reclaim_until{};
  TimePoint released_at{};  // when we gave the lock away; we do not race for a while after it
  // The version that the leader key had when we tried to release the lock and got no answer. The
  // store might still carry out this release. To prevent that, this node writes the leader key
  // again, which changes the version. Only then does it rely on the lock again.
  dcs::Version release_unanswered;
  bool pause_told = false;  // `status` has named this node as a paused primary in the present pause
  // This node may have begun to remove its name from `status.paused`. That write can reach the
  // store late, so a read that still shows the name proves nothing.
  bool pause_withdrawn = false;

  // ---- promises that the members give to this leader during an outage of the store
  TimePoint failsafe_asked_at{};  // when the members were asked last; zero: no answer is awaited
  TimePoint failsafe_since{};     // when they were asked first, since all of them had promised
  Duration failsafe_asked_ttl{};  // the ttl in these questions
  TimePoint failsafe_until{};  // until then all listed members have promised not to take the lock
  // True if this leader has ended its server without the store, so that another member can lead.
  // The leader then lets the promises expire, because it can't release the lock.
  bool promises_given_up = false;
  // Until then a Patroni node that got our last question does not take the lock, even if we have
  // released it. libspilo's nodes take a lock that was released.
  TimePoint patroni_bound_until{};
  // Lists of members that we have tried to write to the key `failsafe` since we last read it. The
  // key had the version failsafe_offered_at then, and can now contain any of these lists.
  std::vector<std::map<NodeName, std::string>> failsafe_offered;
  dcs::Version failsafe_offered_at;
  // The version of `term` when this leader last sent another address than the one in `term`.
  std::optional<dcs::Version> address_told_in;

  // ---- the creation of a new cluster
  // True if this node has claimed the key `initialize`, and is still creating the cluster.
  bool bootstrapped_here = false;
  SessionId claim_session;  // the session that the claim is bound to
  // When we last wrote the key `initialize`. A read of the store that began earlier might not show
  // this write.
  TimePoint claim_written_at{};
  TimePoint claim_failed_at{};

  bool operator==(const LeaseMemory&) const = default;
};

}  // namespace spilo::ha
