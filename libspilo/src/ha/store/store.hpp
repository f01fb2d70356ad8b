// Is this the store that we knew?
//
// Invariant: once this node has seen a sign that the store went back, `restored_at` is set until a
// node is granted the lock in that store. `Facts::cluster` is the believed view: the last read, our
// grants and releases since, the replicas' later positions, and what a restored or emptied store
// has lost.
#pragma once

#include "base/base.hpp"

namespace spilo::ha::store {

inline constexpr Owner<StoreFacts, StoreMemory> owned;

// What a read shows when it is compared with the previous one.
struct Comparison {
  bool went_back = false;     // the store has an older state than before
  bool reconfigure = false;   // `config` may differ from the last read, even with the same version
  NodeName forgotten_leader;  // the holder of a grant that the store has just lost
};

// ---- believed_view.cpp
// Whether the leader key has no session, and names a member that runs libspilo or no member at all.
// Such a key does not show that the named node has led: only a grant in `term` does.
bool names_no_leader(const Update& u, const ClusterView& view);
// Step 1 of a read: finds out whether the store was emptied or restored, and adds what it has lost.
Comparison compare_read(Update& u, ClusterView& view);
// Step 2 of a read: notes the members and the request, and corrects what is outdated in `term`.
void complete_read(Update& u, ClusterView& view, bool went_back);
// Step 3 of a read: makes it the believed view. Returns true if that has switched synchronous mode
// on in a configuration that is not from the store.
bool keep_read(Update& u, ClusterView view);
// If replicas have only published new WAL positions, adds these to the believed view and returns
// true. No read is needed then: otherwise each node would read after each write of each node.
bool keep_positions(Update& u, const StoreChanged& event);

// ---- calls.cpp
// The store has given a definite answer.
void note_answer(Update& u);
// Like note_answer(), for a read or for the renewal of a session. `problem`: empty if it succeeded.
void note_answer(Update& u, std::string problem);
void note_failure(Update& u, const Error& error);
// The store may have changed since the last read.
void note_change(Update& u);
void note_failed_read(Update& u, const Error& error);
// Returns false for a read that began before our latest change of the lock had ended, because it
// might show the old state.
bool accepts_read(Update& u, const ClusterView& view);
void note_write(Update& u, const Written& event);
void note_failed_write(Update& u, const WriteFailed& event);
// Our grant ends a restore, and is part of the view before the next read shows it.
void note_grant(Update& u, LockAcquired event);
void note_release(Update& u);
// A leader that can't reach the store tells the positions of its slots itself. They are newer than
// those in `status`.
void note_slots_of_leader(Update& u, const FailsafeQuestion& question);
// The leader needs a member's position for the slots of cascading members. While the store does not
// answer, only this answer contains the position.
void note_member_position(Update& u, const FailsafeAnswer& answer);

// ---- configuration.cpp
// For a `config` that is not from the store. Switches synchronous mode on if `sync` exists, because
// leaders write this key only in that mode. Returns true if it has changed `config`.
bool take_mode_from(const SyncState& sync, DynamicConfig& config) noexcept;
// Whether the store has no configuration, and the cluster was paused when this node last saw it.
// The store was emptied, or the agents were configured to use another one.
bool was_paused(const Situation& s);
// Returns the configuration to use while the store has none. `standby_cluster` comes from the last
// configuration that this node saw, or from `bootstrap.dcs`, so that a standby cluster is not
// promoted by mistake.
DynamicConfig local_config(const Identity& identity, const StoreFacts& facts);
bool is_paused(const StoreFacts& facts) noexcept;
// For a store without a configuration: whether the cluster was paused when this node last saw it.
bool paused_when_last_seen(const Situation& s);
// Returns the message for an operator while this node refuses the configuration of a restored
// store. Empty: it does not.
std::string old_config_problem(const Situation& s);

// ---- continuity.cpp
// Whether this node's data are from before a loss or a restore of the store, and have not followed
// a leader since. Only the leader can show whether such data belong to its history.
bool needs_leader_to_compare(const Situation& s);
// Whether a restored store has forgotten this node's history, and the leader may have another one.
bool may_differ_after_restore(const Situation& s);
// A store that was emptied or restored does not tell which node led last, or which members have
// every commit. So each remembered member must answer, even one whose key has expired.
bool must_hear_all(const Situation& s);
// True if no leader has written anything to the store yet: the cluster is new to the store, or
// the store was emptied.
bool store_is_blank(const Situation& s);
// This server has the history of the present leader, whatever the store has forgotten.
void note_shared_history(Writable<Memory> memory);
// Finds out whether the store was restored from a backup while no agent ran here. An earlier run of
// this agent has noted in the data directory which grant and which versions it read last. A store
// that has lost everything can also begin again with low numbers, but then `losses` has an entry
// that is new to this node.
void compare_with_last_run(Update& u);

// ---- request.cpp
// Returns the stored request if it applies now, otherwise an empty one.
const FailoverRequest& request_in_force(const Facts& f, const Memory& mem) noexcept;

}  // namespace spilo::ha::store
