// Events that report the results of our writes to the store: to the leader key, and to other keys.
#include <algorithm>
#include <utility>

#include "add_event.hpp"

namespace spilo::ha {
namespace {

// The store has recorded the pause, even if our next read fails: see is_unfenced().
void note_recorded_pause(Memory& memory) {
  memory.pause_told = true;
  memory.pause_withdrawn = false;
}

}  // namespace

void AddEvent::operator()(LockAcquired& event) {
  f_.in_flight.erase(InFlight::acquire);
  store_answered();
  f_.lock_changed_at = f_.now;
  f_.lock_in_doubt = false;
  f_.lock_granted = event.leader.version;
  f_.lock_asked = 0;
  f_.lock_problem.clear();
  f_.failed_writes.clear();
  if (f_.cluster && !f_.cluster->leader) forget_leading();
  const bool restored = m_.restored_at != TimePoint{};
  m_.newest_grant = std::max(m_.newest_grant, event.term.number);
  m_.restored_at = TimePoint{};
  m_.last_leader = NodeName();
  m_.promises.clear();  // they were given to earlier leaders
  // This grant records the timeline of a primary that a person has promoted during a pause.
  if (m_.own_history && m_.own_history->promoted_by_hand() && f_.node &&
      f_.node->role == NodeView::Role::primary)
    m_.own_history.reset();
  m_.last_term = event.term;
  m_.unlocked_since = TimePoint{};
  m_.reclaim_until = TimePoint{};
  m_.released_at = TimePoint{};
  m_.failsafe_offered.clear();  // these writes required the previous grant
  take_over_positions(restored);
  m_.unrecorded = {};  // they are from an earlier grant, even if that grant had the same number
  // The next read shows only the backup's `retain_slots`: see keep_configuration().
  if (restored && f_.cluster && m_.slots_seen.empty())
    for (const auto& name : f_.cluster->status.retain_slots) m_.slots_seen[name] = f_.now;
  if (event.paused == id_.node) note_recorded_pause(m_);
  m_.sync_before.reset();
  // An emptied store has no `sync` to go back to. Without this key, any member could be elected.
  const bool emptied =
      f_.cluster && !f_.cluster->term.has_grant() && f_.cluster->sync.leader.empty();
  if (event.sync && f_.cluster && !restored && !emptied) m_.sync_before = f_.cluster->sync;
  if (event.sync) m_.sync_written = event.sync->version;
  if (f_.cluster && event.sync) f_.cluster->sync = std::move(*event.sync);
  if (f_.cluster) {
    f_.cluster->leader = std::move(event.leader);
    f_.cluster->term = std::move(event.term);
  }
  f_.cluster_stale = true;
}

// Notes up to which position each standby had complete records under the last leader. The data of a
// standby might be replaced by older ones before it streams from here.
void AddEvent::take_over_positions(bool restored) {
  auto& replayed = m_.status_written.replayed;
  replayed.clear();
  if (!f_.cluster || !f_.node) return;
  const auto& sync = f_.cluster->sync;
  const auto& status = f_.cluster->status;
  replayed = status.replayed;
  // The last leader may be a standby from now on. Its log had reached the position in `status`.
  if (!restored && sync.leader != id_.node) replayed[sync.leader] = status.optime;
  m_.unrecorded.raise(replayed, f_.cluster->term.number);
  // The end of the last leader's log, which this node never got, had no acknowledged commits. The
  // standbys drop it, and then their logs end earlier than before.
  if (f_.node->role != NodeView::Role::replica) return;
  for (auto& [name, position] : replayed) {
    position = std::min(position, f_.node->last_lsn());
    if (may_end_in_record(position)) position = std::min(position, f_.node->replayed);
  }
}

void AddEvent::operator()(LockRefused& event) {
  f_.in_flight.erase(InFlight::acquire);
  f_.cluster_stale = true;
  // Perhaps another node has changed the lock. Or our request has changed it, but the answer was
  // lost. So read the leader key again before the next attempt.
  f_.lock_changed_at = f_.now;
  f_.lock_in_doubt = true;
  if (event.error.is(errc::session_lost)) {
    f_.session = SessionId{};
  } else if (!event.error.is(errc::conflict)) {
    // Keep the first text: the next one might only name another server of the store.
    if (f_.lock_problem.empty()) f_.lock_problem = event.error.text();
    store_failed(event.error);
  }
}

void AddEvent::operator()(LockReleased&) {
  f_.in_flight.erase(InFlight::release);
  store_answered();
  f_.lock_changed_at = f_.now;
  f_.lock_in_doubt = false;
  f_.lock_granted = dcs::Version{};
  f_.cluster_stale = true;
  m_.released_at = f_.now;
  m_.reclaim_until = TimePoint{};
  m_.handover.reset();
  if (f_.cluster) f_.cluster->leader.reset();
  m_.unlocked_since = f_.now;
}

void AddEvent::operator()(ReleaseFailed& event) {
  f_.in_flight.erase(InFlight::release);
  f_.cluster_stale = true;
  if (!event.error.is(errc::unavailable)) {
    // The leader key is gone, or might be. Earlier reads say nothing about it any more.
    f_.lock_changed_at = f_.now;
    f_.lock_in_doubt = true;
    if (!is_certain(event.error) && f_.cluster && f_.cluster->leader)
      m_.release_unanswered = f_.cluster->leader->version;
  }
  if (!event.error.is(errc::conflict)) store_failed(event.error);
}

void AddEvent::operator()(Written& event) {
  f_.in_flight.erase(event.kind);
  store_answered();
  f_.failed_writes.erase(event.kind);
  switch (event.kind) {
    case InFlight::publish:
      m_.published_session = std::move(event.session);
      m_.published_at = f_.now;
      break;
    case InFlight::status:
      m_.status_written = codec::parse_status(event.value);
      m_.status_version = event.version;
      m_.status_at = f_.now;
      if (m_.status_written.paused == id_.node) note_recorded_pause(m_);
      break;
    case InFlight::initialize:
      m_.claim_written_at = f_.now;
      if (event.value.empty()) {
        m_.bootstrapped_here = true;
        m_.claim_session = event.session;
        // Forget the result of an earlier attempt to create the cluster.
        if (f_.last_task && creates_cluster(f_.last_task->task)) f_.last_task.reset();
      } else if (event.value == "erased") {
        m_.bootstrapped_here = false;
        m_.claim_session = SessionId{};
      }
      f_.cluster_stale = true;
      break;
    case InFlight::sync:
      m_.sync_written = event.version;
      [[fallthrough]];
    default:
      f_.write_ended_at = f_.now;
      f_.cluster_stale = true;
  }
}

void AddEvent::operator()(WriteFailed& event) {
  f_.in_flight.erase(event.kind);
  if (event.kind == InFlight::publish) {
    m_.published_session = SessionId{};
    m_.publish_failed_session = f_.session;
    m_.published_at = f_.now;
  }
  const auto& error = event.error;
  if (!error.is(errc::conflict) && event.kind != InFlight::publish) {
    auto& failed = f_.failed_writes[event.kind];
    failed.not_before = f_.now + times::write_retry(++failed.in_a_row, timing(id_, f_).loop_wait);
  }
  if (error.is(errc::denied) || error.is(errc::invalid_argument) || error.is(errc::unsupported))
    f_.write_refused_at = f_.now;
  if (event.kind == InFlight::status) {
    m_.status_at = f_.now;
    m_.status_version = dcs::Version{};
  }
  if (event.kind != InFlight::status && event.kind != InFlight::publish) f_.write_ended_at = f_.now;
  if (event.kind == InFlight::initialize) m_.claim_written_at = m_.claim_failed_at = f_.now;
  if (event.kind == InFlight::sync && !is_certain(error)) m_.sync_written = dcs::Version{};
  if (event.kind == InFlight::failsafe_key && is_certain(event.error) &&
      !m_.failsafe_offered.empty())
    m_.failsafe_offered.pop_back();
  f_.cluster_stale = true;
  if (!is_certain(event.error)) store_failed(event.error);
}

}  // namespace spilo::ha
