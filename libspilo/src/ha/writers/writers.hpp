// Can another server still acknowledge commits?
//
// Invariant: a node gets a NoOtherWriter only if each possible writer was ruled out: by time, by
// its own word, or by an operator. WAL positions from before that moment do not count in an
// election. A leader that seems gone, silent or frozen is also ruled out by data::fence_protects().
// That proves only that it can't acknowledge a commit, and only together with a data::Complete.
#pragma once

#include "data/data.hpp"

namespace spilo::ha::writers {

inline constexpr Owner<WritersFacts, WritersMemory> owned;

// Why another server may still accept writes. rule_out() judges all of them, in this order.
enum class Danger {
  promised,             // this node has promised a leader not to take the lock
  unknown_promise,      // it may have forgotten a promise, or was never asked for one
  outlived,             // the last leader's server runs without its agent
  lost_lease,           // a leader that a reset store has lost may still have a lease
  deleted_key,          // the leader key was deleted before its lease expired
  paused_leader,        // the last leader was paused, so nothing ends its server
  unasked_after_pause,  // a member's server has not told its role since the pause
  promoted_by_hand,     // a member's server may have been promoted during the pause
  unanswered,           // the question to the last leader's server is still open
  count,                // the number of dangers; stays last
};

// The proof that no other server can acknowledge commits.
class NoOtherWriter {
  NoOtherWriter() noexcept {}  // not an aggregate, so that no other function can make one
  friend Verdict<NoOtherWriter> rule_out(const Situation&);
};

// ---- after_pause.cpp
// Keeps the members' addresses for member_was_promoted(). The key of a stopped agent expires.
void note_servers_of_pause(Update& u, bool paused);
// Asks whether a person has promoted a member during the last pause. It also asks while another
// rule delays the election, because a server that stops in that time may have accepted writes.
void ask_servers_of_pause(Inquiry& s, Writable<Memory> memory);
void recall_servers_of_pause(Update& u, const ClusterMemory& notes);

// ---- dangers.cpp
// Finds out whether this node must wait because of one danger.
Finding judge(Danger danger, const Situation& situation);
// Judges all dangers. Returns the first finding that blocks, or the proof.
Verdict<NoOtherWriter> rule_out(const Situation& situation);
// Finds out whether the server of another node's unfinished creation forbids a new cluster.
Finding judge_creator(const Situation& situation);
// The last leader may still acknowledge commits, so no WAL position counts yet.
void note_possible_writer(Writable<Memory> memory);
// The paused leader's server runs beside this primary.
void note_writer_beside(const Situation& s, Writable<Memory> memory);
// Call this when no writer is left. Returns the time from which WAL positions count in an election.
TimePoint quiet_since(const Situation& s, Writable<Memory> memory);

// ---- gone.cpp
// Begins to suspect the leader if our replica has lost its stream.
void note_lost_stream(Update& u, const NodeView& view);
// Finds out whether the processes of a suspected leader are gone.
void check_suspicion(Inquiry& s, Writable<Memory> memory);
// Whether the holder of the last grant is gone or silent, and the fence lets this node end its
// lease early.
bool may_revoke(const Situation& s);
// Says how this node has found that out.
std::string evidence_for_revocation(const Situation& s);
// Returns the member key that a revoked leader has left behind. Null: there is none.
const Member* key_of_revoked_leader(const Situation& s);

// ---- old_lease.cpp
// No lease that an emptied or restored store has lost lasts beyond this time. Zero: there is no
// sign of a reset.
TimePoint lost_leases_end(const Situation& s);
// The store has ended our session before its lease expired, so it may have ended the leader's
// session, too. An old leader of etcd does this after its disk has hung (etcd #15247). The leader
// may rely on its lease for up to a ttl.
void note_new_session(Update& u);
// Notes how long the last leader's lease may last. `view` has passed store::complete_read().
void note_lease(Update& u, const ClusterView& view);
// An agent that started while the lock was free knows the last leader only from the `term` that a
// restore has just replaced.
void note_forgotten_leader(Update& u, const NodeName& leader);
// Notes which node leads, and drops our promises that no longer apply.
void note_leader(Update& u, const ClusterView& view);
// This node is the last leader now. Its promises were given to earlier leaders.
void note_grant(Update& u);

// ---- overlap.cpp
void note_overlap(Update& u);
// Term::overlap for a grant or a release that this node writes now.
std::chrono::milliseconds overlap_left(const Situation& s);

// ---- promised.cpp
// Whether an operator requested a failover to a node that is not listed in `failsafe`. By this
// request the operator says that the last leader is gone for good.
bool overrides_failsafe(const Situation& s);
// Returns the time at which all promises to the old leader have expired. The failover waits until
// then, because the operator might be wrong, and the old leader only suspended.
TimePoint last_promise_over(const Situation& s);
// Returns true if the named node must wait, because the last leader may still lead. That leader
// might rely on failsafe promises, or the pause might have kept its server running.
bool named_beside_leader(Inquiry& s, Writable<Memory> memory);
// Returns a leader to which this node has promised not to take the lock. Null: no promise applies.
const NodeName* promised_leader(const Situation& s);
// Notes the address in a leader's request for a promise. A replica that streams needs no other
// address, and a new `connect_address` can be wrong.
void note_address(Update& u, const FailsafeQuestion& question);
// A member has reported that a leader relies on its promise.
void note_reported_promise(Writable<Memory> memory, TimePoint now);
// Promises the sender of `question` not to take the lock. Returns why this node refuses; empty: it
// has promised.
std::string give_promise(const Situation& s,
                         Writable<Memory> memory,
                         const FailsafeQuestion& question);

// ---- silence.cpp
void note_probes(Update& u, const LeaderProbed& event);
// Notes that the network between this node and `peer` works while the leader does not answer.
void note_first_answer(Update& u, const PeerStatus& peer);
// Finds out whether the other members find the leader silent, too.
void check_silence(Inquiry& s, Writable<Memory> memory);
// The leader whose lock was revoked for its silence, while its lease may last. An election does not
// wait for its answers. Empty: there is none.
NodeName silenced_leader(const Situation& s);

// ---- witness.cpp
// Notes when our replica has received WAL, which shows that its upstream runs.
void note_observation(Update& u, const NodeView& view);
void note_answer(Update& u, LastPrimaryAnswered event);
void note_role_after_pause(Update& u, const LastPrimaryAnswered& event);

}  // namespace spilo::ha::writers
