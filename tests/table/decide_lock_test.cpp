// Table tests of a node's decisions: how it keeps the lock, loses it, and takes it again.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

// This agent has just started. Its PostgreSQL still runs as a primary, but the lock has expired.
void found_without_lock(Case& c) {
  c.i_lead();
  c.memory.was_primary = false;
  c.memory.last_term = Term{};
  c.memory.started_at = t0;
  c.cluster().leader.reset();
  c.memory.unlocked_since = t0;
}

void restarted_without_store(Case& c) {
  c.i_lead();
  c.memory = ha::Memory{};
  c.memory.started_at = t0 - 10s;
  c.facts.cluster.reset();
  c.facts.cluster_stale = false;
  c.facts.in_flight = {ha::InFlight::read_cluster};
  c.facts.store_answers = false;
}

// This agent has just started, and the disk of its replica does not answer: see
// PgController::observe().
void unknown_server(Case& c) {
  c.node().data_dir = NodeView::DataDir::unusable;
  c.node().process = NodeView::Process::hung;
  c.node().role = NodeView::Role::primary;
  c.node().postmaster_pid = 0;
}

}  // namespace

TEST_CASE("decide: keeping and losing the lock") {
  check({
      {"the leader with the lock goes on", [](Case& c) { c.i_lead(); }, "keep-lock", {}},
      {"without failsafe mode the leader empties the `failsafe` list because it would exclude "
       "later members",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
       },
       "keep-lock",
       {"write failsafe={} fenced"}},
      {"without failsafe mode the leader does not write an empty `failsafe` list again",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.cluster().failsafe->clear();
       },
       "keep-lock",
       {}},
      {"a leader writes no `failsafe` list before its configuration is in the store",
       [](Case& c) {
         c.i_lead();
         c.id.bootstrap_dcs.set("failsafe_mode", false);
         c.cluster().config.reset();
         c.cluster().config_version = {};
         c.cluster().failsafe.reset();
       },
       "keep-lock",
       {R"(write config={"failsafe_mode":false} fenced)"}},
      {"a primary is ended at once when another node leads",
       [](Case& c) {
         c.i_lead();
         c.lead("n2", "s2");
       },
       "lock-taken",
       {"kill-server: another node leads"}},
      {"a primary that was just killed is observed before it is killed again",
       [](Case& c) {
         c.i_lead();
         c.lead("n2", "s2");
         c.memory.killed_at = t0 - 10ms;
         c.facts.node_changed_at = t0 - 10ms;
         c.facts.in_flight = {ha::InFlight::observe};
       },
       "lock-taken",
       {}},
      {"a primary that runs on after it was killed is killed again",
       [](Case& c) {
         c.i_lead();
         c.lead("n2", "s2");
         c.memory.killed_at = t0 - 200ms;
       },
       "lock-taken",
       {"kill-server: another node leads"}},
      {"a new agent leaves a replica alone whose disk does not answer",
       unknown_server,
       "data-dir-unusable",
       {}},
      {"a new agent leaves a server without a leader alone if its disk does not answer",
       [](Case& c) {
         unknown_server(c);
         c.nobody_leads();
       },
       "data-dir-unusable",
       {}},
      {"a new agent kills a server whose disk does not answer at the deadline of the guard",
       [](Case& c) {
         unknown_server(c);
         c.facts.guard_deadline = t0 - 1ms;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"in pause a primary is not ended when another node leads",
       [](Case& c) {
         c.i_lead();
         c.lead("n2", "s2");
         c.config().pause = true;
       },
       "secondary",
       {}},
      {"a primary goes on without the store while its lease lasts",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 3s;
       },
       "keep-lock",
       {}},
      {"a primary stops later if the store grants a lease that is much shorter than the ttl",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.store_answers = false;
         c.facts.session_granted = 4s;
         c.facts.session_valid_until = t0 + 1100ms;
       },
       "keep-lock",
       {}},
      {"a primary stops PostgreSQL in order just before its lease expires",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 1100ms;
       },
       "lease-expiring",
       {"start-task stop"}},
      {"a stop that writes a checkpoint first is cancelled just before the lease expires",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 1100ms;
         c.facts.task = ha::RunningTask{
             .id = ha::TaskId{3}, .task = {.kind = ha::TaskKind::stop, .checkpoint_first = true}};
       },
       "lease-expiring",
       {"cancel-task"}},
      {"a primary whose lease has expired is killed although a task runs",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 200ms;
         c.task(TaskKind::stop);
       },
       "lease-over",
       {"cancel-task", "kill-server: the lease has expired"}},
      {"an agent that slept through its lease kills PostgreSQL before it handles a request to stop",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.facts.session_valid_until = t0 - 60s;
         c.facts.stop_requested = true;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"a promotion that is not complete when the lease expires is cancelled and its server killed",
       [](Case& c) {
         c.i_lead();
         c.config().failsafe_mode = false;
         c.node().role = NodeView::Role::replica;
         c.memory.was_primary = false;
         c.task(TaskKind::promote);
         c.facts.session_valid_until = t0 + 100ms;
       },
       "lease-over",
       {"cancel-task", "kill-server: the lease has expired"}},
      {"a leader binds the lock of its earlier session to the present one",
       [](Case& c) {
         c.i_lead();
         c.lead("n1", "s0");
       },
       "rebind-lock",
       {"acquire-lock rebind term=3"}},
      {"a primary that a service has started does not take a free lock",
       [](Case& c) {
         c.i_lead();
         c.nobody_leads();
         c.memory.started_at = t0 - 100ms;
         c.memory.was_primary = false;
         c.node().never_led = true;
       },
       "adopt-primary",
       {"kill-server: it runs as a primary without the lock"}},
      {"a primary that a person has restarted during a pause goes on with its lock",
       [](Case& c) {
         c.i_lead();
         c.lead("n1", "s0");
         c.facts.lock_granted = {};
         c.memory.was_primary = false;
         c.node().never_led = true;
         c.cluster().status.paused = c.id.node;
       },
       "rebind-lock",
       {"acquire-lock rebind term=3"}},
      {"promises of the previous run apply in a pause that `status` does not show",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.config().pause = true;
         c.facts.guard_deadline = t0 - 1ms;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"the lease of the previous run applies in a pause that `status` does not show",
       [](Case& c) {
         c.i_lead();
         c.lead("n1", "s0");
         c.config().pause = true;
         c.facts.guard_deadline = t0 - 1ms;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"a primary is killed when another machine with its name has taken the lock",
       [](Case& c) {
         c.i_lead();
         c.lead("n1", "s0");
         c.cluster().term.number = 5;
       },
       "lock-taken",
       {"kill-server: another node leads"}},
      {"a replica neither follows nor takes a lock that another machine with its name holds",
       [](Case& c) {
         c.lead("n1", "s0");
         c.cluster().term.number = 5;
         c.cluster().term.holder = c.id.node;
       },
       "name-taken",
       {}},
      {"an agent that is told to stop ends although another machine uses its name",
       [](Case& c) {
         c.lead("n1", "s0");
         c.cluster().term.number = 5;
         c.cluster().term.holder = c.id.node;
         c.stopped();
         c.facts.stop_requested = true;
       },
       "stop-exit",
       {"exit 0: told to stop"}},
      {"a node does not race while another machine has its member key",
       [](Case& c) {
         c.nobody_leads();
         c.memory.published_at = t0 - 1min;
         c.cluster().members[0].session = SessionId("s0");
         c.cluster().members[0].api_url = "http://10.0.0.9:8008/patroni";
       },
       "name-taken",
       {}},
      {"a node races although an imported member key has its name and another address",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.answered("n3", 900);
         c.memory.published_at = t0 - 1min;
         c.memory.published_session = c.facts.session;
         c.cluster().members[0].session = SessionId{};
         c.cluster().members[0].api_url = "http://10.0.0.9:8008/patroni";
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a running primary takes its vanished leader key again",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0;
         c.memory.reclaim_until = t0 + 1s;
       },
       "reclaim-lock",
       {"acquire-lock term=3"}},
      {"a primary whose leader key has vanished is killed if another node has led since",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.cluster().term = Term{
             .number = 4, .holder = NodeName("n3"), .timeline = TimelineId{2}, .version = {60, 60}};
         c.memory.unlocked_since = t0;
         c.memory.reclaim_until = t0 + 1s;
       },
       "reclaim-lock",
       {"kill-server: another node has led since"}},
      {"in pause a primary whose leader key has vanished goes on without the lock if another node "
       "has led since",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.cluster().leader.reset();
         c.cluster().term = Term{
             .number = 4, .holder = NodeName("n3"), .timeline = TimelineId{2}, .version = {60, 60}};
         c.memory.unlocked_since = t0;
       },
       "reclaim-lock",
       {}},
      {"a primary is killed if a store that was replaced has granted the lock to another node at "
       "the same version",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.cluster().term.number = 1;
         c.cluster().term.holder = NodeName("n3");
         c.memory.unlocked_since = t0;
         c.memory.reclaim_until = t0 + 1s;
       },
       "reclaim-lock",
       {"kill-server: another node has led since"}},
      {"a running primary takes the lock again in a store that was emptied",
       [](Case& c) {
         c.i_lead();
         c.cluster().leader.reset();
         c.cluster().term = Term{};
         c.cluster().initialize.reset();
         c.memory.unlocked_since = t0;
         c.memory.reclaim_until = t0 + 1s;
       },
       "reclaim-lock",
       {"acquire-lock term=0"}},
      {"a starting agent stops a primary without the lock if another node was the last leader",
       [](Case& c) {
         found_without_lock(c);
         c.cluster().term.holder = NodeName("n3");
       },
       "adopt-primary",
       {"start-task stop"}},
      {"a starting agent takes the lock for its primary if this node was the last leader",
       found_without_lock,
       "adopt-primary",
       {"acquire-lock term=3"}},
      {"a starting agent does not stop a primary without the lock for one slow answer",
       [](Case& c) {
         found_without_lock(c);
         c.node().process = NodeView::Process::hung;
         c.node().flushed = Lsn{};
       },
       "adopt-primary",
       {}},
      {"a starting agent stops a primary whose node has released the lock",
       [](Case& c) {
         found_without_lock(c);
         c.cluster().term.released = true;
       },
       "adopt-primary",
       {"start-task stop"}},
      {"a starting agent stops a primary that has less WAL than the cluster had",
       [](Case& c) {
         found_without_lock(c);
         c.cluster().status.optime = Lsn{1001};
       },
       "adopt-primary",
       {"kill-server: it runs as a primary without the lock"}},
      {"a starting agent stops a primary that did not get the lock within retry_timeout",
       [](Case& c) {
         found_without_lock(c);
         c.memory.started_at = t0 - c.id.timing.retry_timeout;
       },
       "adopt-primary",
       {"start-task stop"}},
      {"a starting agent kills a hung primary without the lock after retry_timeout",
       [](Case& c) {
         found_without_lock(c);
         c.memory.started_at = t0 - c.id.timing.retry_timeout;
         c.node().process = NodeView::Process::hung;
       },
       "adopt-primary",
       {"kill-server: it runs as a primary without the lock"}},
      {"a starting agent kills a primary without the lock whose stop does not end",
       [](Case& c) {
         found_without_lock(c);
         c.memory.started_at = t0 - c.id.timing.retry_timeout;
         c.node().process = NodeView::Process::stopping;
       },
       "adopt-primary",
       {"kill-server: it runs as a primary without the lock"}},
      {"in pause a primary on an older timeline goes on without the lock",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.memory.was_primary = false;
         c.memory.last_term = Term{};
         c.node().timeline = TimelineId{1};
         c.cluster().leader.reset();
         c.memory.unlocked_since = t0;
       },
       "adopt-primary",
       {}},
      {"a restarted agent kills its primary if no lease is known and the store is silent",
       [](Case& c) { restarted_without_store(c); },
       "lease-unknown",
       {"kill-server: no lease is known and the store does not answer",
        "callback on_start primary"}},
      {"a restarted agent leaves its primary running without the store until the guard's deadline",
       [](Case& c) {
         restarted_without_store(c);
         c.facts.guard_deadline = t0 + 500ms;
       },
       "waiting-for-store",
       {"callback on_start primary"}},
      {"a restarted agent without the store and a guard kills its primary at the guard's last "
       "deadline",
       [](Case& c) {
         restarted_without_store(c);
         c.facts.guard_ready = false;
         c.facts.guard_tried_at = t0;
         c.facts.guard_deadline = t0 - 1ms;
       },
       "lease-over",
       {"kill-server: the lease has expired", "callback on_start primary"}},
      {"a restarted agent kills its primary if the store fails before the lock is bound to the new "
       "session",
       [](Case& c) {
         c.i_lead();
         c.memory = ha::Memory{};
         c.memory.started_at = t0 - 20s;
         c.cluster().leader->session = SessionId("of its last life");
         c.facts.store_answers = false;
         c.facts.store_answered_at = t0 - 10s;
       },
       "lease-unknown",
       {"kill-server: no lease is known and the store does not answer",
        "callback on_start primary",
        "configure",
        "start-task reload",
        "sync-slots 2"}},
      {"a restarted agent leaves its primary running without the store if the cluster was paused",
       [](Case& c) {
         restarted_without_store(c);
         c.id.bootstrap_dcs = json::Value::object().set("pause", true);
       },
       "waiting-for-store",
       {"callback on_start primary"}},
  });
}
