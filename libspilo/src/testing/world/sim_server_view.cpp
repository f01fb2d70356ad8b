// The state of a simulated server, as its agent and the other hosts see it.
#include <fmt/format.h>

#include "model/codec.hpp"
#include "sim_logs.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {
namespace {

using Process = NodeView::Process;

}  // namespace

std::optional<bool> SimServer::tells_if_primary(const SimServer& asker) const noexcept {
  if (!network_.connected(host_, asker.host_) || suspended_ || hung_) return std::nullopt;
  // A primary of another cluster does not count, as in OtherServers::leads().
  const auto& cluster = asker.directory().system_id;
  return running() && !in_recovery_ && (!is_valid(cluster) || cluster == data_.system_id);
}

bool SimServer::listens() const noexcept {
  return !down() && world_.now() >= listens_at_;
}

bool SimServer::refuses_to_tell(const SimServer& asker) const noexcept {
  if (!network_.connected(host_, asker.host_) || !listens()) return false;
  if (suspended_ || hung_) return hung_;  // the kernel accepts connections for a hung server
  return faults.refuses_replication || process_ == Process::starting;
}

bool SimServer::is_walled_off(const SimServer& asker) const noexcept {
  return network_.refuses(asker.host_, host_);
}

NodeView SimServer::view() const {
  NodeView v;
  v.can_fence = true;
  v.volume_missing = faults.volume_missing;
  if (v.volume_missing) return v;
  const auto& data = directory();
  v.data_dir = data.initialized ? NodeView::DataDir::initialized : NodeView::DataDir::empty;
  v.process = !out_of_sight() ? process() : data.shut_down() ? Process::stopped : Process::crashed;
  v.postmaster_pid = seen_down() ? 0 : pid();
  v.listens = !out_of_sight() && listens();
  v.can_rewind = true;
  v.disk_full = faults.disk_full;
  v.disk_low = faults.disk_full || faults.disk_low;
  if (faults.lacks_library) v.lacks = {"the library hstore (database postgres)"};
  if (!data.initialized) return v;
  v.remembered = data.memory;
  v.fenced_in = data.fenced_in;
  if (!data.config.is_null()) v.saved_config = json::dump(data.config);
  v.system_id = data.system_id;
  v.home = fmt::format("{}@{}", data.copy, host_);
  v.timeline = data.timeline();
  v.control_timeline = data.timeline();
  v.control_state = data.control_state;
  v.from_backup = data.from_backup;
  v.checkpoint_lsn = data.checkpoint;
  // As long as the server does not answer, the agent reads the WAL positions from the disk: from
  // the control file and the WAL.
  const auto read_disk = [&](bool standby, bool is_down) {
    if (standby) v.replayed = data.checkpoint;
    if (!standby) v.flushed = is_down ? data.end() : data.checkpoint;
  };
  if (out_of_sight()) {
    read_disk(data.standby, true);
    v.checkpoint_end = data.shut_down() ? data.checkpoint_end : Lsn{};
    v.role = data.standby ? NodeView::Role::replica : NodeView::Role::primary;
    return v;
  }
  const bool shut_down = process_ == Process::stopped || process_ == Process::stopping;
  v.checkpoint_end = shut_down ? data_.checkpoint_end : Lsn{};
  v.slots = slots_;
  if (upstream_ != nullptr && dropped_upstream_ == nullptr) v.upstream = upstream_->name_ + ":5432";
  // While a server starts, its data directory decides which role to show. `in_recovery_` does not:
  // it is also true during the crash recovery of a primary.
  const bool standby = running() ? in_recovery_ : data_.standby;
  v.role = standby ? NodeView::Role::replica : NodeView::Role::primary;
  read_disk(standby, down());
  v.waits_for_primary = waits_for_primary_ && !hung_;
  if (v.waits_for_primary) {
    v.received = data_.end();
    v.streaming = streaming_;
  }
  v.has_module = running();
  if (!running() || hung_) return v;
  v.gate_open = gate_open_;
  if (!unacknowledged_.empty()) v.gate_wait = world_.now() - unacknowledged_.front().began;
  v.server_version = 150004;
  v.start_time = fmt::format("2026-01-01 00:00:00.{:06}+00", pid_);
  if (standby) {
    v.replayed = replayed();
    v.replay_paused = faults.replay_paused_at != Lsn{};
    v.replays = replays() || v.replayed < data_.end();
    v.replays_own_log = replays() && replays_own_log_;
    v.received = v.replays_own_log ? Lsn{} : data_.end();
    v.streaming = streaming_;
    if (!v.upstream.empty() && application_name_.starts_with(fetch_prefix))
      v.streams_as = application_name_;
    // Without a WAL receiver, the agent finds the timeline in the WAL that the server has replayed.
    if (v.replays_own_log)
      for (const auto& [timeline, begin] : data_.history)
        if (begin < v.replayed || timeline == data_.history.front().timeline) v.timeline = timeline;
  } else {
    v.flushed = data_.end();
    v.waits_for_disk = waits_for_disk_;
    v.just_opened = world_.now() < opened_at_ + std::chrono::seconds(3);
    v.sync_names = sync_names_;
  }
  for (std::size_t i = 1; i < data_.history.size(); ++i) {
    HistoryLine line;
    line.timeline = data_.history[i - 1].timeline;
    line.switch_lsn = data_.history[i].begin;
    line.reason = "no recovery target specified";
    v.history.push_back(std::move(line));
  }
  for (const auto* other : group_.all()) {
    if (other->upstream_ != this || !other->streaming_) continue;
    WalSender sender;
    sender.application_name = other->application_name_;
    sender.client_addr = other->name_;
    sender.state = "streaming";
    const bool waited_for =
        !standby && sync_names_.names.contains(NodeName(sender.application_name));
    sender.sync_state = !waited_for ? "async" : sync_names_.any ? "quorum" : "sync";
    sender.write_lsn = sender.flush_lsn = other->data_.end();
    sender.replay_lsn = other->replayed();
    if (!other->slot_owner_.empty()) sender.slot = codec::slot_name(NodeName(other->slot_owner_));
    const auto slot = v.slots.find(sender.slot);
    if (slot != v.slots.end()) slot->second = sender.flush_lsn;
    v.wal_senders.push_back(std::move(sender));
  }
  return v;
}

}  // namespace spilo::testing
