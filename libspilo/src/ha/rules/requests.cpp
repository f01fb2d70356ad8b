// Accepts, refuses and answers operators' requests to this node.

#include "core/numbers.hpp"
#include "rules/rules.hpp"
#include "spilo/expected.hpp"

namespace spilo::ha::rules {
namespace {

const char* verb(RequestKind kind) {
  return kind == RequestKind::restart ? "restart" : "reinitialize";
}

// "15.4" becomes 150004, as in server_version_num.
int server_version_number(std::string_view text) {
  const auto dot = text.find('.');
  const int minor = dot == text.npos ? 0 : first_number<int>(text.substr(dot + 1));
  return first_number<int>(text) * 10000 + minor;
}

// Whether this replica has WAL that the leader of its standby cluster has not received.
bool is_ahead_of_standby_leader(const Situation& s) {
  const auto& node = *s.node;
  const auto* leader = s.leader_member();
  if (leader == nullptr || !s.cluster->term.follows_outside) return false;
  // The leader's key can be outdated. But the leader has all WAL that it has sent to this server.
  if (node.streaming && node.received >= node.replayed) return false;
  return node.timeline > leader->timeline ||
         (node.timeline == leader->timeline && node.end_of_wal_files() > leader->xlog_location);
}

// Refuses a copy that may delete data which exist nowhere else, unless the operator forces it.
std::optional<Refusal> keeps_data(const Situation& s, const OperatorRequest& request) {
  if (request.kind != RequestKind::reinitialize || request.force) return {};
  if (s.lock_mine && !copies_outside(s, false) && copies_outside(s, true))
    return Refusal{
        503,
        "this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force",
        Reason::data_loss};
  if (!s.leader_other || s.node == nullptr || !s.is_initialized()) return {};
  if (is_ahead_of_standby_leader(s))
    return Refusal{
        503,
        fmt::format(
            "this member has more WAL than the standby leader {} has reported. If the other site "
            "is lost, that WAL may exist only here. To delete it, repeat the command with --force",
            s.cluster->leader->holder.str()),
        Reason::data_loss};
  const bool follows = s.node->streaming && !s.mem.own_history;
  if (!follows && data::parted_before_loss(s))
    return Refusal{
        503,
        fmt::format("the store has lost everything once, and this member may have data that {} "
                    "lacks. To delete these data, repeat the command with --force",
                    s.cluster->leader->holder.str()),
        Reason::data_loss};
  return {};
}

std::optional<Refusal> refusal_of_restart(const Situation& s, const OperatorRequest& request) {
  if (!restart_matches(s, request))
    return Refusal{503, "restart conditions are not satisfied", Reason::condition_unmet};
  if (s.mem.handover) return Refusal{503, "switchover already in progress", Reason::busy};
  // A restart removes recovery.signal, and the restore_command and target in postgresql.auto.conf.
  if (!s.node->down() && s.node->recovers_backup && !s.leader_other)
    return Refusal{503,
                   "PostgreSQL recovers a backup. Wait for the end of this recovery, or restart "
                   "PostgreSQL with pg_ctl",
                   Reason::busy};
  if (!s.node->down()) return {};
  if (!s.paused)
    return Refusal{
        503, "PostgreSQL is not running, there is nothing to restart", Reason::server_stopped};
  // In a pause, start a stopped server only if it is a replica of the leader. An old primary might
  // have commits that exist nowhere else, and following the leader would remove them.
  if (!server::leader_of(s).conn_url.empty() && s.is_initialized() && s.is_replica()) return {};
  return Refusal{503,
                 "PostgreSQL is not running, and while the cluster is paused only a replica of a "
                 "leader is started: resume the cluster",
                 Reason::paused};
}

// The client of a reinitialization gets its answer when this standby begins to leave `sync`. So
// report a later refusal as a failed copy. Otherwise `spiloctl reinit` would wait for a copy that
// never begins.
void note_refused_copy(Plan& plan, const std::string& why) {
  if (plan.mem.leaving_sync_since == TimePoint{} || plan.f.task) return;
  owned(plan.memory).last_copy = plan.next_task_id();
  owned(plan.memory).last_copy_problem = why;
  plan.emit(Warn{"not reinitializing: " + why});
}

bool schedule_restart(Plan& plan, const OperatorRequest& request) {
  if (!request.schedule || *request.schedule <= plan.f.wall) return false;
  if (plan.mem.scheduled_restart) {
    plan.reply(request.id,
               409,
               "Another restart is already scheduled",
               ReplyCode::refused,
               Reason::already_scheduled);
  } else {
    owned(plan.memory).scheduled_restart = request;
    owned(plan.memory).scheduled_restart->id = 0;
    owned(plan.memory).restart_planned_for = plan.node == nullptr ? "" : plan.node->start_time;
    plan.reply(request.id, 202, "Restart scheduled");
  }
  return true;
}

void reply_with_result(Plan& plan,
                       const OperatorRequest& request,
                       const std::optional<Error>& failure) {
  const bool restarts = request.kind == RequestKind::restart;
  if (!failure)
    return plan.reply(
        request.id, 200, restarts ? "restarted successfully" : "reinitialized successfully");

  const bool unfinished = failure->is(errc::timed_out) || failure->is(errc::cancelled);
  if (unfinished && restarts && plan.node && plan.node->process == NodeView::Process::starting)
    return plan.reply(request.id, 503, "postgres is still starting", ReplyCode::in_progress);

  plan.reply(request.id,
             503,
             fmt::format("{} failed: {}", verb(request.kind), failure->text()),
             ReplyCode::failed,
             failure->reason());
}

void cancel_restart(Plan& plan, const OperatorRequest& request) {
  const bool scheduled = plan.mem.scheduled_restart.has_value();
  owned(plan.memory).scheduled_restart.reset();
  plan.reply(request.id,
             scheduled ? 200 : 404,
             scheduled ? "scheduled restart deleted" : "no restarts are scheduled");
}

}  // namespace

bool restart_matches(const Situation& s, const OperatorRequest& request) {
  if (s.node == nullptr) return false;
  if (!request.role.empty() && request.role != s.server_role()) return false;
  if (!request.postgres_version.empty() &&
      server_version_number(request.postgres_version) <= s.node->server_version)
    return false;
  return !request.restart_pending || s.node->pending_restart;
}

bool copies_outside(const Situation& s, bool force) {
  if (s.standby == nullptr || !s.lock_held || s.node == nullptr) return false;
  const auto& term = s.cluster->term;
  if (!s.is_replica() || !term.follows_outside || !server::upstream_of(s).remote) return false;
  if (force) return true;
  // During a pause the histories are not compared, so `own_history` can be outdated.
  if (term.own_history || (s.paused && !site::streams_from_outside(s))) return false;
  // `own_history` is not set if the external server only lags, or has not told its position yet. A
  // copy of that server may then lack commits.
  return s.node->streaming || s.node->upstream_end >= s.node->end_of_wal_files();
}

bool forces_copy(const OperatorRequest& request) {
  return request.kind == RequestKind::reinitialize && request.force;
}

std::optional<Refusal> refusal(const Situation& s, const OperatorRequest& request) {
  if (s.f.stop_requested) return Refusal{503, "the agent is stopping", Reason::member_unavailable};
  // Check this before the running task: spiloctl offers to cancel it, and then sends `force`.
  if (auto kept = keeps_data(s, request)) return kept;
  // A running reload takes only a moment, so the request is served after it.
  if (s.f.task && !s.task_running(TaskKind::reload) && !forces_copy(request))
    return Refusal{503,
                   fmt::format("{} already in progress",
                               s.mem.serving ? std::string_view(verb(s.mem.serving->kind))
                                             : to_text(s.f.task->task.kind)),
                   Reason::busy,
                   ReplyCode::busy};
  if (s.may_lead_next())
    return Refusal{503,
                   fmt::format("switchover already in progress. To withdraw it: `spiloctl flush {} "
                               "switchover`",
                               s.id.scope.str()),
                   Reason::busy};
  if (request.kind == RequestKind::restart) return refusal_of_restart(s, request);
  if (s.lock_mine && copies_outside(s, request.force)) return {};
  if (s.lock_mine)
    return Refusal{503, "I am the leader, can not reinitialize", Reason::member_leads};
  if (s.cluster == nullptr || !s.cluster->leader)
    return Refusal{503, "Cluster has no leader, can not reinitialize", Reason::no_leader};
  if (server::leader_of(s).conn_url.empty())
    return Refusal{503, "The leader has no member key, can not reinitialize", Reason::no_leader};
  return {};
}

void serve_requests(Plan& plan) {
  // A task serves each accepted request (see decide()), and its result is the answer.
  if (plan.mem.serving && !plan.f.task && plan.f.last_task) {
    reply_with_result(plan, *plan.mem.serving, plan.f.last_task->failure);
    owned(plan.memory).serving.reset();
  }
  for (const auto& request : plan.f.requests) {
    if (plan.mem.serving && plan.mem.serving->id == request.id) continue;
    if (request.kind == RequestKind::reload) {
      duties::request_reload(plan.memory, true);
      plan.reply(request.id, 202, "reload scheduled");
    } else if (request.kind == RequestKind::cancel_restart) {
      cancel_restart(plan, request);
    } else if (request.kind == RequestKind::drop_slot) {
      duties::stop_retaining(plan, request.slot);
      plan.reply(request.id, 200, "the slot is no longer retained");
    } else if (request.kind == RequestKind::restart && schedule_restart(plan, request)) {
      continue;
    } else if (auto why = refusal(plan, request)) {
      if (request.kind == RequestKind::reinitialize) note_refused_copy(plan, why->text);
      plan.reply(request.id, why->status, std::move(why->text), why->code, why->cause);
    } else if (plan.mem.serving && plan.f.task && forces_copy(request)) {
      continue;  // it replaces the request that is served now
    } else if (plan.mem.serving) {
      plan.reply(request.id,
                 503,
                 fmt::format("{} already in progress", verb(plan.mem.serving->kind)),
                 ReplyCode::busy);
    }
  }
}

void note_reinitialization(Update& u, const FinishedTask& done) {
  const auto kind = done.task.kind;
  if (!done.task.force || (kind != TaskKind::rejoin && kind != TaskKind::clone)) return;
  const auto replaces = [&](const OperatorRequest& request) {
    return request.kind == OperatorRequest::Kind::reinitialize && request.force &&
           !(u.mem.serving && u.mem.serving->id == request.id);
  };
  if (done.failure && done.failure->is(errc::cancelled) &&
      std::ranges::any_of(u.f.requests, replaces))
    return;
  owned(u.memory).last_copy = done.id;
  owned(u.memory).last_copy_problem = done.failure ? done.failure->text() : "";
}

void refuse_unserved(Plan& plan) {
  if (!plan.mem.serving || plan.task_expected()) return;
  plan.reply(plan.mem.serving->id, 503, plan.summary);
  owned(plan.memory).serving.reset();
}

}  // namespace spilo::ha::rules
