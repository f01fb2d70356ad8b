// Passes each event to the owners whose state it changes. This file decides nothing: it only knows
// the order. Until the last step of a read or an observation, the facts still have the previous
// one.
#include "events.hpp"

#include "rules/rules.hpp"

namespace spilo::ha {
namespace {

constexpr Owner<AgentFacts> owned;

void add(Update&, Woke&) {}

// ---- the agent and its operator ----------------------------------------------------------------

void add(Update& u, StopAsked&) {
  // Forget an earlier stop that failed. Otherwise stop_server() would kill the server at once.
  const auto& last = u.f.last_task;
  if (!u.f.stop_requested && last && last->failure && last->task.kind == TaskKind::stop)
    server::forget_last_task(u);
  owned(u.facts).stop_requested = true;
}

void add(Update& u, OperatorAsked& event) {
  owned(u.facts).requests.push_back(std::move(event.request));
}

void add(Update& u, IdentityChanged& event) {
  u.identity = std::move(event.identity);
  server::note_change(u);  // the server might need a restart for its new settings
}

void add(Update& u, GuardDied&) {
  lease::note_lost_guard(u);
}

void add(Update& u, GuardReady& event) {
  owned(u.facts).in_flight.erase(InFlight::guard);
  lease::note_guard(u, std::move(event));
}

void add(Update& u, WatchdogSet& event) {
  lease::note_watchdog(u, event.margin);
}

// ---- the session and the reads -----------------------------------------------------------------

void add(Update& u, StoreChanged& event) {
  if (!store::keep_positions(u, event)) store::note_change(u);
}

void add(Update& u, LeaseRenewed& event) {
  store::note_answer(u, "");
  writers::note_new_session(u);
  lease::note_renewal(u, std::move(event));
}

void add(Update& u, RenewalFailed& event) {
  store::note_failure(u, event.error);
}

void add(Update& u, SessionLost& event) {
  store::note_answer(u, event.error.text());
  store::note_change(u);
  lease::note_lost_session(u);
}

void add(Update& u, ReadFailed& event) {
  owned(u.facts).in_flight.erase(InFlight::read_cluster);
  store::note_failed_read(u, event.error);
}

void forget_last_tenure(Update& u) {
  data::forget_leading(u);
  duties::forget_status(u);
}

// This node has got the lock, as the store's answer or a later read shows.
void begin_tenure(Update& u) {
  if (u.f.cluster && !u.f.cluster->leader) forget_last_tenure(u);
  duties::take_over_positions(u, u.restored());
  writers::note_grant(u);
}

void add(Update& u, ClusterRead& event) {
  owned(u.facts).in_flight.erase(InFlight::read_cluster);
  auto& view = event.view;
  if (!store::accepts_read(u, view)) return;
  lease::note_pending_release(u, view);
  lease::note_claim(u, view);

  const auto found = store::compare_read(u, view);
  if (found.reconfigure) duties::forget_applied_config(u);
  if (found.went_back) {
    duties::forget_published(u);
    duties::forget_status(u);
    writers::note_forgotten_leader(u, found.forgotten_leader);
  }
  const bool other_leads = view.leader && view.leader->holder != u.id.node;
  if (other_leads && !u.restored()) forget_last_tenure(u);
  if (lease::note_read(u, view, found.went_back)) begin_tenure(u);
  // Our release of the lock has taken effect, even if its answer was lost.
  if (other_leads && u.mem.handover && !u.f.task) {
    rules::end_handover(u);
    lease::stand_down(u);
  }
  writers::note_leader(u, view);
  data::note_read(u, view);

  store::complete_read(u, view, found.went_back);
  writers::note_lease(u, view);
  site::note_read(u, view, u.f.node && u.f.node->accepts_writes() && holds_lock(u.id, u.f));

  const bool was_paused = store::is_paused(u.f);
  if (store::keep_read(u, std::move(view))) duties::forget_applied_config(u);
  store::compare_with_last_run(u);
  if (was_paused && !store::is_paused(u.f)) lease::forget_expired_lease(u);
  writers::note_servers_of_pause(u, store::is_paused(u.f));
}

// ---- our writes --------------------------------------------------------------------------------

void add(Update& u, LockAcquired& event) {
  owned(u.facts).in_flight.erase(InFlight::acquire);
  begin_tenure(u);
  lease::note_grant(u, event);
  data::note_grant(u);
  sync::note_grant(u, event);
  duties::retain_forgotten_slots(u);
  store::note_grant(u, std::move(event));
}

void add(Update& u, LockRefused& event) {
  owned(u.facts).in_flight.erase(InFlight::acquire);
  store::note_change(u);
  lease::note_refusal(u, event.error);
}

void add(Update& u, LockReleased&) {
  owned(u.facts).in_flight.erase(InFlight::release);
  lease::note_release(u);
  rules::end_handover(u);
  store::note_release(u);
}

void add(Update& u, ReleaseFailed& event) {
  owned(u.facts).in_flight.erase(InFlight::release);
  lease::note_failed_release(u, event.error);
  store::note_change(u);
  if (!event.error.is(errc::conflict)) store::note_failure(u, event.error);
}

void add(Update& u, Written& event) {
  owned(u.facts).in_flight.erase(event.kind);
  store::note_write(u, event);
  if (event.kind == InFlight::publish) duties::note_published(u, event.session, false);
  if (event.kind == InFlight::status) duties::note_status_write(u, &event);
  if (event.kind == InFlight::initialize) lease::note_claim_write(u, event);
  if (event.kind == InFlight::sync) sync::note_version(u, event.version);
}

void add(Update& u, WriteFailed& event) {
  owned(u.facts).in_flight.erase(event.kind);
  store::note_failed_write(u, event);
  const bool certain = is_certain(event.error);
  if (event.kind == InFlight::publish) duties::note_published(u, {}, true);
  if (event.kind == InFlight::status) duties::note_status_write(u, nullptr);
  if (event.kind == InFlight::initialize) lease::note_failed_claim(u);
  if (event.kind == InFlight::sync && !certain) sync::note_version(u, {});
  if (event.kind == InFlight::failsafe_key && certain) lease::note_refused_list(u.memory);
}

// ---- this node's server ------------------------------------------------------------------------

void add(Update& u, PostgresChanged&) {
  server::note_change(u);
}

void add(Update& u, ObservationAsked&) {
  server::note_wanted_observation(u);
}

void add(Update& u, PostgresObserved& event) {
  owned(u.facts).in_flight.erase(InFlight::observe);
  const auto& view = event.view;
  server::note_observation(u, view);
  lease::note_observation(u, view);
  data::note_observation(u, view);
  writers::note_observation(u, view);
  writers::note_lost_stream(u, view);
  sync::note_observation(u, view);
  rules::note_lost_copies(u, view);
  // A reload removes a person's value from postgresql.auto.conf. Otherwise the promotion would
  // remove it, and would have to wait for the checkpointer.
  if (view.sync_names_emptied && !(u.f.node && u.f.node->sync_names_emptied))
    duties::request_reload(u.memory, false);
  server::keep_observation(u, std::move(event.view));
  store::compare_with_last_run(u);
  if (u.mem.remembered.newest_grant == 0)  // this run has made no notes yet
    writers::recall_servers_of_pause(u, u.f.node->remembered);
}

void add(Update& u, TaskDone& event) {
  if (!u.f.task || u.f.task->id != event.id) return;
  server::note_task_end(u, std::move(event.failure));
  const auto& done = *u.f.last_task;
  site::note_task(u, done);
  data::note_task(u, done);
  sync::note_task(u, done);
  // The creation has used `bootstrap.dcs`, even if the store has a configuration.
  if (done.task.kind == TaskKind::bootstrap && !done.failure) duties::forget_applied_config(u);
  rules::note_copied_slots(u, done);
  rules::note_reinitialization(u, done);
}

void add(Update& u, SyncNamesSet& event) {
  owned(u.facts).in_flight.erase(InFlight::sync_names);
  sync::note_names(u, event.done);
  server::note_change(u);
}

void add(Update& u, GateSet& event) {
  owned(u.facts).in_flight.erase(InFlight::gate);
  sync::note_gate(u, event.closed);
}

void add(Update& u, SlotsSynced&) {
  owned(u.facts).in_flight.erase(InFlight::slots);
}

// ---- other servers and agents ------------------------------------------------------------------

void add(Update& u, LastPrimaryAnswered& event) {
  if (!event.after_pause.empty()) return writers::note_role_after_pause(u, event);
  owned(u.facts).in_flight.erase(event.outside ? InFlight::ask_outside
                                               : InFlight::ask_last_primary);
  event.outside ? site::note_answer(u, event) : writers::note_answer(u, std::move(event));
}

// The question of a leader without the store has the present positions of its log and its slots.
void add(Update& u, FailsafeHeard& event) {
  const auto& question = event.question;
  const auto& cluster = u.f.cluster;
  if (event.expired) {
    // The position of an earlier grant can be from another history.
    if (cluster && cluster->term.number == question.term && cluster->term.holder == question.leader)
      data::note_heard_position(u, question);
    return;
  }
  if (cluster) {
    // The leader's key may have expired by now.
    const auto& leader = cluster->leader ? cluster->leader->holder : last_leader(*cluster, u.mem);
    if (question.leader == leader) {
      store::note_slots_of_leader(u, question);
      data::note_heard_position(u, question);
    }
    writers::note_address(u, question);
  }
  owned(u.facts).failsafe_questions.push_back(std::move(event.question));
}

void add(Update& u, FailsafeAnswered& event) {
  store::note_member_position(u, event.answer);
  lease::note_promise(u, std::move(event));
}

void add(Update& u, LeaderProbed& event) {
  writers::note_probes(u, event);
}

void add(Update& u, PeerAnswered& event) {
  writers::note_first_answer(u, event.status);
  if (event.status.promised) writers::note_reported_promise(u.memory, u.now);
  owned(u.facts).asked.erase(event.status.node);
  owned(u.facts).peers[event.status.node] = std::move(event.status);
}

}  // namespace

void add_event(Update& u, Event& event) {
  if (u.mem.started_at == TimePoint{}) lease::start_anew(u);
  server::forget_called_off_stop(u);
  std::visit([&](auto& one) { add(u, one); }, event);
  server::note_server_url(u);
  writers::note_overlap(u);
  lease::forget_earlier_deadline(u);
}

}  // namespace spilo::ha
