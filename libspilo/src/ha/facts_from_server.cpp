// Events that tell about this node's PostgreSQL, its tasks and the guard.
#include <algorithm>
#include <map>
#include <utility>

#include "add_event.hpp"

namespace spilo::ha {
namespace {

void note_crash(ServerMemory& memory, TimePoint now) {
  if (now - memory.crash_window > std::chrono::minutes(10)) {
    memory.crash_window = now;
    memory.crash_count = 0;
  }
  ++memory.crash_count;
  memory.crashed_at = now;
}

// A late result of a question for a server's role may be outdated, because this agent may have been
// frozen. So it counts only if the result before it was late, too: each question is late while the
// name service is silent.
bool is_late(TimePoint asked_at, TimePoint now) {
  return now >= asked_at + std::chrono::milliseconds(1500);
}

void note_state(ServerMemory& memory, const NodeView& view, bool has_task, TimePoint now) {
  // An observation that began before the crash says nothing about the time after it.
  if (view.running() && view.observed_at >= memory.crashed_at) memory.crashed_at = TimePoint{};
  if (view.has_started()) memory.hung_since = TimePoint{};
  const bool unready = !view.has_started() && (view.process == NodeView::Process::hung ||
                                               view.process == NodeView::Process::starting);
  if (unready && memory.hung_since == TimePoint{}) memory.hung_since = now;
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

// Notes what an observation says about synchronous replication. `settled`: the observation began
// after the latest change of synchronous_standby_names. `restarted`: it shows another postmaster than
// the previous one.
void note_sync(SyncMemory& memory, const NodeView& view, bool settled, bool restarted) {
  if (view.role == NodeView::Role::primary) memory.sync_before.reset();
  // A server that refuses the agent's login does not tell which standbys commits wait for, or where
  // its log ends. Then keep the values that were noted before.
  const bool tells = view.accepts_writes() && view.problem.empty();
  if (tells && !view.sync_names.same(memory.sync_in_force)) {
    // A person may have changed the standbys, even to those that the agent would choose. The new
    // standbys can lack earlier commits. The agent also sets the names itself: this removes the
    // person's value from postgresql.auto.conf, and waits until all processes know the names.
    if (!memory.sync_floor_due && !view.sync_names.same(memory.sync_asked))
      memory.sync_names_unsure = true;
    memory.sync_floor_due = true;
  }
  if (tells) memory.sync_in_force = view.sync_names;
  if (view.has_started() && view.role == NodeView::Role::replica)
    memory.sync_in_force = SyncNames{};
  if (!view.accepts_writes()) {
    memory.sync_floor_due = true;
  } else if (tells && memory.sync_floor_due && settled &&
             view.observed_at >= memory.sync_floor_after) {
    memory.sync_floor = view.flushed;
    memory.sync_floor_due = false;
  }
  if (restarted || view.down() || view.role == NodeView::Role::replica)
    memory.confirmed_ahead = Lsn{};
  for (const auto& sender : view.wal_senders)
    if (sender.ahead && sender.sync_priority > 0)
      memory.confirmed_ahead = std::max(memory.confirmed_ahead, sender.flush_lsn);
  memory.sync_floor = std::max(memory.sync_floor, memory.confirmed_ahead);
}

void note_confirmations(StandbyTrustMemory& memory, const NodeView& view, TimePoint now) {
  std::map<std::string, Confirmation> next;
  for (const auto& sender : view.wal_senders) {
    const auto before = memory.confirmations.find(sender.application_name);
    const auto end = view.confirmed_by(sender);
    // A standby can have a dead connection beside its new one. Commits may wait for the dead one, so
    // note the connection that has confirmed least.
    const bool other_is_slower = std::ranges::any_of(view.wal_senders, [&](const WalSender& other) {
      return other.application_name == sender.application_name && other.state == "streaming" &&
             (sender.state != "streaming" || view.confirmed_by(other) < end);
    });
    if (other_is_slower) continue;
    const bool stands_still = view.accepts_writes() && sender.state == "streaming" &&
                              end < view.flushed && before != memory.confirmations.end() &&
                              before->second.end == end;
    next[sender.application_name] = {end, stands_still ? before->second.since : now};
  }
  memory.confirmations = std::move(next);
}

}  // namespace

void AddEvent::operator()(GuardDied&) {
  f_.guard_ready = false;
  if (f_.guard_lost_at == TimePoint{}) f_.guard_lost_at = f_.now;
}

void AddEvent::operator()(GuardReady& event) {
  f_.in_flight.erase(InFlight::guard);
  f_.guard_ready = event.ready;
  f_.guard_tried_at = f_.now;  // a long attempt is not repeated immediately
  if (event.ready) {
    f_.guard_lost_at = TimePoint{};
  } else if (f_.guard_lost_at == TimePoint{}) {
    f_.guard_lost_at = f_.now;
  }
  f_.guard_problem = std::move(event.problem);
  f_.guard_deadline = event.deadline;
  // If the previous run of the agent has left a deadline, that run may have been removing this node's
  // name from `status.paused`. The first GuardReady arrives before the first observation.
  if (!f_.node && event.deadline != TimePoint{}) m_.pause_withdrawn = true;
}

void AddEvent::operator()(PostgresObserved& event) {
  f_.in_flight.erase(InFlight::observe);
  const auto& view = event.view;
  if (f_.node && f_.node->alive() && view.down() && !f_.task && !stopped_by_us(view))
    note_crash(m_, f_.now);
  if (view.accepts_writes() && (holds_lock(id_, f_) || f_.now < m_.failsafe_until))
    m_.was_primary = true;
  note_leading(view);
  // A timeline that the store does not know keeps other members from leading. So tell them that this
  // one belongs to no grant of the lock.
  if (promoted_by_hand(view)) m_.own_history = OwnHistory{.what = std::string(Member::by_hand)};
  if (view.down() || view.role == NodeView::Role::replica) {
    m_.reclaim_until = TimePoint{};
    // The other members have promised this primary not to take the lock. If the server is no longer
    // a primary, their promises are not needed. During a restart and after a crash they still are,
    // because the server will be a primary again. This does not apply if this agent has killed it,
    // unless the server was already stopping without a task: see stop_stuck().
    const bool killed = m_.killed_at != TimePoint{} && !m_.killed_to_restart;
    const bool crashed = view.down() && m_.crashed_at != TimePoint{} && !killed;
    if (!crashed && (!f_.task || f_.task->task.kind != TaskKind::restart))
      m_.failsafe_until = m_.failsafe_asked_at = TimePoint{};
    // With these promises it can also take the lock again as soon as the store answers.
    if (f_.now >= m_.failsafe_until) m_.was_primary = false;
  }
  if (!f_.node || f_.node->timeline != view.timeline) m_.on_timeline_since = f_.now;
  // A new copy of the data has no logical slots, and pg_rewind removes them after a failover. That is
  // no failure of the last attempt to copy them, so the next attempt need not wait.
  if (f_.node && (f_.node->home != view.home || f_.node->timeline < view.timeline))
    m_.slots_tried.clear();
  note_state(m_, view, f_.task.has_value(), f_.now);
  note_disk(m_, view, f_.node ? &*f_.node : nullptr);
  const bool should_stream =
      view.running() && view.role == NodeView::Role::replica && !view.upstream.empty();
  // A replica with more WAL than the primary stays connected, but replays nothing that it receives. It
  // does not count as streaming, so that the rule rejoin compares the histories. The two positions are
  // read at different moments, so the replay position must be that of the previous observation.
  const bool follows_primary = f_.cluster && f_.cluster->leader &&
                               !f_.cluster->term.follows_outside &&
                               source_of(*f_.cluster, id_.node, id_.tags) == nullptr;
  const bool follows_external = f_.cluster && f_.cluster->leader &&
                                f_.cluster->term.follows_outside &&
                                f_.cluster->leader->holder == id_.node;
  const bool ahead = (follows_primary || follows_external) && f_.node &&
                     f_.node->replayed == view.replayed && view.upstream_end != Lsn{} &&
                     view.upstream_end < view.replayed;
  m_.ahead_of_primary = ahead;
  const bool streams = view.streaming && !ahead && !behind_the_leader(view);
  // After its start, a standby first replays the WAL that it has, perhaps for hours, before it
  // requests more. It also gets WAL from an archive without streaming.
  const bool advances = f_.node && f_.node->replayed < view.replayed;
  // A query can hold up the replay of the standby's own WAL. If commits may wait for this standby,
  // the rule rejoin must end the query.
  const bool needed = f_.cluster && f_.cluster->config && f_.cluster->config->synchronous_mode &&
                      !f_.cluster->term.follows_outside && !id_.tags.nosync;
  const bool replays = (view.replays_own_log && !needed) ||
                       (advances && (view.replays || view.replayed < view.received));
  note_since(m_.replay_stands_since, view.replays && !advances, f_.now);
  // A server that accepts no connections does not tell whether it streams. But one that streams soon
  // gets to the timeline of its leader. It also wakes for moments, in which it does not seem to wait.
  const bool waits = view.waits_for_primary || m_.not_streaming_since != TimePoint{};
  // The store does not have the timeline of an external server, so a rejoin must ask that server.
  const bool unknown = follows_external && !view.upstream.empty();
  const bool left_behind =
      view.process == NodeView::Process::starting && waits && (behind_the_leader(view) || unknown);
  note_since(
      m_.not_streaming_since, left_behind || (should_stream && !streams && !replays), f_.now);
  if (streams) m_.attempt_failures = 0;
  if (view.streaming) f_.has_streamed = true;
  if (view.streaming && f_.node && f_.node->streaming && f_.node->received < view.received)
    f_.wal_came_after = f_.node->observed_at;
  const bool restarted = f_.node && view.postmaster_pid != 0 && f_.node->postmaster_pid != 0 &&
                         view.postmaster_pid != f_.node->postmaster_pid;
  note_sync(m_,
            view,
            view.observed_at >= f_.node_changed_at && !f_.in_flight.contains(InFlight::sync_names),
            restarted);
  note_confirmations(m_, view, f_.now);
  // A reload removes a person's value from postgresql.auto.conf. Otherwise the promotion would
  // remove it, and would have to wait for the checkpointer.
  if (view.sync_names_emptied && !(f_.node && f_.node->sync_names_emptied)) m_.reload_due = true;
  note_late_data(view);
  f_.node = std::move(event.view);
  compare_with_last_run(f_.node->remembered);
  if (m_.remembered.newest_grant == 0)  // this run has made no notes yet
    recall_servers_of_pause(f_.node->remembered);
}

void AddEvent::recall_servers_of_pause(const ClusterMemory& notes) {
  for (const auto& [name, conn_url] : notes.servers_of_pause) {
    auto& server = m_.servers_of_pause[name];
    if (server.conn_url.empty()) server.conn_url = conn_url;
    if (server.answered_at != TimePoint{}) continue;
    if (name == notes.promoted_in_pause) server.led_at = m_.started_at;
    if (notes.refused_after_pause.contains(name)) server.refused_at = m_.started_at;
  }
}

void AddEvent::note_role_after_pause(const LastPrimaryAnswered& event) {
  const auto found = m_.servers_of_pause.find(event.after_pause);
  // Ignore the answer if another pause has begun since the question.
  if (found == m_.servers_of_pause.end() || found->second.asked_at == TimePoint{}) return;
  auto& server = found->second;
  const bool was_late = std::exchange(server.late, is_late(server.asked_at, f_.now));
  // The timeouts of a question add up to less than 5 s, so only a frozen agent takes longer.
  const bool frozen = f_.now >= server.asked_at + std::chrono::seconds(5);
  server.asked_at = TimePoint{};
  const bool may_lead = event.leads == true || !event.refusal.empty();
  const bool may_be_outdated = server.late && !may_lead;
  if (may_be_outdated && (!was_late || frozen)) return;
  server.answered_at = f_.now;
  const bool silent = !event.leads && event.refusal.empty() && event.instead.empty();
  server.silences = silent || may_be_outdated ? server.silences + 1 : 0;
  server.refusal = event.refusal;
  if (!event.refusal.empty() && !(f_.cluster && has_resumed(*f_.cluster, event.after_pause)))
    server.refused_at = f_.now;
  if (event.leads == true || (!event.refusal.empty() && server.led_at != TimePoint{}))
    server.led_at = f_.now;
  if (event.leads == false && event.instead.empty())
    server.led_at = server.refused_at = TimePoint{};
}

void AddEvent::operator()(LastPrimaryAnswered& event) {
  if (!event.after_pause.empty()) return note_role_after_pause(event);
  if (event.outside) {
    f_.in_flight.erase(InFlight::ask_outside);
    // PostgreSQL is starting or stopping, so it does not tell its role yet.
    const bool starts = event.refusal.find("57P03") != std::string::npos;
    f_.outside_leads = event.leads.value_or(!event.refusal.empty() && !starts);
    note_since(f_.outside_starts_since, starts, f_.now);
    note_since(f_.outside_stands_since, event.leads == false && event.instead.empty(), f_.now);
    return;
  }
  f_.in_flight.erase(InFlight::ask_last_primary);
  const bool late = is_late(f_.last_primary_asked_at, f_.now);
  const bool was_late =
      f_.last_primary_late_at != TimePoint{} && f_.last_primary_late_at >= m_.unlocked_since;
  if (!event.refusal.empty() || was_late) f_.last_primary_answered_at = f_.now;
  f_.last_primary_late_at = late ? f_.last_primary_asked_at : TimePoint{};
  auto& led_at = f_.last_primary_led_at;
  // If its address refuses the connection, the server is down. But it has run without its agent
  // until now, and the person who stopped it might only be restarting it.
  constexpr auto restart = std::chrono::seconds(5);
  const bool refused = event.leads == false && !event.instead.empty();
  const bool frozen = event.refusal == LastPrimaryAnswered::frozen;
  const bool heard = !refused && !frozen && (event.leads || !event.refusal.empty());
  // A frozen postmaster falls silent when its queue of connections is full. Its sessions go on, and so
  // does the WAL sender of our replica.
  const bool sends = !refused && f_.node && f_.node->streaming && id_.tags.replicatefrom.empty() &&
                     (f_.node->upstream.empty() || f_.node->upstream != m_.outside.endpoint());
  const bool lately = f_.now < led_at + (refused ? restart : times::silent_primary);
  // The queue can be full before our first question. A lost machine has sent nothing for two thirds
  // of a lease when its lock expires. So later WAL counts as an answer.
  const auto lease = length_of_lease(id_, f_);
  // A lock that was deleted by hand has not expired, so then only WAL since the deletion counts.
  const auto since = m_.lease_may_last == TimePoint{} ? f_.now - lease / 2 : m_.unlocked_since;
  const bool writes = sends && event.instead.empty() && f_.wal_came_after > since;
  const bool leads =
      heard ? event.leads.value_or(true) : writes || (led_at != TimePoint{} && (lately || sends));
  if (event.leads && !*event.leads && event.instead.empty())
    f_.last_primary_denied_at = f_.last_primary_asked_at;
  else
    f_.last_primary_undenied_at = f_.last_primary_asked_at;
  if (event.leads == true && event.refusal.empty())
    f_.last_primary_affirmed_at = f_.last_primary_asked_at;
  f_.last_primary_instead = std::move(event.instead);
  auto& refusal = f_.last_primary_refusal;
  const bool found_before = led_at != TimePoint{} && led_at >= m_.unlocked_since;
  if (heard || writes) {
    led_at = leads ? f_.last_primary_asked_at : TimePoint{};
    refusal = heard ? std::move(event.refusal) : std::string();
  } else if (frozen && !(leads && found_before)) {
    // `led_at` keeps the start of the silence. A question lasts 2 s, unless this agent was frozen, too.
    if (!found_before) led_at = std::max(f_.last_primary_asked_at, f_.now - 2s);
    refusal = std::move(event.refusal);
  } else if (!leads) {
    led_at = TimePoint{};
    refusal.clear();
  }
}

void AddEvent::operator()(TaskDone& event) {
  if (!f_.task || f_.task->id != event.id) return;
  const auto kind = f_.task->task.kind;
  f_.last_task = FinishedTask{.id = f_.task->id,
                              .task = f_.task->task,
                              .started = f_.task->started,
                              .finished = f_.now,
                              .failure = std::move(event.failure)};
  f_.task.reset();
  f_.node_changed_at = f_.now;
  if (!f_.last_task->task.copy_slots.empty()) m_.slots_failure = f_.last_task->failure;
  if (kind == TaskKind::restart || kind == TaskKind::rejoin || kind == TaskKind::clone)
    m_.leaving_sync_since = TimePoint{};
  // If a copy was cancelled for another copy, report only the result of the new one.
  const bool replaced = f_.last_task->failure && f_.last_task->failure->is(errc::cancelled) &&
                        std::ranges::any_of(f_.requests, [&](const OperatorRequest& request) {
                          return request.kind == OperatorRequest::Kind::reinitialize &&
                                 request.force && !(m_.serving && m_.serving->id == request.id);
                        });
  if (f_.last_task->task.force && !replaced &&
      (kind == TaskKind::rejoin || kind == TaskKind::clone)) {
    m_.last_copy = f_.last_task->id;
    m_.last_copy_problem = f_.last_task->failure ? f_.last_task->failure->text() : "";
  }
  const bool attempt =
      kind == TaskKind::start || kind == TaskKind::clone || kind == TaskKind::rejoin;
  if (f_.last_task->failure && kind == TaskKind::promote) m_.promote_failed_at = f_.now;
  const auto& failure = f_.last_task->failure;
  if (failure && kind == TaskKind::stop && f_.last_task->task.upstream.remote &&
      (failure->is(errc::conflict) || failure->is(errc::invalid_argument))) {
    m_.demotion_refused = failure->detail();
    m_.hand_over_outside_until = TimePoint{};
    static_cast<OutsideFacts&>(f_) = OutsideFacts{};  // it is asked again
  }
  // The rejoin has found data in this server that the leader lacks. So it has not overwritten the
  // server's data.
  const bool kept = f_.last_task->failure && f_.last_task->failure->is(errc::conflict) &&
                    kind == TaskKind::rejoin;
  const bool joined = !f_.last_task->failure && attempt && kind != TaskKind::start;
  // Now these data belong to the cluster, even if the leader is lost before this server is seen to
  // stream: see may_be_backup().
  if (joined && !f_.last_task->task.upstream.conn_url.empty() && f_.cluster && f_.cluster->leader) {
    m_.shared_history = true;
    m_.just_copied = kind == TaskKind::clone || f_.last_task->task.force;
  }
  if (kept)
    m_.own_history = OwnHistory{.what = f_.last_task->failure->detail(),
                                .term = f_.cluster ? f_.cluster->term.number : 0,
                                .compared_at = f_.now,
                                .outside = f_.last_task->task.upstream.remote};
  if (joined || (!f_.last_task->failure && kind == TaskKind::promote)) m_.own_history.reset();
  // follow_without_lock() waits between its own attempts. Its failures must not delay the repair under the next leader.
  const bool only_compared = f_.last_task->task.unchanged && f_.node && f_.node->running();
  if (f_.last_task->failure && !kept && !only_compared &&
      (attempt || kind == TaskKind::bootstrap)) {
    m_.attempt_failures = std::min(m_.attempt_failures + 1, 6);
    m_.attempt_not_before = f_.now + std::chrono::seconds(1) * (1 << (m_.attempt_failures - 1));
  }
  // A replica that has just begun to follow another server needs some time to connect.
  if (!f_.last_task->failure && (attempt || kind == TaskKind::follow))
    m_.not_streaming_since = TimePoint{};
}

void AddEvent::operator()(SyncNamesSet& event) {
  f_.in_flight.erase(InFlight::sync_names);
  m_.sync_names_unsure = !event.done;
  m_.sync_names_failed = !event.done;
  f_.node_changed_at = f_.now;
  m_.sync_floor_due = true;
}

// Notes where this node's log ends while the node leads. If the log ends earlier than before, the
// data were replaced by older ones. Then keep the old position, which proves this. While the
// cluster is paused, an operator may replace the data on purpose, so the new position counts.
void AddEvent::note_leading(const NodeView& view) {
  const bool paused = f_.cluster && f_.cluster->config && f_.cluster->config->pause;
  if (paused) m_.led_home.clear();
  if (!view.accepts_writes() || !view.problem.empty() || !holds_lock(id_, f_)) return;
  const LogPosition end{view.timeline, view.flushed};
  if (!paused && is_older(end, m_.led_until, true)) return;
  m_.led_until = end;
  m_.led_home = view.home;
}

// True if this replica is on an older timeline than its leader. Such a replica does not count as
// streaming, even if it has a connection: a diverged replica streams the rest of the old timeline,
// stops, and tries again. A replica that follows another replica gets a new timeline later, so this
// function returns false for it.
bool AddEvent::behind_the_leader(const NodeView& view) const {
  if (!f_.cluster || !f_.cluster->leader || source_of(*f_.cluster, id_.node, id_.tags) != nullptr)
    return false;
  const auto* leader = f_.cluster->member(f_.cluster->leader->holder);
  return leader != nullptr && leader->name != id_.node && view.timeline < leader->timeline;
}

bool AddEvent::stopped_by_us(const NodeView& view) const {
  if (!f_.last_task || f_.last_task->task.kind != TaskKind::stop) return false;
  // A server that completes its shutdown only after the stop task has timed out has not crashed.
  const bool late =
      f_.node->process == NodeView::Process::stopping && view.process == NodeView::Process::stopped;
  return late || f_.last_task->finished >= f_.node->observed_at;
}

// True if this replica has become a primary, although neither this agent nor an earlier run of it has
// promoted the server. During a pause a person may choose the next leader in this way.
bool AddEvent::promoted_by_hand(const NodeView& view) const {
  const bool was_replica =
      f_.node && f_.node->running() && f_.node->role == NodeView::Role::replica;
  if (!was_replica || !view.accepts_writes() || !f_.cluster) return false;
  const auto& last = f_.last_task;
  const bool by_us =
      (f_.task && opens_for_writes(f_.task->task)) ||
      (last && opens_for_writes(last->task) && last->finished >= f_.node->observed_at);
  const bool paused = f_.cluster->config && f_.cluster->config->pause;
  const auto& term = f_.cluster->term;
  return !by_us && !paused && m_.restored_at == TimePoint{} && term.has_grant() &&
         term.holder != id_.node;
}

}  // namespace spilo::ha
