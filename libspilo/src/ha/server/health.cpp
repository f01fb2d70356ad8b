// Notes crashes, hangs and failed attempts from the observations and the results of tasks.
#include "server/server.hpp"

namespace spilo::ha::server {
namespace {

void note_crash(ServerMemory& memory, TimePoint now) {
  if (now - memory.crash_window > std::chrono::minutes(10)) {
    memory.crash_window = now;
    memory.crash_count = 0;
  }
  ++memory.crash_count;
  memory.crashed_at = now;
}

void note_state(ServerMemory& memory, const NodeView& view, bool has_task, TimePoint now) {
  // An observation that began before the crash says nothing about the time after it.
  if (view.running() && view.observed_at >= memory.crashed_at) memory.crashed_at = TimePoint{};
  if (view.has_started()) memory.hung_since = TimePoint{};
  const bool unready = !view.has_started() && (view.process == NodeView::Process::hung ||
                                               view.process == NodeView::Process::starting);
  if (unready && memory.hung_since == TimePoint{}) memory.hung_since = now;
  if (unready) memory.hung_since = std::max(memory.hung_since, view.answered_late_at);
  note_since(memory.stopping_since, view.process == NodeView::Process::stopping && !has_task, now);
  note_since(memory.shut_down_at, view.has_shut_down(), now);
  note_since(memory.disk_full_since, view.accepts_writes() && view.disk_full, now);
  if (view.accepts_writes()) memory.attempt_failures = 0;
}

// Notes since when the disk of a primary has not finished a write. `before`: the previous
// observation; null: none.
void note_disk(ServerMemory& memory, const NodeView& view, const NodeView* before) {
  auto& since = memory.disk_waits_since;
  if (view.process == NodeView::Process::hung) {
    // This server does not tell whether it waits for its disk. If its disk already hung before, the
    // server has hung since then.
    const bool disk_hung = since != TimePoint{} && before != nullptr && before->running() &&
                           before->observed_at >= since + times::hung_disk;
    if (disk_hung) memory.hung_since = std::min(memory.hung_since, since);
    return;
  }
  if (view.flushed != memory.disk_waits_at) since = TimePoint{};
  note_since(since, view.accepts_writes() && view.waits_for_disk, view.observed_at);
  memory.disk_waits_at = view.flushed;
}

// True if this replica is on an older timeline than its leader. Such a replica does not count as
// streaming, even if it has a connection: a diverged replica streams the rest of the old timeline,
// stops, and tries again. A replica that follows another replica gets a new timeline later, so this
// function returns false for it.
bool behind_the_leader(const Update& u, const NodeView& view) {
  if (!u.f.cluster || !u.f.cluster->leader ||
      source_of(*u.f.cluster, u.id.node, u.id.tags) != nullptr)
    return false;
  const auto* leader = u.f.cluster->member(u.f.cluster->leader->holder);
  return leader != nullptr && leader->name != u.id.node && view.timeline < leader->timeline;
}

bool stopped_by_us(const Update& u, const NodeView& view) {
  if (!u.f.last_task || u.f.last_task->task.kind != TaskKind::stop) return false;
  // A server that completes its shutdown only after the stop task has timed out has not crashed.
  const bool late = u.f.node->process == NodeView::Process::stopping &&
                    view.process == NodeView::Process::stopped;
  return late || u.f.last_task->finished >= u.f.node->observed_at;
}

// Whether this replica has more WAL than its primary. It then stays connected, but replays nothing
// that it receives. The two positions are read at different moments, so the replay position must be
// that of the previous observation.
bool is_ahead_of_primary(const Update& u, const NodeView& view) {
  if (!u.f.cluster || !u.f.cluster->leader || !u.f.node) return false;
  const auto& cluster = *u.f.cluster;
  const bool at_primary = cluster.term.follows_outside
                              ? cluster.leader->holder == u.id.node
                              : source_of(cluster, u.id.node, u.id.tags) == nullptr;
  return at_primary && u.f.node->replayed == view.replayed && view.upstream_end != Lsn{} &&
         view.upstream_end < view.replayed;
}

// Whether a server that still starts waits for WAL that its upstream can't send. Such a server does
// not tell whether it streams, but one that streams soon gets to the timeline of its leader.
bool is_left_behind(const Update& u, const NodeView& view) {
  // It also wakes for moments, in which it does not seem to wait.
  const bool waits = view.waits_for_primary || u.mem.not_streaming_since != TimePoint{};
  if (view.process != NodeView::Process::starting || !waits) return false;
  if (!u.f.cluster || !u.f.cluster->leader) return false;
  // The store does not have the timeline of an external server, so a rejoin must ask that server.
  const bool unknown = u.f.cluster->term.follows_outside &&
                       u.f.cluster->leader->holder == u.id.node && !view.upstream.empty();
  return unknown || behind_the_leader(u, view);
}

// Notes whether a replica gets WAL. If it gets none for a while, the rule rejoin compares
// histories.
void note_stream(Update& u, const NodeView& view) {
  owned(u.memory).ahead_of_primary = is_ahead_of_primary(u, view);
  const bool streams = view.streaming && !u.mem.ahead_of_primary && !behind_the_leader(u, view);
  // After its start, a standby first replays the WAL that it has, perhaps for hours, before it
  // requests more. It also gets WAL from an archive without streaming.
  const bool advances = u.f.node && u.f.node->replayed < view.replayed;
  const bool progresses = advances && (view.replays || view.replayed < view.received);
  // A query can hold up the replay of the standby's own WAL. If commits may wait for this standby,
  // the rule rejoin must end the query.
  const auto& cluster = u.f.cluster;
  const bool synchronous = cluster && cluster->config && cluster->config->synchronous_mode;
  const bool needed = synchronous && !cluster->term.follows_outside && !u.id.tags.nosync;
  const bool replays = (view.replays_own_log && !needed) || progresses;
  const bool should_stream =
      view.running() && view.role == NodeView::Role::replica && !view.upstream.empty();
  const bool stands = is_left_behind(u, view) || (should_stream && !streams && !replays);
  note_since(owned(u.memory).replay_stands_since, view.replays && !advances, u.now);
  note_since(owned(u.memory).not_streaming_since, stands, u.now);
  if (streams) owned(u.memory).attempt_failures = 0;
}

}  // namespace

bool role_is_assumed(const Situation& s) {
  return !s.f.task && s.node != nullptr && s.node->postmaster_pid == 0 &&
         s.node->data_dir == NodeView::DataDir::unusable;
}

bool may_be_writable(const ServerFacts& facts) noexcept {
  if (facts.task) {
    const auto& task = facts.task->task;
    if (task.kind == TaskKind::promote || task.kind == TaskKind::bootstrap) return true;
    if (task.kind == TaskKind::start && task.as_primary) return true;
    if (task.kind == TaskKind::restart && facts.node && facts.node->role == NodeView::Role::primary)
      return true;
  }
  return facts.node && facts.node->alive() && facts.node->role == NodeView::Role::primary &&
         !facts.node->has_shut_down();
}

Outcome outcome_of_attempts(const Situation& s) {
  const bool keeps_failing = s.mem.attempt_failures > 3 && !s.node->replays;
  return keeps_failing ? Outcome::needs_operator : Outcome::routine;
}

bool may_miss_server(const Situation& s) {
  return s.node->data_dir == NodeView::DataDir::unusable && s.lock_is_old() &&
         s.cluster->leader->session != s.f.session;
}

void note_change(Update& u) {
  owned(u.facts).node_changed_at = u.now;
}

void forget_last_task(Update& u) {
  owned(u.facts).last_task.reset();
}

void forget_called_off_stop(Update& u) {
  const auto& last = u.f.last_task;
  if (!last || last->task.kind != TaskKind::stop || u.mem.handover) return;
  const auto hold = last->task.hold;
  if (hold == HoldMode::none || hold == HoldMode::upgrade || last->task.upstream.remote) return;
  const bool cancelled = last->failure && last->failure->is(errc::cancelled);
  if (cancelled && u.f.node_current() && u.f.node->accepts_writes()) forget_last_task(u);
}

void note_observation(Update& u, const NodeView& view) {
  const auto* before = u.f.node ? &*u.f.node : nullptr;
  const bool ended = before != nullptr && before->alive() && view.down();
  if (ended && !u.f.task && !stopped_by_us(u, view)) note_crash(owned(u.memory), u.now);
  if (before == nullptr || before->timeline != view.timeline)
    owned(u.memory).on_timeline_since = u.now;
  note_state(owned(u.memory), view, u.f.task.has_value(), u.now);
  note_disk(owned(u.memory), view, before);
  note_stream(u, view);
}

void keep_observation(Update& u, NodeView view) {
  owned(u.facts).node = std::move(view);
}

void note_wanted_observation(Update& u) {
  owned(u.facts).observation_asked_at = u.now;
}

void note_task_end(Update& u, std::optional<Error> failure) {
  const auto& done = owned(u.facts).last_task.emplace(FinishedTask{.id = u.f.task->id,
                                                                   .task = u.f.task->task,
                                                                   .started = u.f.task->started,
                                                                   .finished = u.now,
                                                                   .failure = std::move(failure)});
  owned(u.facts).task.reset();
  note_change(u);
  const auto kind = done.task.kind;
  const bool attempt = starts_server(kind) && kind != TaskKind::restart;
  if (!done.failure) {
    // A replica that has just begun to follow another server needs some time to connect.
    if (attempt || kind == TaskKind::follow) owned(u.memory).not_streaming_since = TimePoint{};
    return;
  }
  if (kind == TaskKind::promote) owned(u.memory).promote_failed_at = u.now;
  // follow_without_lock() waits between its own attempts. Its failures must not delay the repair
  // under the next leader.
  const bool only_compared = done.task.unchanged && u.f.node && u.f.node->running();
  if (has_kept_data(done) || only_compared || !(attempt || kind == TaskKind::bootstrap)) return;
  owned(u.memory).attempt_failures = std::min(u.mem.attempt_failures + 1, 6);
  owned(u.memory).attempt_not_before = u.now + 1s * (1 << (u.mem.attempt_failures - 1));
}

bool has_kept_data(const FinishedTask& done) {
  return done.task.kind == TaskKind::rejoin && done.failure && done.failure->is(errc::conflict);
}

bool note_kill(Inquiry& s, Writable<Memory> memory) {
  constexpr Duration pace = 100ms;
  owned(memory).killed_to_restart = false;
  const auto last = s.mem.killed_at;
  if (s.node != nullptr && last != TimePoint{} &&
      (s.waits_until(last + pace) || s.node->observed_at < last))
    return false;
  owned(memory).killed_at = s.now;
  return true;
}

void note_kill_to_restart(Writable<Memory> memory) {
  owned(memory).killed_to_restart = true;
}

void forget_kill(Writable<Memory> memory) {
  owned(memory).killed_at = TimePoint{};
}

void restart_hang_timer(const Situation& s, Writable<Memory> memory) {
  owned(memory).hung_since = s.now;
}

void give_up_server(const Situation& s, Writable<Memory> memory) {
  owned(memory).crash_count = crashes_in_place + 1;
  owned(memory).crash_window = owned(memory).crashed_at = s.now;
}

void note_refused_promotion(const Situation& s, Writable<Memory> memory) {
  owned(memory).promote_failed_at = s.now;
}

}  // namespace spilo::ha::server
