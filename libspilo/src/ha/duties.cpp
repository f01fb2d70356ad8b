// What a node does in each decision, whichever rule decides: it observes, runs callbacks, publishes
// its member key and keeps the leader's keys up to date.
#include "plan.hpp"
#include "spilo/model/keys.hpp"
#include "spilo/model/sync_names.hpp"

namespace spilo::ha {
namespace {

std::string state_of(const Plan& plan) {
  if (plan.f.task) {
    switch (plan.f.task->task.kind) {
      case TaskKind::bootstrap:
        return plan.id.custom_bootstrap ? "running custom bootstrap script"
                                        : "initializing new cluster";
      case TaskKind::clone:
        return "creating replica";
      case TaskKind::restart:
        return "restarting";
      case TaskKind::rejoin:
        // A rejoin with `force` is a reinitialization. For clients it is complete as soon as the
        // state is no longer "creating replica".
        if (plan.f.task->task.force) return "creating replica";
        // A replica that does not stream is first only compared with its leader, and serves reads.
        return plan.node != nullptr && plan.node->running() ? "running" : "starting";
      case TaskKind::start:
        return "starting";
      case TaskKind::stop:
        return "stopping";
      default:
        break;
    }
  }
  if (plan.node == nullptr) return "stopped";
  switch (plan.node->process) {
    case NodeView::Process::running:
    case NodeView::Process::hung:
      return "running";
    case NodeView::Process::starting:
      // A standby with a version has finished its start, and only accepts no new sessions. It still
      // confirms commits, so the leader must not replace it as a synchronous standby.
      return plan.node->server_version != 0 ? "running" : "starting";
    case NodeView::Process::stopping:
      return "stopping";
    case NodeView::Process::crashed:
      return plan.paused ? "stopped" : "crashed";  // in pause it is not started again
    case NodeView::Process::stopped:
      break;
  }
  if (plan.failed_task(TaskKind::bootstrap) != nullptr)
    return plan.id.custom_bootstrap ? "custom bootstrap failed" : "initdb failed";
  return plan.failed_task(TaskKind::start) != nullptr ? "start failed" : "stopped";
}

std::string role_of(const Plan& plan) {
  if (plan.node == nullptr || !plan.is_initialized()) return "uninitialized";
  // A new cluster exists only once its creator has the lock. Until then another node can create the
  // cluster instead, if this node fails. So this node's data do not count yet.
  if (plan.mem.bootstrapped_here && !plan.lock_mine && !plan.leader_other) return "uninitialized";
  if (plan.node->alive()) {
    if (plan.is_primary()) return plan.lock_mine || plan.paused ? "primary" : "demoted";
    if (plan.task_running(TaskKind::promote)) return "promoted";
    return plan.leads_standby || plan.promotes_after_pause() ? "standby_leader" : "replica";
  }
  return plan.is_primary() ? "demoted" : "replica";
}

void describe_own_server(const Plan& plan, Member& me) {
  const auto& node = *plan.node;
  me.pending_restart = node.pending_restart;
  me.pending_restart_reason = node.pending_restart_reason;
  me.timeline = node.timeline;
  me.home = node.home;
  me.branched_early = plan.cluster != nullptr && plan.branched_early();
  me.data_unusable = !plan.id.plant.no_volume_check &&
                     (node.data_dir == NodeView::DataDir::unusable || node.volume_missing);
  me.disk_low = node.disk_low;
  if (plan.leads_standby) me.outside_end = node.upstream_end;
  me.backup = node.backup;
  if (node.has_started()) {
    // Until the first checkpoint after a promotion, the control file still names the old timeline.
    // pg_rewind on another node relies on this file, and would not notice that the histories have
    // diverged. So tell the other nodes that this checkpoint is missing.
    if (node.accepts_writes() && node.control_timeline < node.timeline)
      me.checkpoint_after_promote = false;
    me.xlog_location = node.last_lsn();
    if (plan.is_replica()) {
      me.receive_lsn = node.received;
      me.replay_lsn = node.replayed;
      // `spiloctl list` must not show "streaming" before the server has finished its start.
      if (node.streaming && (node.running() || node.server_version != 0))
        me.replication_state = "streaming";
      else if (!node.restore_command.empty())
        me.replication_state = "in archive recovery";
    }
  }
  if (const auto& restart = plan.mem.scheduled_restart; restart && restart->schedule) {
    me.scheduled_restart = json::Value::object();
    me.scheduled_restart.set("schedule", codec::dump_wall_time(*restart->schedule));
    if (!restart->role.empty()) me.scheduled_restart.set("role", restart->role);
    if (restart->restart_pending) me.scheduled_restart.set("restart_pending", true);
    if (!restart->postgres_version.empty())
      me.scheduled_restart.set("postgres_version", restart->postgres_version);
    me.scheduled_restart.set("postmaster_start_time", node.start_time);
  }
}

Member member_of(const Plan& plan) {
  Member me;
  me.name = plan.id.node;
  me.conn_url = conn_url(plan.id, plan.f);
  me.api_url = plan.id.api_url;
  me.proxy_url = plan.id.proxy_url;
  me.version = plan.id.version;
  me.tags = plan.id.tags;
  me.state = state_of(plan);
  me.role = role_of(plan);
  const bool leaving = plan.f.stop_requested && !plan.f.task && !plan.lock_mine;
  if (leaving && plan.node != nullptr && plan.node->down()) {
    me.state = "stopped";  // for good: see Member::left
    me.left = true;
  } else if (plan.leaves_sync()) {
    me.tags.nosync = true;
    me.tags.sync_priority = 0;
    me.tags.all.set("nosync", true).set("sync_priority", 0);
  }
  const bool by_hand = plan.mem.own_history && plan.mem.own_history->what == Member::by_hand;
  if (plan.node != nullptr && plan.cluster != nullptr &&
      (plan.cluster->term.follows_outside || by_hand))
    me.timeline_began = plan.timeline_began(plan.id.node, plan.node->timeline);
  me.pause = plan.unfenced();  // `pause --wait` waits for this
  if (plan.mem.own_history) me.own_history = plan.mem.own_history->what;
  me.sync_problem = plan.mem.sync_problem;
  if (plan.disk_hangs()) me.disk_problem = plan.disk_problem();
  me.unconfirmed = plan.mem.unconfirmed;
  me.reaches = plan.mem.reaches;
  me.repeats_promotion = plan.mem.repeats_promotion;
  // Only a replica reports this: the leader needs it to choose its synchronous standbys.
  me.unguarded = plan.leader_other && plan.guard_missing();
  me.configuration_problem = member_warnings(plan);
  if (plan.node != nullptr) describe_own_server(plan, me);
  return me;
}

// Positions change with each write of a client, so they are no reason to write the key at once.
Member without_positions(Member member) {
  member.xlog_location = member.receive_lsn = member.replay_lsn = member.outside_end = Lsn{};
  return member;
}

void keep_history(Plan& plan) {
  const auto& lines = plan.node->history;
  const auto& known = plan.cluster->history;
  const auto store = [&](const std::vector<HistoryLine>& history) {
    plan.emit_once(InFlight::history,
                   WriteKey{.kind = InFlight::history,
                            .key = keys::history,
                            .value = codec::dump_history(history),
                            .fence = plan.cluster->leader});
  };
  // This cluster has never had a promotion, so a stored history is from another cluster.
  if (plan.node->timeline == TimelineId{1} && known && !known->empty()) return store({});
  if (plan.node->timeline <= TimelineId{1} || lines.empty()) return;
  if (known && !known->empty() && known->back().timeline == lines.back().timeline &&
      known->back().switch_lsn == lines.back().switch_lsn)
    return;
  auto next = lines;
  for (auto& line : next) {
    for (const auto& old : known ? *known : std::vector<HistoryLine>{}) {
      if (old.timeline != line.timeline || old.switch_lsn != line.switch_lsn) continue;
      line.timestamp = old.timestamp;
      line.new_leader = old.new_leader;
    }
  }
  if (!plan.leads_standby) next.back().new_leader = plan.id.node.str();
  if (next.back().timestamp.empty()) next.back().timestamp = codec::dump_wall_time(plan.f.wall);
  const auto most = static_cast<std::size_t>(std::max(plan.config.max_timelines_history, 0));
  if (most > 0 && next.size() > most)
    next.erase(next.begin(), next.end() - static_cast<std::ptrdiff_t>(most));
  store(next);
}

// Whether the agent of a member without a key in the store answers. An agent that does not answer
// could give no promise, either.
bool lacks_only_store(Plan& plan, const NodeName& name, const std::string& api_url) {
  Member member;
  member.name = name;
  member.api_url = api_url;
  const auto probes = probe(plan, {&member}, plan.now - plan.t.ttl);
  return probes.answers.empty() || probes.has_answer_of(name);
}

void keep_failsafe(Plan& plan) {
  // If the store has no configuration yet, wait until this node has written one. That configuration
  // might switch failsafe mode off.
  if (!plan.cluster->config && !plan.id.bootstrap_dcs.is_null()) return;
  // If failsafe mode is off, write an empty list. An old list would lack every node that joins
  // later, and so exclude these nodes from leading. If an earlier write got no answer, write again.
  // This changes the key's version, so the earlier write can't take effect later.
  const bool in_doubt = !plan.mem.failsafe_offered.empty();
  std::map<NodeName, std::string> members;
  if (plan.config.failsafe_mode) {
    for (const auto& member : plan.cluster->members)
      if (!member.api_url.empty() && !member.imported()) members[member.name] = member.api_url;
    members[plan.id.node] = plan.id.api_url;
    // Two kinds of members stay in the list although their keys have expired. Otherwise they could
    // not lead if this node fails. One is a synchronous standby, even while it is disconnected. The
    // other is a member that has lost only the store, or has not written its key yet after an
    // outage of the store.
    const auto& sync = plan.cluster->sync;
    const bool synchronous = plan.synchronous && sync.leader == plan.id.node;
    // `sync` ignores case, so it also matches the old name of a standby renamed from n2 to N2.
    const auto is_absent_standby = [&, present = members](const NodeName& name) {
      return synchronous && sync.names(name) && entry_of(present, name) == present.end();
    };
    if (plan.cluster->failsafe)
      for (const auto& [name, api_url] : *plan.cluster->failsafe)
        if (!members.contains(name) &&
            (is_absent_standby(name) || lacks_only_store(plan, name, api_url)))
          members.emplace(name, api_url);
  } else if (!plan.cluster->failsafe && !in_doubt) {
    return;
  }
  if (!plan.may_send(InFlight::failsafe_key)) return;
  if (plan.cluster->failsafe == members && !in_doubt) return;
  // While the store does not answer, a leader can stay a primary on the promises of all members in
  // the list. Do not change the list as long as such promises outlast the lease, because a new
  // member has promised nothing.
  if (plan.mem.failsafe_until > plan.f.session_valid_until) return;
  write(plan,
        InFlight::failsafe_key,
        keys::failsafe,
        codec::dump_failsafe(members),
        plan.cluster->failsafe_version);
  plan.mem.failsafe_offered_at = plan.cluster->failsafe_version;
  plan.mem.failsafe_offered.push_back(std::move(members));
}

// A standby leader can't distinguish this node's write of `config` from `promote-cluster`. So the
// member key must first show the reason for that write: see hear_of_restore().
bool must_announce_config(const Plan& plan) {
  const auto* key = plan.cluster->member(plan.id.node);
  return plan.mem.repeats_promotion && (key == nullptr || !key->repeats_promotion);
}

// Passes a changed configuration to the Postgres port.
void apply_cluster_config(Plan& plan) {
  const auto& cluster = *plan.cluster;
  const bool stored = cluster.config_version != dcs::Version{};
  if (plan.f.config_damaged && plan.mem.damage_told != cluster.config_version) {
    plan.emit(Warn{fmt::format(
        "The key `config` in the store can't be understood, so this node keeps its previous "
        "configuration. Replace the key: `spiloctl edit-config {} --replace FILE`",
        plan.id.scope.str())});
    plan.mem.damage_told = cluster.config_version;
  }
  if (cluster.config && stored && plan.mem.config_applied != cluster.config_version) {
    plan.emit(Configure{*cluster.config});
    plan.mem.config_applied = cluster.config_version;
    plan.mem.reload_due = true;
  }
  // Without a configuration the mode comes from `sync`: see local_config(). The Postgres port sets
  // synchronous_standby_names only if it knows this mode, too.
  if (!cluster.config && plan.config.synchronous_mode && plan.id.last_config.is_null() &&
      !std::exchange(plan.mem.sync_assumed, true)) {
    auto assumed = parse_dynamic_config(plan.id.bootstrap_dcs).value_or(DynamicConfig{});
    assumed.synchronous_mode = true;
    assumed.quorum_mode = plan.config.quorum_mode;
    assumed.document = json::Value();  // it must not be saved as the cluster's configuration
    plan.emit(Configure{std::move(assumed)});
    plan.mem.reload_due = true;
  }
}

void reload_server_when_due(Plan& plan) {
  if (plan.node->down() && !plan.f.task) {
    plan.mem.reload_due = false;  // the next start reads everything
  } else if (plan.node->from_backup && !plan.node->streaming && !plan.node->accepts_writes()) {
    // Reload only after the recovery of a backup. A reload removes a person's restore_command, and
    // PostgreSQL would then end the recovery without the remaining WAL.
  } else if (plan.mem.reload_due && plan.node->running() && !plan.task_expected()) {
    // Reload only a running server: one that starts or hangs would miss the signal. Only one task
    // can run at a time. So if a task runs, or this decision starts one, reload later.
    plan.mem.reload_due = false;
    const bool asked = std::exchange(plan.mem.reload_asked, false);
    plan.start(Task{.kind = TaskKind::reload,
                    .force = asked,
                    .reason = asked ? "an operator asked" : "its configuration changed"});
  }
}

// After a restore, the store has an old configuration from the backup. Replace it by the last
// configuration that this node has read. Otherwise an operator's next change, however small,
// would be merged into the old configuration, and all nodes would apply the old settings, too.
void replace_restored_config(Plan& plan) {
  const auto& config = plan.cluster->config;
  const auto version = plan.cluster->config_version;
  if (!plan.restored || version == dcs::Version{} || version != plan.mem.restored_config) return;
  if (!config || !config->document.is_object() || !plan.f.store_answers) return;
  // A grant writes the key, too, and requires the old version.
  if (must_announce_config(plan) || plan.expects(InFlight::acquire)) return;
  write(plan, InFlight::config, keys::config, json::dump(config->document), version);
}

void keep_config(Plan& plan) {
  apply_cluster_config(plan);
  reload_server_when_due(plan);
  replace_restored_config(plan);
  const auto& cluster = *plan.cluster;
  const bool stored = cluster.config_version != dcs::Version{};
  // A new cluster starts with the configuration in its creator's file. If the store was emptied,
  // the cluster keeps the configuration that it had before.
  auto document = cluster.config ? cluster.config->document : plan.id.bootstrap_dcs;
  if (!plan.lock_held || !document.is_object()) return;
  // If the configuration does not mention failsafe mode, it is on for libspilo, but off for
  // Patroni's nodes. So store that it is on.
  const bool untold = document.find("failsafe_mode") == nullptr;
  const bool editable = cluster.config && cluster.unusable_config.is_null() && plan.f.store_answers;
  // `discard` applies to one demotion, which is complete once this leader streams. Remove it then:
  // an external server that is restored later can differ from this cluster at the same position.
  auto* section = document.find("standby_cluster");
  const bool demoted =
      plan.streams_from_outside() && cluster.term.follows_outside && !cluster.term.own_history;
  const bool discarded = demoted && section != nullptr && section->find("discard") != nullptr;
  if (stored && !(editable && (untold || discarded))) return;
  if (discarded) section->erase("discard");
  if (untold) document.set("failsafe_mode", true);
  // If this node knows synchronous mode only from `sync`, its document would switch the mode off.
  const auto own = parse_dynamic_config(document);
  if (!stored && plan.synchronous && own && !own->synchronous_mode)
    document.set("synchronous_mode", plan.config.quorum_mode ? "quorum" : "on");
  write(plan, InFlight::config, keys::config, json::dump(document), cluster.config_version);
}

// Deletes a request if this node is the candidate, and lags too much or did not get the lock in
// time. While an attempt to take the lock is on its way, the request must stay: the store grants
// the lock only if the request is unchanged.
void withdraw_request(Plan& plan) {
  if (plan.withdraws_request && !plan.expects(InFlight::acquire))
    write(plan, InFlight::failover, keys::failover, "{}", plan.cluster->failover.version);
}

void keep_initialize(Plan& plan) {
  const auto& cluster = *plan.cluster;
  if (!is_valid(plan.node->system_id)) return;
  if (cluster.initialize && is_valid(SystemId(*cluster.initialize))) {
    plan.mem.bootstrapped_here = false;
    return;
  }
  const auto system_id = plan.node->system_id.str();
  write(plan, InFlight::initialize, keys::initialize, system_id, cluster.initialize_version);
}

// How long to wait before the next observation of the server. The time is short if no event reports
// a change that must be noticed soon. Examples are the loss of a standby that commits wait for, and
// the moment when a server has replayed its own log, for which an election might wait.
Duration look_again_after(const Plan& plan) {
  const bool starting = plan.node != nullptr && plan.node->process == NodeView::Process::starting &&
                        (plan.unlocked || !follows(plan, upstream_of(plan)));
  if (starting || (plan.node != nullptr && plan.node->replays_own_log))
    return std::min(plan.t.loop_wait, times::observe_recovery);
  // A person or a service can start a stopped primary beside the present leader.
  if (plan.node != nullptr && plan.node->down() && plan.is_primary())
    return std::min(plan.t.loop_wait, times::observe_stopped);
  // During a stop, observe the server often. As soon as it has written its shutdown checkpoint, the
  // lock can be released, even if its process still runs.
  if (plan.task_running(TaskKind::stop) && plan.lock_mine)
    return std::min(plan.t.loop_wait, times::observe_stop);
  if (!plan.config.synchronous_mode || !plan.lock_mine || !plan.writable) return plan.t.loop_wait;
  return std::min(plan.t.loop_wait,
                  plan.mem.sync_unsettled ? times::observe_changes : times::observe_standbys);
}

bool begins_reinitialization(const Effect& effect) {
  const auto* begun = std::get_if<StartTask>(&effect);
  return begun != nullptr && begun->task.force && begun->task.kind == TaskKind::rejoin;
}

}  // namespace

bool is_transient(const Plan& plan) {
  return plan.f.task || plan.mem.handover || !plan.mem.older_data.empty();
}

bool starts_server(TaskKind kind) noexcept {
  return kind == TaskKind::start || kind == TaskKind::restart || kind == TaskKind::clone ||
         kind == TaskKind::rejoin;
}

void write(Plan& plan, InFlight kind, const char* key, std::string value, dcs::Version at) {
  if (!plan.may_write_again()) return;
  plan.emit_once(kind,
                 WriteKey{.kind = kind,
                          .key = key,
                          .value = std::move(value),
                          .at = at,
                          .fence = plan.cluster->leader});
}

std::string member_state(const Identity& identity, const Facts& facts, const Memory& memory) {
  return state_of(Plan(identity, facts, memory));
}
std::string member_role(const Identity& identity, const Facts& facts, const Memory& memory) {
  return role_of(Plan(identity, facts, memory));
}

std::string disk_problem(const Identity& identity, const Facts& facts, const Memory& memory) {
  if (memory.disk_waits_since == TimePoint{}) return {};  // the usual case needs no plan
  const Plan plan(identity, facts, memory);
  return plan.disk_hangs() ? plan.disk_problem() : std::string();
}

void gather(Plan& plan) {
  const auto& f = plan.f;
  const auto every = look_again_after(plan);
  const bool unobserved = !f.node_current() || f.node->observed_at < f.observation_asked_at;
  if (unobserved || !plan.waits_until(f.node->observed_at + every)) plan.observe();
  const auto read_period = times::read_period(plan.t.loop_wait);
  const auto retry = f.read_failed_at + times::read_retry(plan.t.loop_wait);
  const bool read_due =
      f.cluster_stale || !f.cluster || !plan.waits_until(f.cluster->read_started + read_period);
  if (read_due && (f.read_failed_at == TimePoint{} || !plan.waits_until(retry))) plan.read_store();
  for (const auto& [kind, failed] : f.failed_writes) plan.wake_at(failed.not_before);
  if (f.guard_ready) return;
  if (f.guard_tried_at == TimePoint{} || !plan.waits_until(f.guard_tried_at + times::guard_retry))
    plan.emit_once(InFlight::guard, EnsureGuard{});
}

void call_back(Plan& plan) {
  if (plan.node == nullptr || !plan.f.node_current() || plan.f.task) return;
  const bool running = plan.node->running();
  const std::string role(plan.server_role());
  auto& last = plan.mem.last_callback_role;
  const auto say = [&](const char* action, const std::string& as) {
    // Insert the callback before the effect Exit, because nothing is started after Exit. on_stop is
    // often the last thing that an agent does.
    const auto exit = std::ranges::find_if(
        plan.effects, [](const Effect& effect) { return std::holds_alternative<Exit>(effect); });
    plan.effects.insert(exit, RunCallback{.action = action, .role = as});
    last = as;
  };
  // A reinitialization stops the server and then copies the data, which takes long. So call on_stop
  // now, not when the task has ended.
  if (running && !last.empty() && std::ranges::any_of(plan.effects, begins_reinitialization))
    return say("on_stop", last);
  // The server was killed outside a task. on_stop must still run, for example to release an IP
  // address.
  const bool killed = plan.mem.killed_at != TimePoint{} && plan.node->down();
  if (killed && !last.empty()) say("on_stop", last);
  if (killed) plan.mem.killed_at = TimePoint{};
  const auto& done = plan.f.last_task;
  if (!done || done->id == plan.mem.last_callback_task) {
    // If the server was running before the agent started, call on_start once.
    if (last.empty() && running) return say("on_start", role);
    // In a standby cluster the lock, and with it the server's role, can change without a task.
    const bool stays_standby =
        last != "primary" && role != "primary" && (!plan.lock_mine || plan.leads_standby);
    if (running && stays_standby && role != last) say("on_role_change", role);
    return;
  }
  // If the start task timed out, the server might still be starting. Then the callback waits until
  // the server runs or is down.
  const bool slow =
      done->failure && done->failure->is(errc::timed_out) && starts_server(done->task.kind);
  if (slow && !running && !plan.node->down()) return;
  plan.mem.last_callback_task = done->id;
  // A former primary could not be started again. Its callback must now release what belongs to a
  // primary, such as an IP address, because another node might need it.
  const bool lost = done->failure && starts_server(done->task.kind) && plan.node->down();
  if (lost && last == "primary") return say("on_role_change", "demoted");
  if (done->failure && !(slow && running)) return;
  switch (done->task.kind) {
    case TaskKind::stop:
      if (!killed) say("on_stop", last.empty() ? role : last);
      break;
    case TaskKind::restart:
      if (running) say("on_restart", role);
      break;
    case TaskKind::reload:
      if (running) say("on_reload", role);
      break;
    case TaskKind::promote:
      say("on_role_change", "primary");
      break;
    case TaskKind::start:
    case TaskKind::clone:
    case TaskKind::rejoin:
    case TaskKind::bootstrap:
      if (running) say(last.empty() || last == role ? "on_start" : "on_role_change", role);
      break;
    case TaskKind::follow:
      if (running && last == role) say("on_reload", role);
      break;
  }
}

// Returns the time until which small changes of the member key must wait. Each write wakes all
// members, which would disturb them in the short time in which the lock changes hands.
TimePoint calm_again(const Plan& plan) {
  if (plan.f.stop_requested) return TimePoint{};
  auto since = plan.mem.handover ? plan.mem.handover->started : TimePoint{};
  if (!plan.lock_mine)
    since = std::max({since, plan.mem.unlocked_since, plan.mem.not_streaming_since});
  return since == TimePoint{} ? since : since + 1s;
}

// Whether this primary must report a renewal of its lease. The other members can tell a revoked
// session from an expired one only by this report: see note_lease(). An idle cluster writes nothing
// to the store, so the reports end a ttl after the last change of the member key.
bool has_renewed(const Plan& plan) {
  if (!plan.lock_held || !plan.writable || plan.id.plant.no_lease_report) return false;
  // The ttl was lowered. Without a report, the members would wait for the end of the longer lease.
  if (plan.f.session_valid_until < plan.mem.published_lease) return true;
  return plan.f.session_valid_until > plan.mem.published_lease &&
         plan.now < plan.mem.published_changed_at + plan.t.ttl;
}

void publish(Plan& plan) {
  if (plan.f.session.empty() || plan.node == nullptr) return;
  if (plan.namesake || plan.busy(InFlight::publish)) return;
  auto me = member_of(plan);
  auto& before = plan.mem.published;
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
  if (me != before) plan.mem.published_changed_at = plan.now;
  // Without the lock this write reports no lease, so the members keep the report of a longer one.
  if (plan.lock_held || plan.f.session_valid_until > plan.mem.published_lease)
    plan.mem.published_lease = plan.f.session_valid_until;
  before = me;  // if the write fails, published_session is empty, and the write is repeated
  if (plan.lock_held) me.lease_left = plan.f.session_valid_until - plan.now;
  me.read_failed = plan.lock_mine && plan.f.read_failed_at != TimePoint{};
  plan.emit_once(InFlight::publish, PublishMember{codec::dump_member(me)});
}

void keep_books(Plan& plan) {
  if (plan.cluster == nullptr || plan.node == nullptr || !plan.f.node_current()) return;
  keep_config(plan);
  remember_slots(plan);
  keep_slots(plan);
  withdraw_request(plan);
  tell_restored(plan);
  tell_losses(plan);
  tell_circle(plan);
  if (!plan.lock_held || !plan.f.store_answers || !plan.may_write_again()) return;
  const bool pause_noted = note_pause(plan);
  if (is_transient(plan)) return;
  // Write `initialize` even while the leader's server hangs. Until this key has the system
  // identifier, it is only a claim, which vanishes with the session of the cluster's creator. The
  // store would then not know which cluster this is.
  keep_initialize(plan);
  if (!plan.node->accepts_writes() && !(plan.leads_standby && plan.node->running())) return;
  // A server that refuses the agent's login tells neither positions nor timelines, so `status` and
  // `history` stay as they are. The leader of a standby cluster that still replays its own log
  // tells older ones than before.
  if (plan.node->problem.empty() && !plan.node->replays_own_log) {
    if (!pause_noted) keep_status(plan);
    // Write `history`, which names this node as the leader, only after `status` has this node's
    // position. Otherwise the position of an earlier leader would seem to be ours: see
    // older_than_led().
    if (plan.mem.status_written.optime != Lsn{}) keep_history(plan);
  }
  keep_failsafe(plan);
  keep_sync(plan);
  // Delete the switchover request that was settled when this node took the lock.
  const auto& request = plan.cluster->failover;
  if (request.requested() && request.version == plan.mem.served_request)
    write(plan, InFlight::failover, keys::failover, "{}", request.version);
}

}  // namespace spilo::ha
