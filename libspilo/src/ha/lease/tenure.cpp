// Follows our session, our grant of the lock and the guard from event to event.
#include "lease/lease.hpp"

namespace spilo::ha::lease {
namespace {

// Called when our leader key has vanished before our lease has expired. A running primary may then
// take the lock again until the end of this lease, but for 1 s at most. Until then no other node
// can have been promoted.
void may_reclaim(Update& u) {
  if (!u.mem.was_primary || u.mem.reclaim_until != TimePoint{}) return;
  // The guard ends the server earlier than `reclaim_until`, by the margin for a whole lease. This
  // margin can be longer than 1 s, for example with a watchdog device. So add it here, except the
  // time of the hard stop.
  const auto margin = lease_margin(u.id, u.f) - u.id.hard_stop;
  owned(u.memory).reclaim_until =
      std::min(u.f.session_valid_until, u.now + times::reclaim + margin);
}

// The leader key has changed, or may have. Earlier reads say nothing about it any more.
void note_lock_change(Update& u, bool in_doubt) {
  owned(u.facts).lock_changed_at = u.now;
  owned(u.facts).lock_in_doubt = in_doubt;
}

// Returns true if the read shows a grant to this run of the agent whose answer was lost.
bool finds_lost_grant(Update& u, const ClusterView& view) {
  const auto& term = view.term;
  const bool ours = view.leader && view.leader->holder == u.id.node;
  // `term` shows the grant even if its leader key has expired since. Another machine with our name
  // has another address.
  const bool granted = u.f.lock_asked != 0 && term.number == u.f.lock_asked &&
                       term.holder == u.id.node && term.conn_url == conn_url(u.id, u.f);
  if (term.number >= u.f.lock_asked) owned(u.facts).lock_asked = 0;
  if (granted) owned(u.memory).last_term = term;
  if (granted && ours && view.leader->session == u.f.session) {
    owned(u.facts).lock_granted = view.leader->version;
    owned(u.memory).reclaim_until = TimePoint{};
    return true;
  }
  if (!ours || view.leader->version != u.f.lock_granted)
    owned(u.facts).lock_granted = dcs::Version{};
  return false;
}

}  // namespace

void forget_expired_lease(Update& u) {
  const bool primary = u.f.node && u.f.node->role == NodeView::Role::primary;
  const auto lease = length_of_lease(u.id, u.f) - u.f.watchdog_margin;
  const auto least = lease_margin(u.id, u.f) + times::orderly_stop(lease);  // see lease_expiring()
  if (!primary || u.now + least < safe_until(u.id, u.f, u.mem)) return;
  start_anew(u);
  owned(u.memory).was_primary = false;
  owned(u.memory).reclaim_until = owned(u.memory).failsafe_until = TimePoint{};
  const bool protects_lock = safe_until(u.id, u.f, u.mem) != TimePoint{};
  if (u.now < u.f.session_valid_until && !protects_lock) return;
  owned(u.facts).session = SessionId{};  // until it is renewed
  owned(u.facts).session_valid_until = TimePoint{};
}

void start_anew(Update& u) {
  owned(u.memory).started_at = u.now;
}

void note_renewal(Update& u, LeaseRenewed event) {
  const auto granted = event.valid_until - u.now;
  // The lease began with the request, and the answer may have taken up to half of it.
  const auto length = std::max(granted, std::min(2 * granted, timing(u.id, u.f).ttl));
  const bool same = u.f.session == event.session;
  owned(u.facts).session_granted = same ? std::max(u.f.session_granted, granted) : granted;
  // The agent has opened another session, because the length of the lease has changed. The lock is
  // still bound to the old session. Until the lease of the old session ends, the primary may bind
  // the lock to the new one.
  if (!u.f.session.empty() && !same && u.mem.was_primary)
    owned(u.memory).reclaim_until = std::max(u.mem.reclaim_until, u.f.session_valid_until);
  // Our lease had expired, and no promise has replaced it, so another node may have led since. A
  // restored store does not show this: our old session and our old lock exist again.
  if (u.f.lease_end != TimePoint{} && u.now >= std::max(u.f.lease_end, u.mem.failsafe_until)) {
    start_anew(u);
    owned(u.facts).lock_granted = dcs::Version{};
    owned(u.memory).was_cut_off = true;
    // In a restored store, the lock of a later leader can have the same version as ours had.
    owned(u.facts).lock_changed_at = u.now;
    store::note_change(u);
  }
  owned(u.facts).session = std::move(event.session);
  owned(u.facts).session_valid_until = owned(u.facts).lease_end =
      event.valid_until - long_lease_margin(length);
}

void note_lost_session(Update& u) {
  may_reclaim(u);
  owned(u.facts).session = SessionId{};
  owned(u.facts).session_valid_until = TimePoint{};
  owned(u.facts).session_granted = Duration{};
}

void note_pending_release(Update& u, const ClusterView& view) {
  owned(u.facts).lock_in_doubt = view.leader && view.leader->holder == u.id.node &&
                                 u.mem.release_unanswered != dcs::Version{} &&
                                 view.leader->version == u.mem.release_unanswered;
}

bool note_read(Update& u, const ClusterView& view, bool went_back) {
  if (lock_has_our_name(u.id, u.f) && (!view.leader || went_back)) may_reclaim(u);
  // A write to `failsafe` could only replace the old version of the key, so it can't come late.
  if (went_back || view.failsafe_version != u.mem.failsafe_offered_at)
    owned(u.memory).failsafe_offered.clear();
  const bool granted = finds_lost_grant(u, view);
  if (!view.leader) return granted;
  owned(u.facts).lock_problem.clear();
  const bool other = view.leader->holder != u.id.node;
  // From now on this agent sees each change of the lock. But its own old key may be from a backup.
  if (other || view.leader->version == u.f.lock_granted) owned(u.memory).was_cut_off = false;
  return granted;
}

void note_observation(Update& u, const NodeView& view) {
  if (view.accepts_writes() && (holds_lock(u.id, u.f) || u.now < u.mem.failsafe_until))
    owned(u.memory).was_primary = true;
  if (!view.down() && view.role != NodeView::Role::replica) return;
  owned(u.memory).reclaim_until = TimePoint{};
  // A server that is no longer a primary needs no promises. During a restart and after a crash it
  // still does, because it will be a primary again. This does not apply if this agent has killed
  // it, unless the server was already stopping without a task: see stop_stuck().
  const bool killed = u.mem.killed_at != TimePoint{} && !u.mem.killed_to_restart;
  const bool crashed = view.down() && u.mem.crashed_at != TimePoint{} && !killed;
  if (!crashed && (!u.f.task || u.f.task->task.kind != TaskKind::restart)) drop_promises(u.memory);
  // With these promises it can also take the lock again as soon as the store answers.
  if (u.now >= u.mem.failsafe_until) owned(u.memory).was_primary = false;
}

void note_recorded_pause(Writable<Memory> memory) {
  owned(memory).pause_told = true;
  owned(memory).pause_withdrawn = false;
}

void note_withdrawn_pause(Writable<Memory> memory, bool withdrawn) {
  owned(memory).pause_withdrawn = withdrawn;
}

void note_told_pause(const Situation& s, Writable<Memory> memory) {
  const bool may_count = s.paused && s.writable && !s.mem.pause_withdrawn;
  owned(memory).pause_told =
      may_count && (s.mem.pause_told || s.cluster->status.paused == s.id.node);
}

void note_grant(Update& u, const LockAcquired& event) {
  note_lock_change(u, false);
  owned(u.facts).lock_granted = event.leader.version;
  owned(u.facts).lock_asked = 0;
  owned(u.facts).lock_problem.clear();
  owned(u.memory).last_term = event.term;
  owned(u.memory).reclaim_until = owned(u.memory).released_at = TimePoint{};
  owned(u.memory).failsafe_offered.clear();  // these writes required the previous grant
  if (event.paused == u.id.node) note_recorded_pause(u.memory);
}

void note_refusal(Update& u, const Error& error) {
  note_lock_change(u, true);
  if (error.is(errc::session_lost)) {
    owned(u.facts).session = SessionId{};
  } else if (!error.is(errc::conflict)) {
    // Keep the first text: the next one might only name another server of the store.
    if (u.f.lock_problem.empty()) owned(u.facts).lock_problem = error.text();
    store::note_failure(u, error);
  }
}

void stand_down(Update& u) {
  owned(u.memory).released_at = u.now;
}

void note_release(Update& u) {
  note_lock_change(u, false);
  stand_down(u);
  owned(u.facts).lock_granted = dcs::Version{};
  owned(u.memory).reclaim_until = TimePoint{};
}

void note_failed_release(Update& u, const Error& error) {
  if (error.is(errc::unavailable)) return;
  note_lock_change(u, true);
  if (!is_certain(error) && u.f.cluster && u.f.cluster->leader)
    owned(u.memory).release_unanswered = u.f.cluster->leader->version;
}

void note_lost_guard(Update& u) {
  owned(u.facts).guard_ready = false;
  note_since(owned(u.facts).guard_lost_at, true, u.now);
}

void note_guard(Update& u, GuardReady event) {
  owned(u.facts).guard_ready = event.ready;
  owned(u.facts).guard_tried_at = u.now;  // a long attempt is not repeated immediately
  note_since(owned(u.facts).guard_lost_at, !event.ready, u.now);
  owned(u.facts).guard_problem = std::move(event.problem);
  owned(u.facts).guard_deadline = event.deadline;
  // If the previous run of the agent has left a deadline, that run may have been removing this
  // node's name from `status.paused`. The first GuardReady arrives before the first observation.
  if (!u.f.node && event.deadline != TimePoint{}) owned(u.memory).pause_withdrawn = true;
}

void note_watchdog(Update& u, Duration margin) {
  owned(u.facts).watchdog_margin = margin;
}

void forget_earlier_deadline(Update& u) {
  if (u.f.guard_deadline != TimePoint{} && guard_deadline(u.id, u.f, u.mem))
    owned(u.facts).guard_deadline = TimePoint{};
}

}  // namespace spilo::ha::lease
