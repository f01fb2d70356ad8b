// Writes the key `status`: the positions of the leader and its standbys, the slots, and the pause.
#include "duties/duties.hpp"
#include "model/keys.hpp"

namespace spilo::ha::duties {
namespace {

// A write that removes the record of a pause must fail if the next pause has begun. Otherwise a
// restarted agent could read the old record, and rely on it while the removal is still in transit.
void write_status(Plan& plan, const ClusterStatus& status, dcs::Version at) {
  const bool recorded =
      !plan.cluster->status.paused.empty() || !plan.mem.status_written.paused.empty();
  WriteKey order{.kind = InFlight::status,
                 .key = keys::status,
                 .value = codec::dump_status(status),
                 .at = at,
                 .fence = plan.cluster->leader};
  if (recorded && status.paused.empty()) order.config_version = plan.cluster->config_version;
  plan.emit_once(InFlight::status, std::move(order));
}

// The latest position of a complete record that each standby in `sync` has reported.
std::map<NodeName, Lsn> replayed_by_standbys(const Situation& s) {
  std::map<NodeName, Lsn> out;
  const auto& sync = s.cluster->sync;
  if (!s.synchronous || sync.leader != s.id.node) return out;
  Lsn most{};
  // Keep the positions of members that do not stream from here yet. This node may have received a
  // part of a record, which its promotion removed. So no position is beyond the end of its log.
  // This node's own position stays when its last standby leaves `sync`: that standby still has the
  // commits, and older data of this node must not replace them.
  for (const auto& [name, position] : s.mem.status_written.replayed)
    if (sync.names(name) || name == s.id.node) out[name] = std::min(position, s.node->last_lsn());
  for (const auto& voter : sync.voters)
    if (const auto kept = data::reported_position(s, voter); kept != Lsn{})
      out[voter] = std::max(out[voter], kept);
  for (const auto& [name, position] : out) most = std::max(most, position);
  if (most != Lsn{}) out[s.id.node] = most;
  return out;
}

}  // namespace

bool is_transient(const Situation& s) {
  return s.f.task || s.mem.handover || !s.mem.older_data.empty();
}

void take_over_positions(Update& u, bool restored) {
  auto& replayed = owned(u.memory).status_written.replayed;
  replayed.clear();
  if (!u.f.cluster || !u.f.node) return;
  const auto& sync = u.f.cluster->sync;
  const auto& status = u.f.cluster->status;
  replayed = status.replayed;
  // The last leader may be a standby from now on. Its log had reached the position in `status`.
  if (!restored && sync.leader != u.id.node) replayed[sync.leader] = status.optime;
  // The end of the last leader's log, which this node never got, had no acknowledged commits. The
  // standbys drop it, and then their logs end earlier than before.
  if (u.f.node->role != NodeView::Role::replica) return;
  for (auto& [name, position] : replayed) {
    position = std::min(position, u.f.node->last_lsn());
    if (may_end_in_record(position)) position = std::min(position, u.f.node->replayed);
  }
}

void keep_status(Plan& plan) {
  // Write `status` at most once per heartbeat, and only if a position has changed. But write the
  // begin and the end of a pause immediately, because this node might be cut off soon.
  ClusterStatus status = plan.cluster->status;
  status.optime = plan.node->last_lsn();
  status.padding = plan.node->padding;
  status.zone = plan.id.zone;
  // Received WAL can end with an incomplete record, which a restarted server no longer reports.
  // Omit this record, or lags_behind() would let no restarted member lead.
  if (plan.leads_standby && plan.cluster->term.own_history && !plan.node->replays &&
      !plan.node->replay_paused)
    status.optime = plan.node->replayed;
  status.unlisted_slots = unlisted_slots(plan);
  const bool timeline_matters =
      plan.is_replica() || !plan.config.logical_slots.empty() || !status.unlisted_slots.empty();
  status.timeline = timeline_matters ? plan.node->timeline : TimelineId{};
  status.retain_slots.clear();
  status.slots = slot_positions(plan);
  status.lost_slots = lost_slots(plan);
  status.two_phase_slots.clear();
  status.failover_slots.clear();
  for (const auto& slot : plan.node->logical_slots) {
    if (slot.two_phase) status.two_phase_slots.push_back(slot.name);
    if (slot.failover) status.failover_slots.push_back(slot.name);
  }
  status.slot_restarts = logical_positions(plan, &LogicalSlot::restart);
  status.replayed = replayed_by_standbys(plan);
  status.paused = plan.paused && plan.node->accepts_writes() ? plan.id.node : NodeName();
  for (const auto& [name, seen] : plan.mem.slots_seen)
    if (!std::ranges::contains(plan.config.permanent_slots, name))
      status.retain_slots.push_back(name);
  if (plan.id.tags.nostream) std::erase(status.retain_slots, codec::slot_name(plan.id.node));
  const bool read_later = plan.cluster->read_started > plan.mem.status_at;
  const bool vanished = plan.cluster->status.optime == Lsn{} && read_later;
  // After a rewind the old position is too high. After `promote-cluster`, older_than_led() would
  // take the data of this node for a backup.
  const bool went_back = plan.leads_standby && status.optime < plan.cluster->status.optime;
  // Without a position, the next leader assumes that no node has led since the store was lost. This
  // node would then not be rewound: see losses_with_our_grant().
  const bool lost = vanished && status.optime != Lsn{};
  const bool untold =
      (plan.cluster->status.paused != status.paused || went_back || lost) && read_later;
  if (status == plan.mem.status_written && !vanished && !untold) return;
  // A failover loses a new slot until the replicas have copied it. A failed write must not be
  // repeated at once.
  const bool new_slots = !std::ranges::equal(status.unlisted_slots,
                                             plan.mem.status_written.unlisted_slots,
                                             {},
                                             &LogicalSlot::name,
                                             &LogicalSlot::name) &&
                         plan.mem.status_version != dcs::Version{};
  const bool urgent = untold || new_slots || status.paused != plan.mem.status_written.paused;
  const auto due = plan.mem.status_at + plan.t.loop_wait;
  if (!urgent && plan.mem.status_at != TimePoint{} && plan.waits_until(due)) return;
  // An earlier write whose answer was lost can reach the store later. It must not replace this one
  // by an older position, with which a replica that lags too much could be elected. After a write
  // that failed, only a new read shows the present version.
  const bool read_since = plan.cluster->read_started >= plan.mem.status_at;
  if (!read_since && plan.mem.status_version == dcs::Version{}) return;
  write_status(plan, status, read_since ? plan.cluster->status_version : plan.mem.status_version);
}

// Names this leader in `status` at the start of a pause, and removes it at the end: see
// leader_was_paused(). keep_status() does not write while a task runs, or while the server hangs or
// refuses the login. Returns true if the key is being written.
bool note_pause(Plan& plan) {
  auto status = plan.cluster->status;
  const bool read_since = plan.cluster->read_started >= plan.mem.status_at;
  const bool named = status.paused == plan.id.node;
  // After a pause, this function or keep_status() removes the name.
  if (!plan.paused && (named || plan.mem.status_written.paused == plan.id.node))
    lease::note_withdrawn_pause(plan.memory, true);
  if (!named && read_since && !plan.busy(InFlight::status))
    lease::note_withdrawn_pause(plan.memory, false);
  const bool keeps_status =
      !is_transient(plan) && plan.node->accepts_writes() && plan.node->problem.empty();
  // Write a withdrawn name again. This changes the key's version, so a late removal fails.
  const bool begins =
      plan.paused && plan.writable && (named ? plan.mem.pause_withdrawn : !keeps_status);
  if (!read_since || !(begins || (named && !plan.paused))) return false;
  status.paused = begins ? plan.id.node : NodeName();
  write_status(plan, status, plan.cluster->status_version);
  return true;
}

void forget_status(Update& u) {
  owned(u.memory).status_written = ClusterStatus{};
}

void note_status_write(Update& u, const Written* written) {
  owned(u.memory).status_at = u.now;
  owned(u.memory).status_version = written != nullptr ? written->version : dcs::Version{};
  if (written == nullptr) return;
  owned(u.memory).status_written = codec::parse_status(written->value);
  if (u.mem.status_written.paused == u.id.node) lease::note_recorded_pause(u.memory);
}

}  // namespace spilo::ha::duties
