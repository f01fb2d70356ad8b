// Writes the key `status`: the positions of the leader and its standbys, the slots, and the pause.
#include "plan.hpp"
#include "spilo/model/keys.hpp"
#include "spilo/model/sync_names.hpp"

namespace spilo::ha {
namespace {

// A position that the log of this standby reaches even after a restart. Its replay can be far
// behind the commits that it has confirmed. But a restart removes an incomplete record.
Lsn kept_by(const WalSender& sender) {
  return may_end_in_record(sender.flush_lsn) ? sender.replay_lsn
                                             : std::max(sender.replay_lsn, sender.flush_lsn);
}

// The latest position of a complete record that each standby in `sync` has reported.
std::map<NodeName, Lsn> replayed_by_standbys(const Plan& plan) {
  std::map<NodeName, Lsn> out;
  const auto& sync = plan.cluster->sync;
  if (!plan.synchronous || sync.leader != plan.id.node) return out;
  Lsn most{};
  // Keep the positions of members that do not stream from here yet. This node may have received a
  // part of a record, which its promotion removed. So no position is beyond the end of its log.
  // This node's own position stays when its last standby leaves `sync`: that standby still has the
  // commits, and older data of this node must not replace them.
  auto known = plan.mem.status_written.replayed;
  plan.mem.unrecorded.raise(known, plan.cluster->term.number);
  for (const auto& [name, position] : known)
    if (sync.names(name) || name == plan.id.node)
      out[name] = std::min(position, plan.node->last_lsn());
  for (const auto& voter : sync.voters)
    if (const auto kept = reported_position(plan, voter); kept != Lsn{})
      out[voter] = std::max(out[voter], kept);
  for (const auto& [name, position] : out) most = std::max(most, position);
  if (most != Lsn{}) out[plan.id.node] = most;
  return out;
}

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

}  // namespace

bool may_end_in_record(Lsn received) noexcept {
  constexpr std::uint64_t page = 8192;  // XLOG_BLCKSZ
  return to_int(received) % page == 0;
}

Lsn reported_position(const Plan& plan, const NodeName& standby) {
  Lsn most{};
  for (const auto& sender : plan.node->wal_senders)
    if (same_node(standby, NodeName(sender.application_name)) && sender.replay_lsn != Lsn{})
      most = std::max(most, kept_by(sender));
  return most;
}

void note_unrecorded(Plan& plan) {
  if (plan.id.plant.no_failsafe_positions) return;
  // A promotion or a recovery can still shorten the log.
  if (plan.node == nullptr || !plan.node->accepts_writes()) return;
  auto positions = replayed_by_standbys(plan);
  // The standbys' positions are read after the leader's, so they can be higher. While its disk
  // hangs, a crashed leader knows only its last read position, and must not look like a snapshot.
  if (const auto own = positions.find(plan.id.node); own != positions.end())
    own->second = std::min(own->second, plan.node->last_lsn());
  plan.mem.unrecorded.add({plan.cluster->term.number, std::move(positions)});
}

void record_positions(const Plan& plan, AcquireLock& order) {
  auto status = plan.cluster->status;
  // A grant with our name in `paused` would count as the record of a new pause.
  if (plan.restored || status.paused == plan.id.node) return;
  plan.mem.unrecorded.raise(status.replayed, plan.cluster->term.number);
  if (status.replayed == plan.cluster->status.replayed) return;
  // older_than_led() compares the data of a stopped leader with `optime`, not with `replayed`.
  const auto own = status.replayed.find(plan.id.node);
  if (plan.cluster->term.holder == plan.id.node && own != status.replayed.end())
    status.optime = std::max(status.optime, std::min(own->second, plan.node->last_lsn()));
  order.status = codec::dump_status(status);
  order.status_version = plan.cluster->status_version;
}

void keep_status(Plan& plan) {
  // Write `status` at most once per heartbeat, and only if a position has changed. But write the
  // begin and the end of a pause immediately, because this node might be cut off soon.
  ClusterStatus status = plan.cluster->status;
  status.optime = plan.node->last_lsn();
  // Received WAL can end with an incomplete record, which a restarted server no longer reports.
  // Omit this record, or race_behind() would let no restarted member lead.
  if (plan.leads_standby && plan.cluster->term.own_history && !plan.node->replays &&
      !plan.node->replay_paused)
    status.optime = plan.node->replayed;
  const bool timeline_matters = plan.is_replica() || !plan.config.logical_slots.empty();
  status.timeline = timeline_matters ? plan.node->timeline : TimelineId{};
  status.retain_slots.clear();
  status.slots = slot_positions(plan);
  status.lost_slots = lost_slots(plan);
  status.two_phase_slots.clear();
  for (const auto& slot : plan.node->logical_slots)
    if (slot.two_phase) status.two_phase_slots.push_back(slot.name);
  status.replayed = replayed_by_standbys(plan);
  status.paused = plan.paused && plan.node->accepts_writes() ? plan.id.node : NodeName();
  for (const auto& [name, seen] : plan.mem.slots_seen)
    if (std::ranges::count(plan.config.permanent_slots, name) == 0)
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
  const bool urgent = untold || status.paused != plan.mem.status_written.paused;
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
// race_paused(). keep_status() does not write while a task runs, or while the server hangs or
// refuses the login. Returns true if the key is being written.
bool note_pause(Plan& plan) {
  auto status = plan.cluster->status;
  const bool read_since = plan.cluster->read_started >= plan.mem.status_at;
  const bool named = status.paused == plan.id.node;
  // After a pause, this function or keep_status() removes the name.
  auto& withdrawn = plan.mem.pause_withdrawn;
  if (!plan.paused && (named || plan.mem.status_written.paused == plan.id.node)) withdrawn = true;
  if (!named && read_since && !plan.busy(InFlight::status)) withdrawn = false;
  const bool keeps_status =
      !is_transient(plan) && plan.node->accepts_writes() && plan.node->problem.empty();
  // Write a withdrawn name again. This changes the key's version, so a late removal fails.
  const bool begins = plan.paused && plan.writable && (named ? withdrawn : !keeps_status);
  if (!read_since || !(begins || (named && !plan.paused))) return false;
  status.paused = begins ? plan.id.node : NodeName();
  write_status(plan, status, plan.cluster->status_version);
  return true;
}

}  // namespace spilo::ha
