// The results of our calls to the store.
#include "store/parts.hpp"

namespace spilo::ha::store {

void note_answer(Update& u) {
  owned(u.facts).store_answers = true;
  owned(u.facts).store_answered_at = u.now;
}

void note_answer(Update& u, std::string problem) {
  note_answer(u);
  owned(u.facts).store_problem = std::move(problem);
}

void note_failure(Update& u, const Error& error) {
  owned(u.facts).store_answers = false;
  owned(u.facts).store_problem = error.text();
}

void note_change(Update& u) {
  owned(u.facts).cluster_stale = true;
}

void note_failed_read(Update& u, const Error& error) {
  owned(u.facts).read_failed_at = u.now;
  note_change(u);  // the read must be repeated
  note_failure(u, error);
}

bool accepts_read(Update& u, const ClusterView& view) {
  note_answer(u, "");
  owned(u.facts).read_failed_at = TimePoint{};
  const bool changing =
      u.f.in_flight.contains(InFlight::acquire) || u.f.in_flight.contains(InFlight::release);
  if (!changing && view.read_started >= u.f.lock_changed_at) return true;
  // While a change is on its way, every read would be ignored. So read again only afterwards.
  owned(u.facts).cluster_stale = !changing || !u.f.cluster;
  return !u.f.cluster;
}

void note_write(Update& u, const Written& event) {
  note_answer(u);
  owned(u.facts).failed_writes.erase(event.kind);
  if (event.kind == InFlight::publish || event.kind == InFlight::status) return;
  if (event.kind != InFlight::initialize) owned(u.facts).write_ended_at = u.now;
  note_change(u);
}

void note_failed_write(Update& u, const WriteFailed& event) {
  const auto& error = event.error;
  if (!error.is(errc::conflict) && event.kind != InFlight::publish) {
    auto& failed = owned(u.facts).failed_writes[event.kind];
    failed.not_before = u.now + times::write_retry(++failed.in_a_row, timing(u.id, u.f).loop_wait);
  }
  if (event.kind != InFlight::status && event.kind != InFlight::publish)
    owned(u.facts).write_ended_at = u.now;
  note_change(u);
  if (!is_certain(error)) note_failure(u, error);
}

void note_grant(Update& u, LockAcquired event) {
  note_answer(u);
  note_change(u);
  owned(u.facts).failed_writes.clear();
  owned(u.memory).newest_grant = std::max(u.mem.newest_grant, event.term.number);
  owned(u.memory).restored_at = owned(u.memory).unlocked_since = TimePoint{};
  if (!u.f.cluster) return;
  if (event.sync) owned(u.facts).cluster->sync = std::move(*event.sync);
  owned(u.facts).cluster->leader = std::move(event.leader);
  owned(u.facts).cluster->term = std::move(event.term);
}

void note_release(Update& u) {
  note_answer(u);
  note_change(u);
  if (u.f.cluster) owned(u.facts).cluster->leader.reset();
  owned(u.memory).unlocked_since = u.now;
}

void note_slots_of_leader(Update& u, const FailsafeQuestion& question) {
  for (const auto& [name, at] : question.slots) owned(u.facts).cluster->status.slots[name] = at;
}

void note_member_position(Update& u, const FailsafeAnswer& answer) {
  const auto member = owned(u.facts).known_members.find(answer.node);
  if (member != u.f.known_members.end())
    member->second.xlog_location = std::max(member->second.xlog_location, answer.lsn);
}

}  // namespace spilo::ha::store
