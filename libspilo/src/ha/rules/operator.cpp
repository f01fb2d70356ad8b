// Rules for running tasks and for operators' requests.
#include <array>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// True if the running task copies data from a node that was the leader when the task began, but no
// longer is. That node may be dead, and its data may be outdated. A copy that an operator requested
// is not cancelled: it ends when its connection breaks, and the operator gets the error.
bool source_was_replaced(const Situation& s) {
  const auto& running = *s.f.task;
  const auto& source = running.task.upstream;
  if (!s.task_running(TaskKind::rejoin) && !s.task_running(TaskKind::clone)) return false;
  const bool from_leader = !source.remote && !source.name.empty() && running.leader == source.name;
  return from_leader && !running.task.force && s.leader_other &&
         s.cluster->leader->holder != source.name;
}

// Whether a rewind or a copy that the agent has begun by itself may be cancelled. A short one may
// finish. So may a pg_rewind that has begun to change the only copy of the data: `problem` shows
// this.
bool may_cancel_repair(const Situation& s) {
  const auto& running = *s.f.task;
  // The member that had the data when the task began may be gone by now.
  const bool other_can_lead = std::ranges::any_of(s.cluster->members, [&](const Member& member) {
    return member.name != s.id.node && member.state == "running" && is_eligible(member.tags);
  });
  const bool lasts = s.node->observed_at >= running.started + s.t.retry_timeout;
  const bool replaceable = !running.task.only_copy && other_can_lead;
  return s.node->down() && lasts && (replaceable || s.node->problem.empty());
}

// Returns why the leader of a standby cluster must give up its copy of the external server, or its
// rewind. Empty: the task goes on. That server may hang or be lost, and this node keeps the lock
// during the task.
std::string_view copy_blocks_cluster(const Situation& s) {
  const auto& task = s.f.task->task;
  if (task.kind != TaskKind::rejoin || !task.upstream.remote || !s.lock_held) return {};
  if (s.standby == nullptr && !s.paused && (task.force || may_cancel_repair(s)))
    return "this cluster is to be promoted";
  // While the cluster follows the external server, the agent would begin its own repair again.
  if (!task.force) return {};
  const auto& request = s.request;
  const bool fails_over = request.requested() && request.leader.empty() &&
                          request.version != s.mem.served_request && request.candidate != s.id.node;
  return fails_over ? "an operator has requested a failover" : "";
}

// Whether the cluster needs a new leader. A leader without a key may still lead on our promise.
bool election_is_open(const Situation& s) {
  return s.unlocked && !s.paused && writers::promised_leader(s) == nullptr;
}

// Whether a copy hangs while the cluster may need this node's old data. A copy that makes progress
// goes on, because it can bring newer data. The others have `retry_timeout` for their election.
bool copy_hangs_without_leader(const Situation& s) {
  const auto& running = *s.f.task;
  if (running.task.kind != TaskKind::rejoin || running.leader.empty()) return false;
  if (s.id.tags.nofailover || !election_is_open(s) || !s.node->copy_hangs) return false;
  const auto since = std::max(running.started, s.mem.unlocked_since);
  return s.node->observed_at >= since + s.t.retry_timeout;
}

// This function and the next three judge whether the running task must be cancelled, and say why.
bool task_blocks_forced_copy(Plan& plan) {
  for (const auto& request : plan.f.requests) {
    const bool served = plan.mem.serving && plan.mem.serving->id == request.id;
    if (forces_copy(request) && !refusal(plan, request) && !served)
      return plan.say("cancelling {} to reinitialize", to_text(plan.f.task->task.kind));
  }
  return false;
}

bool copy_is_unwanted(Plan& plan) {
  const auto& task = plan.f.task->task;
  if (const auto why = copy_blocks_cluster(plan); !why.empty())
    return plan.say("cancelling the copy from {}: {}", task.upstream.name.str(), why);
  if (copy_hangs_without_leader(plan))
    return plan.say("cancelling the copy: it makes no progress, and no node leads");
  if (!source_was_replaced(plan)) return false;
  return plan.say("cancelling {} from {}: {} leads now",
                  to_text(task.kind),
                  task.upstream.name.str(),
                  plan.cluster->leader->holder.str());
}

bool new_history_is_unwanted(Plan& plan) {
  // The recovery of a backup would end with a new timeline in the WAL archive. A later restore
  // would follow that timeline instead of the leader's.
  if (plan.f.task->task.recovers_backup && plan.leader_other)
    return plan.say("cancelling the recovery of the backup: {} leads now",
                    plan.cluster->leader->holder.str());
  if (!plan.task_running(TaskKind::bootstrap)) return false;
  // An emptied store looks like a new one until the members have written their keys again. After
  // two ttls the creation goes on, because a restore from a backup may have taken hours.
  const bool just_begun = plan.unlocked && plan.now < plan.f.task->started + 2 * plan.t.ttl;
  if (const auto* member = just_begun ? member_with_data(plan) : nullptr)
    return plan.say("cancelling the creation of a cluster: {} has data of an existing cluster",
                    member->name.str());
  // The guard would not end this node's new primary, because this node's session is still valid.
  const auto& cluster = *plan.cluster;
  if (!cluster.initialize || !cluster.initialize->empty()) return false;
  return cluster.read_started >= plan.mem.claim_written_at &&
         cluster.initialize_session != plan.mem.claim_session &&
         plan.say("cancelling the creation of a cluster: another node has claimed it");
}

bool task_cannot_succeed(Plan& plan) {
  const auto kind = plan.f.task->task.kind;
  const bool observed = plan.node->observed_at > plan.f.task->started;
  // Such a task only delays the next start of a server that has died.
  if ((kind == TaskKind::reload || kind == TaskKind::follow) && plan.node->down() && observed)
    return plan.say("cancelling {}, the server is down", to_text(kind));
  // The start of a replica does not end while its server waits for WAL that no primary sends. A
  // rejoin can also start the server without an upstream for a while, to make its data consistent.
  const bool only_starts = kind == TaskKind::start || kind == TaskKind::restart;
  const bool starts =
      only_starts ||
      (starts_server(kind) && (plan.unlocked || server::follows(plan, server::upstream_of(plan))));
  if (!starts || !server::waits_in_vain(plan) || !observed) return false;
  return plan.say("not waiting for the end of {}: PostgreSQL needs WAL from a primary first",
                  to_text(kind));
}

bool task_running(Plan& plan) {
  if (!plan.f.task) return false;
  const auto& running = *plan.f.task;
  if (task_blocks_forced_copy(plan) || copy_is_unwanted(plan) || new_history_is_unwanted(plan) ||
      task_cannot_succeed(plan)) {
    plan.emit(CancelTask{running.id});
    return true;
  }
  // This replica might be the next leader. Its restart can be cancelled while the server still
  // writes the checkpoint before the restart.
  const bool serves =
      plan.node->running() && plan.is_replica() && plan.node->observed_at > running.started;
  const bool copies = !running.task.copy_slots.empty();
  if ((running.task.kind == TaskKind::restart || copies) && serves && election_is_open(plan)) {
    if (copies) owned(plan.memory).copied_slots_at = TimePoint{};
    plan.emit(CancelTask{running.id});
    return plan.say("cancelling the {}, no node leads", to_text(running.task.kind));
  }
  return plan.mention("{} in progress{}",
                      to_text(running.task.kind),
                      running.task.reason.empty() ? "" : ", because " + running.task.reason);
}

Duration start_patience(const Situation& s, const OperatorRequest& request) {
  if (request.timeout > Duration{}) return request.timeout;
  return s.is_primary() ? response_limit(s) : s.config.primary_start_timeout;
}

// Whether PostgreSQL has started since the restart was scheduled. A server that refuses the agent's
// login tells no start time. The text of a start time changes with the server's time zone.
bool has_restarted(const Situation& s) {
  const auto before = codec::parse_wall_time(s.mem.restart_planned_for);
  const auto current = codec::parse_wall_time(s.node->start_time);
  return before && current && *before != *current;
}

bool restart(Plan& plan) {
  for (const auto& request : plan.f.requests) {
    if (request.kind != RequestKind::restart || plan.mem.serving ||
        plan.answered.contains(request.id))
      continue;
    if (sync::leave_sync(plan)) return plan.say("restarting once no commit waits for this standby");
    owned(plan.memory).serving = request;
    if (plan.node->down()) return false;  // the rules for a server that is down start it
    plan.start(Task{.kind = TaskKind::restart,
                    .timeout = start_patience(plan, request),
                    .reason = "an operator asked",
                    .hold = request.hold});
    return plan.say("restarting PostgreSQL on an operator's request");
  }
  auto& scheduled = owned(plan.memory).scheduled_restart;
  if (scheduled && has_restarted(plan)) {
    scheduled.reset();
    plan.emit(Warn{"dropping the scheduled restart: PostgreSQL has restarted in the meantime"});
  }
  if (!scheduled || plan.paused || plan.mem.serving) return false;
  if (plan.mem.handover || plan.may_lead_next()) return false;
  const Duration left = *scheduled->schedule - plan.f.wall;
  if (left > Duration{}) {
    plan.wake_at(plan.now + left);
    return false;
  }
  const auto leaving = plan.mem.leaving_sync_since;
  const bool waited = leaving != TimePoint{} &&
                      plan.now < leaving + times::leave_sync(plan.t.loop_wait) + plan.t.loop_wait;
  const bool late = -left > times::late_schedule(plan.t.loop_wait) && !waited;
  if (!late && sync::leave_sync(plan))
    return plan.say("restarting as scheduled once no commit waits for this standby");
  const auto due = *std::exchange(scheduled, std::nullopt);
  const auto missed = [&](const std::string& why) {
    plan.wake_at(plan.now + 1ms);  // this decision only reports it; the next one goes on
    return plan.say("not restarting as scheduled: {}", why);
  };
  if (late) return missed(fmt::format("its time was {:.0f}s ago", in_seconds(-left)));
  if (plan.node->down()) return missed("PostgreSQL is not running");
  if (plan.node->recovers_backup && !plan.leader_other)
    return missed("PostgreSQL recovers a backup");
  if (!restart_matches(plan, due)) return missed("its conditions are not satisfied");
  plan.start(Task{.kind = TaskKind::restart,
                  .timeout = start_patience(plan, due),
                  .reason = "it was scheduled",
                  .hold = due.hold});
  return plan.say("restarting PostgreSQL as scheduled");
}

// A service of the operating system can restart the leader's PostgreSQL with a configuration file
// of its own. Then commits wait for no standby, because the server does not read the agent's file.
bool other_file(Plan& plan) {
  if (!plan.config.synchronous_mode || plan.paused || plan.mem.handover) return false;
  if (!plan.leads_as_primary() || !plan.has_other_file()) return false;
  // The service may start the server again before the agent does. Then do not restart it at once.
  const auto* tried = plan.last_task(TaskKind::restart);
  if (tried && plan.waits_until(tried->finished + plan.t.loop_wait)) return false;
  plan.start(Task{.kind = TaskKind::restart,
                  .timeout = response_limit(plan),
                  .reason = "another program has started it with other settings"});
  return plan.say("restarting PostgreSQL with the cluster's settings: commits wait for no standby");
}

bool reinitialize(Plan& plan) {
  for (const auto& request : plan.f.requests) {
    if (request.kind != RequestKind::reinitialize || plan.mem.serving ||
        plan.answered.contains(request.id))
      continue;
    if (sync::leave_sync(plan))
      return plan.say("copying anew once no commit waits for this standby");
    const bool outside = copies_outside(plan, request.force);
    server::CopySource copy{outside ? server::upstream_of(plan) : server::leader_of(plan), {}};
    if (!request.from_leader && !outside) copy = server::copy_source(plan);
    const auto& [source, asked] = copy;
    if (!asked.empty())
      return plan.say("asking {} whether it has everything, before copying it", asked.str());
    owned(plan.memory).serving = request;
    const bool empty = plan.node->data_dir == NodeView::DataDir::empty;
    plan.start(Task{.kind = empty ? TaskKind::clone : TaskKind::rejoin,
                    .upstream = source,
                    .force = true,
                    .keeps_wal = outside && !request.force,
                    .follow = !plan.id.tags.nostream,
                    .from_leader = request.from_leader,
                    .reason = "an operator asked to reinitialize"});
    return plan.say("building a new copy from {} on an operator's request", source.name.str());
  }
  return false;
}

constexpr std::array operator_table = {
    RuleEntry{"makes-room",
              "A primary that hangs or whose disk hangs is killed after primary_response_timeout, "
              "and one that recovers from a crash after primary_start_timeout, provided that "
              "another member can lead. An operator's failover ends the wait sooner. "
              "If no member can lead, a hung server is restarted if its commits wait for a lost "
              "standby.",
              makes_room},
    RuleEntry{"release-shut-down",
              "After the shutdown checkpoint the lock can be released, even if PostgreSQL still "
              "archives WAL.",
              release_shut_down},
    RuleEntry{"task-running", "At most one task runs; renewals go on beside it.", task_running},
    RuleEntry{"restart",
              "PostgreSQL is restarted when an operator requests it, now or at a scheduled time.",
              restart},
    RuleEntry{"other-file",
              "With synchronous_mode, a leader's PostgreSQL that another program has started with "
              "its own configuration file is restarted.",
              other_file},
    RuleEntry{
        "reinitialize", "The data are copied again when an operator requests it.", reinitialize},
};

}  // namespace

std::span<const RuleEntry> operator_rules() noexcept {
  return operator_table;
}

}  // namespace spilo::ha::rules
