// Notes from the events which standbys commits wait for, and what they have confirmed.
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

// Notes what an observation says about synchronous replication. `settled`: the observation began
// after the latest change of synchronous_standby_names. `restarted`: it shows another postmaster
// than the previous one.
void note_sync(SyncMemory& memory, const NodeView& view, bool settled, bool restarted) {
  if (view.role == NodeView::Role::primary) memory.sync_before.reset();
  // A server that refuses the agent's login does not tell which standbys commits wait for, or where
  // its log ends. Then keep the values that were noted before.
  const bool tells = view.accepts_writes() && view.problem.empty();
  if (tells && !view.sync_names.same(memory.sync_in_force)) {
    // A person may have changed the standbys, even to those that the agent would choose. The new
    // standbys can lack earlier commits. The agent also sets the names itself: this removes the
    // person's value from postgresql.auto.conf, and waits until all processes know the names.
    if (!memory.sync_floor_due && !view.sync_names.same(memory.sync_asked))
      memory.sync_names_unsure = true;
    memory.sync_floor_due = true;
  }
  if (tells) memory.sync_in_force = view.sync_names;
  if (view.has_started() && view.role == NodeView::Role::replica)
    memory.sync_in_force = SyncNames{};
  if (!view.accepts_writes()) {
    memory.sync_floor_due = true;
  } else if (tells && memory.sync_floor_due && settled &&
             view.observed_at >= memory.sync_floor_after) {
    memory.sync_floor = view.flushed;
    memory.sync_floor_due = false;
  }
  if (restarted || view.down() || view.role == NodeView::Role::replica)
    memory.confirmed_ahead = Lsn{};
  for (const auto& sender : view.wal_senders)
    if (sender.ahead && sender.sync_priority > 0)
      memory.confirmed_ahead = std::max(memory.confirmed_ahead, sender.flush_lsn);
  memory.sync_floor = std::max(memory.sync_floor, memory.confirmed_ahead);
}

void note_confirmations(SyncMemory& memory, const NodeView& view, TimePoint now) {
  std::map<std::string, Confirmation> next;
  for (const auto& sender : view.wal_senders) {
    const auto before = memory.confirmations.find(sender.application_name);
    const auto end = view.confirmed_by(sender);
    // A standby can have a dead connection beside its new one. Commits may wait for the dead one,
    // so note the connection that has confirmed least.
    const bool other_is_slower = std::ranges::any_of(view.wal_senders, [&](const WalSender& other) {
      return other.application_name == sender.application_name && other.state == "streaming" &&
             (sender.state != "streaming" || view.confirmed_by(other) < end);
    });
    if (other_is_slower) continue;
    const bool stands_still = view.accepts_writes() && sender.state == "streaming" &&
                              end < view.flushed && before != memory.confirmations.end() &&
                              before->second.end == end;
    next[sender.application_name] = {end, stands_still ? before->second.since : now};
  }
  memory.confirmations = std::move(next);
}

}  // namespace

void note_names(Update& u, bool done) {
  owned(u.memory).sync_names_unsure = owned(u.memory).sync_names_failed = !done;
  owned(u.memory).sync_floor_due = true;
}

void note_observation(Update& u, const NodeView& view) {
  const bool settled =
      view.observed_at >= u.f.node_changed_at && !u.f.in_flight.contains(InFlight::sync_names);
  const bool restarted = u.f.node && view.postmaster_pid != 0 && u.f.node->postmaster_pid != 0 &&
                         view.postmaster_pid != u.f.node->postmaster_pid;
  note_sync(owned(u.memory), view, settled, restarted);
  note_confirmations(owned(u.memory), view, u.now);
  // A node that streams has a successor, so its last handover has not failed.
  if (view.streaming) owned(u.memory).unconfirmed_left_at = TimePoint{};
}

void note_task(Update& u, const FinishedTask& done) {
  // The new server might refuse the agent's login, and then never reports these names.
  if (done.task.kind == TaskKind::bootstrap) owned(u.memory).sync_in_force = done.task.sync_names;
  if (starts_server(done.task.kind) && done.task.kind != TaskKind::start)
    owned(u.memory).leaving_sync_since = TimePoint{};
}

void note_version(Update& u, dcs::Version version) {
  owned(u.memory).sync_written = version;
}

void note_grant(Update& u, const LockAcquired& event) {
  owned(u.memory).sync_before.reset();
  if (!event.sync) return;
  note_version(u, event.sync->version);
  if (!u.f.cluster || u.restored()) return;
  // An emptied store has no `sync` to go back to. Without this key, any member could be elected.
  const bool emptied = !u.f.cluster->term.has_grant() && u.f.cluster->sync.leader.empty();
  if (!emptied) owned(u.memory).sync_before = u.f.cluster->sync;
}

}  // namespace spilo::ha::sync
