// Starts tasks and kills the server. A rule chooses the task; this file adds the facts that protect
// the data and the commits during that task.
#include "act/act.hpp"
#include "core/assert.hpp"

namespace spilo::ha {
namespace {

bool has_notes(const Situation& s) {
  return s.mem.remembered.newest_grant != 0;
}

// Returns Task::newest_timeline.
TimelineId newest_timeline_for(const Situation& s, const Task& task) {
  // A restored backup has no notes of the agent. It must follow the last leader's timeline, not a
  // newer one in the archive.
  if (!has_notes(s)) return data::granted_timeline(s);
  const auto recorded = data::recorded_timeline(s);
  if (recorded != TimelineId{} || s.standby != nullptr || s.id.tags.nostream) return recorded;
  // After a loss of the store, a newer timeline in the archive may come from a restored backup. A
  // replica that followed it would drop the end of its own WAL before any comparison.
  // A rejoin also starts the server without a comparison, if the leader does not answer.
  const bool after_loss =
      s.cluster != nullptr &&
      (store::store_is_blank(s) || s.mem.remembered.origin != s.cluster->term.origin);
  const bool starts =
      task.kind == TaskKind::start || (task.kind == TaskKind::rejoin && !task.force);
  return starts && after_loss ? s.node->timeline : TimelineId{};
}

// Returns Task::own_wal_first.
bool replays_own_wal_first(const Situation& s) {
  const bool has_own =
      s.cluster != nullptr ? s.cluster->term.own_history : s.mem.remembered.own_history;
  // A replica gets the other site's restore_command before the store has recorded the demotion.
  if (s.outside != nullptr) return !s.outside->host.empty() && (s.standby == nullptr || has_own);
  // A replica with the tag nostream would follow the other site's timeline right after
  // `promote-cluster`.
  return s.id.tags.nostream && has_own && !s.mem.outside.host.empty();
}

// Tells a rejoin which data it must not overwrite.
void protect_data(const Situation& s, Task& task) {
  const auto& term = s.cluster->term;
  const bool local = !task.upstream.remote;
  // A restored store keeps its origin, but has also forgotten which timeline numbers are in use.
  task.from_before_loss =
      s.mem.remembered.origin != term.origin || (store::may_differ_after_restore(s) && local);
  // Each new standby cluster has `losses`. They say nothing about a timeline that this site has
  // begun since.
  if (task.from_before_loss || (local && s.standby == nullptr))
    task.losses = data::losses_before_leader(s);
  if (s.leader_other && s.cluster->leader->holder == term.holder && local)
    task.granted_timeline = data::granted_timeline(s);
  task.keeps_newer_timeline = local && data::leader_may_have_missed_failover(s);
  const auto has_copy = [&](const Member& member) {
    // `promote-cluster` cancels a repair from the external server. Another member must then lead.
    if (!local && member.tags.nofailover) return false;
    return member.name != s.id.node && member.name != task.upstream.name &&
           member.state == "running" && member.replication_state == "streaming";
  };
  task.only_copy = !s.id.plant.no_kept_copy && std::ranges::none_of(s.cluster->members, has_copy);
}

}  // namespace

bool Plan::task_expected() const {
  return f.task || std::ranges::any_of(effects, [](const Effect& effect) {
           return std::holds_alternative<StartTask>(effect);
         });
}

bool Plan::backing_off() {
  if (unlocked && f.last_task && f.last_task->finished < mem.unlocked_since) return false;
  return waits_until(mem.attempt_not_before);
}

TaskId Plan::next_task_id() {
  return owned(memory).last_task_id = TaskId{static_cast<std::uint64_t>(mem.last_task_id) + 1};
}

void Plan::start(Task task) {
  if (task_expected()) return;
  // Condition 1 of effect.hpp. A restart keeps the deadline of the running primary.
  SPILO_ASSERT(
      !opens_for_writes(task) || task.kind == TaskKind::restart || (lock_mine && f.guard_ready),
      "a task would open the server without the lock or the guard");
  task.expects_empty = task.kind == TaskKind::clone && node->data_dir == NodeView::DataDir::empty;
  const bool stays_replica = task.kind == TaskKind::restart && !is_primary();
  if (opens_for_writes(task) && !stays_replica) task.sync_names = data::first_sync_names(*this);
  if (task.kind == TaskKind::stop && config.synchronous_mode && task.timeout == Duration{})
    task.timeout = config.primary_stop_timeout;
  if (starts_server(task.kind)) task.newest_timeline = newest_timeline_for(*this, task);
  task.own_wal_first = replays_own_wal_first(*this);
  if (task.kind == TaskKind::rejoin) protect_data(*this, task);
  emit(StartTask{.id = next_task_id(), .task = std::move(task)});
}

void Plan::kill(std::string why, bool ends_task) {
  if (!server::note_kill(*this, memory)) return;
  if (f.task && ends_task) emit(CancelTask{f.task->id});
  emit(KillServer{std::move(why)});
}

}  // namespace spilo::ha
