// Writes this node's member key.
#include "duties/duties.hpp"
#include "ha/own_member.hpp"
#include "model/fitness.hpp"

namespace spilo::ha {
namespace duties {
namespace {

std::string state_of(const Situation& s) {
  if (s.f.task) {
    switch (s.f.task->task.kind) {
      case TaskKind::bootstrap:
        return s.id.custom_bootstrap ? "running custom bootstrap script"
                                     : "initializing new cluster";
      case TaskKind::clone:
        return "creating replica";
      case TaskKind::restart:
        return "restarting";
      case TaskKind::rejoin:
        // A rejoin with `force` is a reinitialization. For clients it is complete as soon as the
        // state is no longer "creating replica".
        if (s.f.task->task.force) return "creating replica";
        // A replica that does not stream is first only compared with its leader, and serves reads.
        return s.node != nullptr && s.node->running() ? "running" : "starting";
      case TaskKind::start:
        return "starting";
      case TaskKind::stop:
        return "stopping";
      default:
        break;
    }
  }
  if (s.node == nullptr) return "stopped";
  switch (s.node->process) {
    case NodeView::Process::running:
    case NodeView::Process::hung:
      return "running";
    case NodeView::Process::starting:
      // A standby with a version has finished its start, and only accepts no new sessions. It still
      // confirms commits, so the leader must not replace it as a synchronous standby.
      return s.node->server_version != 0 ? "running" : "starting";
    case NodeView::Process::stopping:
      return "stopping";
    case NodeView::Process::crashed:
      return s.paused ? "stopped" : "crashed";  // in pause it is not started again
    case NodeView::Process::stopped:
      break;
  }
  if (s.failed_task(TaskKind::bootstrap) != nullptr)
    return s.id.custom_bootstrap ? "custom bootstrap failed" : "initdb failed";
  return s.failed_task(TaskKind::start) != nullptr ? "start failed" : "stopped";
}

std::string role_of(const Situation& s) {
  if (s.node == nullptr || !s.is_initialized()) return "uninitialized";
  // A new cluster exists only once its creator has the lock. Until then another node can create the
  // cluster instead, if this node fails. So this node's data do not count yet.
  if (s.mem.bootstrapped_here && !s.lock_mine && !s.leader_other) return "uninitialized";
  if (s.node->alive()) {
    if (s.is_primary()) return s.lock_mine || s.paused ? "primary" : "demoted";
    if (s.task_running(TaskKind::promote)) return "promoted";
    return s.leads_standby || s.promotes_after_pause() ? "standby_leader" : "replica";
  }
  return s.is_primary() ? "demoted" : "replica";
}

// A server that does not answer lists no slots. Its member then keeps its rank.
std::vector<std::string> own_lacks(const Situation& s) {
  if (s.lock_mine || !s.is_replica()) return {};
  if (s.cluster == nullptr || !s.server_answers()) return s.mem.published.unfit;
  return lacks_of_replica(*s.node, *s.cluster, s.id.tags);
}

void describe_own_server(const Situation& s, Member& me) {
  const auto& node = *s.node;
  me.pending_restart = node.pending_restart;
  me.pending_restart_reason = node.pending_restart_reason;
  me.timeline = node.timeline;
  me.home = node.home;
  me.branched_early = s.cluster != nullptr && data::branched_early(s);
  me.data_unusable = !s.id.plant.no_volume_check &&
                     (node.data_dir == NodeView::DataDir::unusable || node.volume_missing);
  me.disk_low = node.disk_low;
  me.can_fence = node.can_fence;
  me.unfit = own_lacks(s);
  if (s.leads_standby) me.outside_end = node.upstream_end;
  me.backup = node.backup;
  const int installed = s.id.installed_version;
  if (installed > node.server_version && installed / 10000 == node.server_version / 10000)
    me.pending_version = fmt::format("{}.{}", installed / 10000, installed % 10000);
  if (node.has_started()) {
    // Until the first checkpoint after a promotion, the control file still names the old timeline.
    // pg_rewind on another node relies on this file, and would not notice that the histories have
    // diverged. So tell the other nodes that this checkpoint is missing.
    if (node.accepts_writes() && node.control_timeline < node.timeline)
      me.checkpoint_after_promote = false;
    me.xlog_location = node.last_lsn();
    if (s.is_replica()) {
      me.receive_lsn = node.received;
      me.replay_lsn = node.replayed;
      me.replay_delay = node.replay_delay;
      // `spiloctl list` must not show "streaming" before the server has finished its start.
      if (node.streaming && (node.running() || node.server_version != 0))
        me.replication_state = "streaming";
      else if (!node.restore_command.empty())
        me.replication_state = "in archive recovery";
    }
  }
  if (const auto& restart = s.mem.scheduled_restart; restart && restart->schedule) {
    me.scheduled_restart = json::Value::object();
    me.scheduled_restart.set("schedule", codec::dump_wall_time(*restart->schedule));
    if (!restart->role.empty()) me.scheduled_restart.set("role", restart->role);
    if (restart->restart_pending) me.scheduled_restart.set("restart_pending", true);
    if (!restart->postgres_version.empty())
      me.scheduled_restart.set("postgres_version", restart->postgres_version);
    me.scheduled_restart.set("postmaster_start_time", node.start_time);
  }
}

Member member_of(const Situation& s) {
  auto me = member_with(s.id);
  me.conn_url = conn_url(s.id, s.f);
  me.state = state_of(s);
  me.role = role_of(s);
  const bool leaving = s.f.stop_requested && !s.f.task && !s.lock_mine;
  if (leaving && s.node != nullptr && s.node->down()) {
    me.state = "stopped";  // for good: see Member::left
    me.left = true;
  } else if (sync::leaves_sync(s)) {
    me.tags.nosync = true;
    me.tags.sync_priority = 0;
    me.tags.all.set("nosync", true).set("sync_priority", 0);
  }
  // In an election, the previous release compares its log with the start of a timeline by hand.
  const bool by_hand = s.mem.own_history && s.mem.own_history->what == Member::by_hand;
  if (s.node != nullptr && s.cluster != nullptr && (s.cluster->term.follows_outside || by_hand))
    me.timeline_began = data::timeline_began(s, s.id.node, s.node->timeline);
  me.pause = s.unfenced();  // `pause --wait` waits for this
  if (s.mem.own_history) me.own_history = s.mem.own_history->what;
  me.sync_problem = s.mem.sync_problem;
  if (s.disk_hangs()) me.disk_problem = s.disk_problem();
  me.unconfirmed = s.mem.unconfirmed;
  me.reaches = s.mem.reaches;
  // Only a replica reports this: the leader needs it to choose its synchronous standbys.
  me.unguarded = s.leader_other && lease::guard_missing(s);
  me.configuration_problem = member_warnings(s);
  if (s.node != nullptr) describe_own_server(s, me);
  return me;
}

// Returns the time until which small changes of the member key must wait. Each write wakes all
// members, which would disturb them in the short time in which the lock changes hands.
TimePoint calm_again(const Situation& s) {
  if (s.f.stop_requested) return TimePoint{};
  auto since = s.mem.handover ? s.mem.handover->started : TimePoint{};
  if (!s.lock_mine) since = std::max({since, s.mem.unlocked_since, s.mem.not_streaming_since});
  return since == TimePoint{} ? since : since + 1s;
}

// Whether this primary must report a renewal of its lease. The other members can tell a revoked
// session from an expired one only by this report: see note_lease(). An idle cluster writes nothing
// to the store, so the reports end a ttl after the last change of the member key.
bool has_renewed(const Situation& s) {
  if (!s.lock_held || !s.writable || s.id.plant.no_lease_report) return false;
  // The ttl was lowered. Without a report, the members would wait for the end of the longer lease.
  if (s.f.session_valid_until < s.mem.published_lease) return true;
  return s.f.session_valid_until > s.mem.published_lease &&
         s.now < s.mem.published_changed_at + s.t.ttl;
}

}  // namespace

void publish(Plan& plan) {
  if (plan.f.session.empty() || plan.node == nullptr) return;
  if (plan.namesake || plan.busy(InFlight::publish)) return;
  auto me = member_of(plan);
  auto& before = owned(plan.memory).published;
  const auto* key = plan.cluster != nullptr ? plan.cluster->member(plan.id.node) : nullptr;
  const bool read_since = plan.cluster != nullptr && plan.mem.published_at != TimePoint{} &&
                          plan.cluster->read_started > plan.mem.published_at;
  const bool vanished = read_since && (key == nullptr || key->imported()) && !before.left;
  const bool rebound = vanished || plan.mem.published_session != plan.f.session;
  const bool urgent = rebound || plan.must_publish || has_renewed(plan);
  if (!urgent && me == before) return;
  // A new position waits for the next heartbeat. A new state is written immediately.
  const bool significant = urgent || without_positions(before) != without_positions(me);
  // If the store has refused this write, wait before repeating it: the store would refuse it again
  // until some time has passed or there is another session.
  const bool failed_lately =
      rebound && (!plan.f.store_answers || plan.mem.publish_failed_session == plan.f.session);
  // Publish immediately that a standby runs again, because commits might be waiting for it.
  const bool returns = me.state == "running" && before.state != "running";
  if (!urgent && !returns && plan.waits_until(calm_again(plan))) return;
  const auto due = plan.mem.published_at + (failed_lately ? Duration(500ms) : plan.t.loop_wait);
  const bool may_wait = plan.mem.published_at != TimePoint{} && (!significant || failed_lately);
  if (may_wait && plan.waits_until(due)) return;
  if (me != before) owned(plan.memory).published_changed_at = plan.now;
  // Without the lock this write reports no lease, so the members keep the report of a longer one.
  if (plan.lock_held || plan.f.session_valid_until > plan.mem.published_lease)
    owned(plan.memory).published_lease = plan.f.session_valid_until;
  before = me;  // if the write fails, published_session is empty, and the write is repeated
  if (plan.lock_held) me.lease_left = plan.f.session_valid_until - plan.now;
  me.read_failed = plan.lock_mine && plan.f.read_failed_at != TimePoint{};
  plan.emit_once(InFlight::publish, PublishMember{codec::dump_member(me)});
}

void note_published(Update& u, SessionId session, bool failed) {
  owned(u.memory).published_session = std::move(session);
  owned(u.memory).published_at = u.now;
  if (failed) owned(u.memory).publish_failed_session = u.f.session;
}

void forget_published(Update& u) {
  owned(u.memory).published_session = SessionId{};
}

}  // namespace duties

std::string member_state(const Identity& identity, const Facts& facts, const Memory& memory) {
  return duties::state_of(survey(identity, facts, memory, store::local_config(identity, facts)));
}

std::string member_role(const Identity& identity, const Facts& facts, const Memory& memory) {
  return duties::role_of(survey(identity, facts, memory, store::local_config(identity, facts)));
}

std::string disk_problem(const Identity& identity, const Facts& facts, const Memory& memory) {
  if (memory.disk_waits_since == TimePoint{}) return {};  // the usual case needs no plan
  const Plan plan(identity, facts, memory);
  return plan.disk_hangs() ? plan.disk_problem() : std::string();
}

}  // namespace spilo::ha
