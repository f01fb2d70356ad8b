// Rules for running tasks and for operators' requests.
#include <array>
#include <charconv>

#include "plan.hpp"

namespace spilo::ha {
namespace {

using Kind = OperatorRequest::Kind;

const char* verb(Kind kind) {
  return kind == Kind::restart ? "restart" : "reinitialize";
}

// "15.4" becomes 150004, as in server_version_num.
int server_version_number(std::string_view text) {
  int major = 0;
  int minor = 0;
  const auto dot = text.find('.');
  std::from_chars(text.data(), text.data() + std::min(dot, text.size()), major);
  if (dot != std::string_view::npos)
    std::from_chars(text.data() + dot + 1, text.data() + text.size(), minor);
  return major * 10000 + minor;
}

bool restart_matches(const Plan& plan, const OperatorRequest& request) {
  if (plan.node == nullptr) return false;
  if (!request.role.empty() && request.role != plan.server_role()) return false;
  if (!request.postgres_version.empty() &&
      server_version_number(request.postgres_version) <= plan.node->server_version)
    return false;
  return !request.restart_pending || plan.node->pending_restart;
}

// Whether an operator may reinitialize this node although it leads: it leads a standby cluster, and
// a new copy of the external server contains everything. With `force`, it may also lack commits.
bool copies_outside(const Plan& plan, bool force) {
  if (plan.standby == nullptr || !plan.lock_held || plan.node == nullptr) return false;
  const auto& term = plan.cluster->term;
  if (!plan.is_replica() || !term.follows_outside || !upstream_of(plan).remote) return false;
  if (force) return true;
  // During a pause the histories are not compared, so `own_history` can be outdated.
  if (term.own_history || (plan.paused && !plan.streams_from_outside())) return false;
  // `own_history` is not set if the external server only lags, or has not told its position yet. A
  // copy of that server may then lack commits.
  return plan.node->streaming || plan.node->upstream_end >= plan.node->end_of_wal_files();
}

// Whether this replica has WAL that the leader of its standby cluster has not received.
bool is_ahead_of_standby_leader(const Plan& plan) {
  const auto& node = *plan.node;
  const auto* leader = plan.leader_member();
  if (leader == nullptr || !plan.cluster->term.follows_outside) return false;
  // The leader's key can be outdated. But the leader has all WAL that it has sent to this server.
  if (node.streaming && node.received >= node.replayed) return false;
  return node.timeline > leader->timeline ||
         (node.timeline == leader->timeline && node.end_of_wal_files() > leader->xlog_location);
}

struct Refusal {
  int status;
  std::string text;
};
// Refuses a copy that may delete data which exist nowhere else, unless the operator forces it.
std::optional<Refusal> keeps_data(const Plan& plan, const OperatorRequest& request) {
  if (request.kind != Kind::reinitialize || request.force) return {};
  if (plan.lock_mine && !copies_outside(plan, false) && copies_outside(plan, true))
    return Refusal{
        503,
        "this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force"};
  if (!plan.leader_other || plan.node == nullptr || !plan.is_initialized()) return {};
  if (is_ahead_of_standby_leader(plan))
    return Refusal{
        503,
        fmt::format(
            "this member has more WAL than the standby leader {} has reported. If the other site "
            "is lost, that WAL may exist only here. To delete it, repeat the command with --force",
            plan.cluster->leader->holder.str())};
  const bool follows = plan.node->streaming && !plan.mem.own_history;
  if (!follows && parted_before_loss(plan))
    return Refusal{
        503,
        fmt::format("the store has lost everything once, and this member may have data that {} "
                    "lacks. To delete these data, repeat the command with --force",
                    plan.cluster->leader->holder.str())};
  return {};
}

std::optional<Refusal> refusal_of_restart(const Plan& plan, const OperatorRequest& request) {
  if (!restart_matches(plan, request)) return Refusal{503, "restart conditions are not satisfied"};
  if (plan.mem.handover) return Refusal{503, "switchover already in progress"};
  // A restart removes recovery.signal, and the restore_command and target in postgresql.auto.conf.
  if (!plan.node->down() && plan.node->recovers_backup && !plan.leader_other)
    return Refusal{503,
                   "PostgreSQL recovers a backup. Wait for the end of this recovery, or restart "
                   "PostgreSQL with pg_ctl"};
  if (!plan.node->down()) return {};
  if (!plan.paused) return Refusal{503, "PostgreSQL is not running, there is nothing to restart"};
  // In a pause, start a stopped server only if it is a replica of the leader. An old primary might
  // have commits that exist nowhere else, and following the leader would remove them.
  if (!leader_of(plan).conn_url.empty() && plan.is_initialized() && plan.is_replica()) return {};
  return Refusal{503,
                 "PostgreSQL is not running, and while the cluster is paused only a replica of a "
                 "leader is started: resume the cluster"};
}

bool forces_copy(const OperatorRequest& request) {
  return request.kind == Kind::reinitialize && request.force;
}

std::optional<Refusal> refusal(const Plan& plan, const OperatorRequest& request) {
  if (plan.f.stop_requested) return Refusal{503, "the agent is stopping"};
  // Check this before the running task: spiloctl offers to cancel it, and then sends `force`.
  if (auto kept = keeps_data(plan, request)) return kept;
  // A running reload takes only a moment, so the request is served after it.
  if (plan.f.task && !plan.task_running(TaskKind::reload) && !forces_copy(request))
    return Refusal{503,
                   fmt::format("{} already in progress",
                               plan.mem.serving ? std::string_view(verb(plan.mem.serving->kind))
                                                : to_text(plan.f.task->task.kind))};
  if (plan.may_lead_next())
    return Refusal{503,
                   fmt::format("switchover already in progress. To withdraw it: `spiloctl flush {} "
                               "switchover`",
                               plan.id.scope.str())};
  if (request.kind == Kind::restart) return refusal_of_restart(plan, request);
  if (plan.lock_mine && copies_outside(plan, request.force)) return {};
  if (plan.lock_mine) return Refusal{503, "I am the leader, can not reinitialize"};
  if (plan.cluster == nullptr || !plan.cluster->leader)
    return Refusal{503, "Cluster has no leader, can not reinitialize"};
  if (leader_of(plan).conn_url.empty())
    return Refusal{503, "The leader has no member key, can not reinitialize"};
  return {};
}

// The client of a reinitialization gets its answer when this standby begins to leave `sync`. So
// report a later refusal as a failed copy. Otherwise `spiloctl reinit` would wait for a copy that
// never begins.
void note_refused_copy(Plan& plan, const std::string& why) {
  if (plan.mem.leaving_sync_since == TimePoint{} || plan.f.task) return;
  plan.mem.last_task_id = TaskId{static_cast<std::uint64_t>(plan.mem.last_task_id) + 1};
  plan.mem.last_copy = plan.mem.last_task_id;
  plan.mem.last_copy_problem = why;
  plan.emit(Warn{"not reinitializing: " + why});
}

bool schedule_restart(Plan& plan, const OperatorRequest& request) {
  if (!request.schedule || *request.schedule <= plan.f.wall) return false;
  if (plan.mem.scheduled_restart) {
    plan.reply(request.id, 409, "Another restart is already scheduled");
  } else {
    plan.mem.scheduled_restart = request;
    plan.mem.scheduled_restart->id = 0;
    plan.mem.restart_planned_for = plan.node == nullptr ? "" : plan.node->start_time;
    plan.reply(request.id, 202, "Restart scheduled");
  }
  return true;
}

void cancel_restart(Plan& plan, const OperatorRequest& request) {
  const bool scheduled = plan.mem.scheduled_restart.has_value();
  plan.mem.scheduled_restart.reset();
  plan.reply(request.id,
             scheduled ? 200 : 404,
             scheduled ? "scheduled restart deleted" : "no restarts are scheduled");
}

// True if the running task copies data from a node that was the leader when the task began, but no
// longer is. That node may be dead, and its data may be outdated. A copy that an operator requested
// is not cancelled: it ends when its connection breaks, and the operator gets the error.
bool source_was_replaced(const Plan& plan) {
  const auto& running = *plan.f.task;
  const auto& source = running.task.upstream;
  if (!plan.task_running(TaskKind::rejoin) && !plan.task_running(TaskKind::clone)) return false;
  const bool from_leader = !source.remote && !source.name.empty() && running.leader == source.name;
  return from_leader && !running.task.force && plan.leader_other &&
         plan.cluster->leader->holder != source.name;
}

// Whether a rewind or a copy that the agent has begun by itself may be cancelled. A short one may
// finish. So may a pg_rewind that has begun to change the only copy of the data: `problem` shows
// this.
bool may_cancel_repair(const Plan& plan) {
  const auto& running = *plan.f.task;
  // The member that had the data when the task began may be gone by now.
  const bool other_can_lead = std::ranges::any_of(plan.cluster->members, [&](const Member& member) {
    return member.name != plan.id.node && member.state == "running" && !member.tags.nofailover;
  });
  const bool lasts = plan.node->observed_at >= running.started + plan.t.retry_timeout;
  const bool replaceable = !running.task.only_copy && other_can_lead;
  return plan.node->down() && lasts && (replaceable || plan.node->problem.empty());
}

// Returns why the leader of a standby cluster must give up its copy of the external server, or its
// rewind. Empty: the task goes on. That server may hang or be lost, and this node keeps the lock
// during the task.
std::string_view copy_blocks_cluster(const Plan& plan) {
  const auto& task = plan.f.task->task;
  if (task.kind != TaskKind::rejoin || !task.upstream.remote || !plan.lock_held) return {};
  if (plan.standby == nullptr && !plan.paused && (task.force || may_cancel_repair(plan)))
    return "this cluster is to be promoted";
  // While the cluster follows the external server, the agent would begin its own repair again.
  if (!task.force) return {};
  const auto& request = plan.request;
  const bool fails_over = request.requested() && request.leader.empty() &&
                          request.version != plan.mem.served_request &&
                          request.candidate != plan.id.node;
  return fails_over ? "an operator has requested a failover" : "";
}

// Whether the cluster needs a new leader. A leader without a key may still lead on our promise.
bool election_is_open(const Plan& plan) {
  return plan.unlocked && !plan.paused && plan.promised_leader() == nullptr;
}

// Whether a copy hangs while the cluster may need this node's old data. A copy that makes progress
// goes on, because it can bring newer data. The others have `retry_timeout` for their election.
bool copy_hangs_without_leader(const Plan& plan) {
  const auto& running = *plan.f.task;
  if (running.task.kind != TaskKind::rejoin || running.leader.empty()) return false;
  if (plan.id.tags.nofailover || !election_is_open(plan) || !plan.node->copy_hangs) return false;
  const auto since = std::max(running.started, plan.mem.unlocked_since);
  return plan.node->observed_at >= since + plan.t.retry_timeout;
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
      only_starts || (starts_server(kind) && (plan.unlocked || follows(plan, upstream_of(plan))));
  if (!starts || !waits_in_vain(plan) || !observed) return false;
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
  if (running.task.kind == TaskKind::restart && serves && election_is_open(plan)) {
    if (!running.task.copy_slots.empty()) plan.mem.copied_slots_at = TimePoint{};
    plan.emit(CancelTask{running.id});
    return plan.say("cancelling the restart, no node leads");
  }
  return plan.say("{} in progress{}",
                  to_text(running.task.kind),
                  running.task.reason.empty() ? "" : ", because " + running.task.reason);
}

Duration start_patience(const Plan& plan, const OperatorRequest& request) {
  return request.timeout > Duration{} ? request.timeout : plan.config.primary_start_timeout;
}

// Whether PostgreSQL has started since the restart was scheduled. A server that refuses the agent's
// login tells no start time. The text of a start time changes with the server's time zone.
bool has_restarted(const Plan& plan) {
  const auto before = codec::parse_wall_time(plan.mem.restart_planned_for);
  const auto current = codec::parse_wall_time(plan.node->start_time);
  return before && current && *before != *current;
}

bool restart(Plan& plan) {
  for (const auto& request : plan.f.requests) {
    if (request.kind != Kind::restart || plan.mem.serving || plan.answered.contains(request.id))
      continue;
    if (leave_sync(plan)) return plan.say("restarting once no commit waits for this standby");
    plan.mem.serving = request;
    if (plan.node->down()) return false;  // the rules for a server that is down start it
    plan.start(Task{.kind = TaskKind::restart,
                    .timeout = start_patience(plan, request),
                    .reason = "an operator asked"});
    return plan.say("restarting PostgreSQL on an operator's request");
  }
  auto& scheduled = plan.mem.scheduled_restart;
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
  if (!late && leave_sync(plan))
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
                  .reason = "it was scheduled"});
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
                  .timeout = plan.config.primary_start_timeout,
                  .reason = "another program has started it with other settings"});
  return plan.say("restarting PostgreSQL with the cluster's settings: commits wait for no standby");
}

bool reinitialize(Plan& plan) {
  for (const auto& request : plan.f.requests) {
    if (request.kind != Kind::reinitialize || plan.mem.serving ||
        plan.answered.contains(request.id))
      continue;
    if (leave_sync(plan)) return plan.say("copying anew once no commit waits for this standby");
    const bool outside = copies_outside(plan, request.force);
    CopySource copy{outside ? upstream_of(plan) : leader_of(plan), {}};
    if (!request.from_leader && !outside) copy = copy_source(plan);
    const auto& [source, asked] = copy;
    if (!asked.empty())
      return plan.say("asking {} whether it has everything, before copying it", asked.str());
    plan.mem.serving = request;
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
              "A primary that is hung, whose disk hangs or that still recovers is ended after "
              "primary_start_timeout, or "
              "sooner if an operator requests a failover, provided that another member can lead. "
              "If none can, a hung server is restarted if its commits wait for a lost standby.",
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

void serve_requests(Plan& plan) {
  // A task serves each accepted request (see decide()), and its result is the answer.
  if (plan.mem.serving && !plan.f.task && plan.f.last_task) {
    const auto& request = *plan.mem.serving;
    const auto& failure = plan.f.last_task->failure;
    const auto done =
        request.kind == Kind::restart ? "restarted successfully" : "reinitialized successfully";
    const bool unfinished =
        failure && (failure->is(errc::timed_out) || failure->is(errc::cancelled));
    const bool slow = unfinished && request.kind == Kind::restart && plan.node &&
                      plan.node->process == NodeView::Process::starting;
    plan.reply(request.id,
               failure ? 503 : 200,
               slow      ? "postgres is still starting"
               : failure ? fmt::format("{} failed: {}", verb(request.kind), failure->text())
                         : done);
    plan.mem.serving.reset();
  }
  for (const auto& request : plan.f.requests) {
    if (plan.mem.serving && plan.mem.serving->id == request.id) continue;
    if (request.kind == Kind::reload) {
      plan.mem.reload_due = plan.mem.reload_asked = true;
      plan.reply(request.id, 202, "reload scheduled");
    } else if (request.kind == Kind::cancel_restart) {
      cancel_restart(plan, request);
    } else if (request.kind == Kind::restart && schedule_restart(plan, request)) {
      continue;
    } else if (auto why = refusal(plan, request)) {
      if (request.kind == Kind::reinitialize) note_refused_copy(plan, why->text);
      plan.reply(request.id, why->status, std::move(why->text));
    } else if (plan.mem.serving && plan.f.task && forces_copy(request)) {
      continue;  // it replaces the request that is served now
    } else if (plan.mem.serving) {
      plan.reply(
          request.id, 503, fmt::format("{} already in progress", verb(plan.mem.serving->kind)));
    }
  }
}

std::span<const RuleEntry> operator_rules() noexcept {
  return operator_table;
}

}  // namespace spilo::ha
