// What gives this node the right to lead, and until when?
//
// Invariant: no other node can lead before safe_until(), and guard_deadline() ends the server
// earlier. That time comes from our session, from the promises of all members, or from the claim of
// a new cluster. Only a pause that `status` has recorded lets a primary run without a deadline.
#pragma once

#include "server/server.hpp"

namespace spilo::ha::lease {

inline constexpr Owner<LeaseFacts, LeaseMemory> owned;

// ---- claim.cpp
// This node no longer creates the cluster.
void end_creation(Writable<Memory> memory);
void note_claim(Update& u, const ClusterView& view);
void note_claim_write(Update& u, const Written& event);
void note_failed_claim(Update& u);

// ---- deadline.cpp
// lease_margin() covers the clock difference only for leases of up to a minute. Returns the rest
// for a longer lease or promise, which must be shortened by this time. So after a change of the
// ttl, the clock difference of a long lease does not use up a short one.
Duration long_lease_margin(Duration length) noexcept;
// The ttl, or less if the store has granted less.
Duration length_of_lease(const Identity& identity, const Facts& facts) noexcept;
// How long before the end of the lease the guard must end the server. This time allows for clocks
// that run at different rates, and for the duration of a hard stop. The server must also have ended
// before a watchdog device resets the machine.
Duration lease_margin(const Identity& identity, const Facts& facts) noexcept;
// True if this server leads under a grant that the store has forgotten, and no other node can
// lead yet.
bool outlives_grant(const Situation& s);
// Whether a server that is down may start as a primary, or a replica may be promoted. This
// requires that the lock is certainly ours for long enough, and that a guard is running.
bool may_open_for_writes(const Situation& s);
// True if no guard could be started, although the agent has tried each second for a while.
bool guard_missing(const Situation& s);
// A primary without a guard asks the replicas in rounds whether one of them can take over.
// Returns the start of the current round.
TimePoint unguarded_round(const Situation& s);
// True if the last read shows that our leader key has expired, and this node leads on promises.
bool leads_without_key(const Situation& s);
// Whether the leader key has our name. Another machine may use that name, too.
bool lock_has_our_name(const Identity& id, const Facts& f) noexcept;
// True if the lock names us, but was granted neither to this run of the agent nor to the previous
// one. Then another machine uses our name.
bool lock_of_namesake(const Identity& id, const Facts& f, const Memory& mem) noexcept;
// True if another node has taken over our member key while we had no session.
bool key_of_namesake(const Identity& id, const Facts& f, const Memory& mem) noexcept;

// ---- promises.cpp
// This leader no longer relies on the members' promises.
void drop_promises(Writable<Memory> memory);
// This leader lets the promises expire, so that another member can lead.
void give_up_promises(Writable<Memory> memory);
// This leader is writing `members` to the key `failsafe`, so it needs their promises, too.
void note_offered_list(const Situation& s,
                       Writable<Memory> memory,
                       std::map<NodeName, std::string> members);
// The store has certainly not written the last of these lists.
void note_refused_list(Writable<Memory> memory);
void note_promise(Update& u, FailsafeAnswered event);
// Counts the members' promises, and moves `s.deadline`. Returns the next question to the members,
// if one is due.
std::optional<AskFailsafe> renew_promises(Inquiry& s, Writable<Memory> memory);

// ---- tenure.cpp
// Called at the end of a pause. A primary that was cut off from the store has continued without its
// lease. So if that lease has expired, or if it is so short that the agent would stop the server
// now, this is no reason to end the server. The other members do not take the lock before this
// primary has answered them: see leader_was_paused(). From now on this agent knows no more about
// the lock than an agent that has just started.
void forget_expired_lease(Update& u);
// From now on this agent knows no more about the lock than one that has just started.
void start_anew(Update& u);
void note_renewal(Update& u, LeaseRenewed event);
// The keys that were bound to the session are gone, and another node can take the lock from now on.
void note_lost_session(Update& u);
// A release that got no answer can still take effect, as long as the leader key has the same
// version. So do not rely on the lock until the rule rebind-lock has changed the version.
void note_pending_release(Update& u, const ClusterView& view);
// Compares the leader key with our tenure. Returns finds_lost_grant().
bool note_read(Update& u, const ClusterView& view, bool went_back);
void note_observation(Update& u, const NodeView& view);
// The store has recorded the pause, even if our next read fails: see is_unfenced().
void note_recorded_pause(Writable<Memory> memory);
// Notes whether this node may have begun to remove its name from `status.paused`.
void note_withdrawn_pause(Writable<Memory> memory, bool withdrawn);
// Notes whether `status` has named this primary in the present pause.
void note_told_pause(const Situation& s, Writable<Memory> memory);
void note_grant(Update& u, const LockAcquired& event);
// Perhaps another node has changed the lock. Or our request has changed it, but the answer was
// lost.
void note_refusal(Update& u, const Error& error);
// This node has given the lock away, and does not race for a while.
void stand_down(Update& u);
void note_release(Update& u);
void note_failed_release(Update& u, const Error& error);
void note_lost_guard(Update& u);
void note_guard(Update& u, GuardReady event);
void note_watchdog(Update& u, Duration margin);
// The deadline of the agent's previous run counts only until this run has one.
void forget_earlier_deadline(Update& u);

}  // namespace spilo::ha::lease
