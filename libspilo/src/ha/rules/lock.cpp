// Rules that keep, lose and release the leader lock. Each decision tries them before all others.
#include <array>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

bool lock_taken(Plan& plan) {
  if (!plan.leader_other || !plan.writable || plan.paused || lease::outlives_grant(plan))
    return false;
  if (server::role_is_assumed(plan)) return false;
  plan.kill("another node leads");
  return plan.say(
      "ending PostgreSQL at once: {} holds the lock, and this server is still a primary",
      plan.cluster->leader->holder.str());
}

// Each read and each renewal clears `store_problem`, even while the other kind of call fails.
std::string why_not_renewed(const Situation& s) {
  if (!s.f.store_problem.empty()) return s.f.store_problem;
  if (s.f.read_failed_at != TimePoint{}) return "this node can't read the store";
  if (s.f.session.empty()) return "this node has no session with the store";
  return "this process was held up";
}

bool lease_over(Plan& plan) {
  // Until this run of the agent has a lease, the server must end with the lease of the previous
  // run. The guard has stored that time, so it is known even if that guard has died since.
  const auto end = plan.deadline.value_or(plan.f.guard_deadline);
  if (!plan.writable || end == TimePoint{} || plan.waits_until(end)) return false;
  plan.kill("the lease has expired");
  return plan.say("ending PostgreSQL at once: the lease has expired and was not renewed ({})",
                  why_not_renewed(plan));
}

// Names the members that have refused their failsafe promise, or have not answered.
std::string missing_promises(const Situation& s) {
  std::string text;
  for (const auto& [name, answer] : s.f.failsafe_answers)
    if (!answer.accepted && answer.asked_at >= s.mem.failsafe_since)
      text += fmt::format(". {} gives no failsafe promise: {}", name.str(), answer.problem);
  return s.mem.failsafe_asked_at == TimePoint{} ? std::string() : text;
}

bool lease_expiring(Plan& plan) {
  if (!plan.writable || !plan.deadline || *plan.deadline == TimePoint{}) return false;
  // If the leader key or our session has vanished from the store, do not stop the server yet: other
  // rules take the lock again. They give up after about 1 s (`reclaim_until`).
  const bool vanished = !plan.lock_mine || plan.cluster->leader->session != plan.f.session;
  if (vanished && plan.mem.reclaim_until != TimePoint{}) return false;
  const auto orderly_stop = times::orderly_stop(plan.lease_length - plan.f.watchdog_margin);
  if (plan.waits_until(*plan.deadline - orderly_stop)) return false;
  const auto* stop = plan.last_task(TaskKind::stop);
  const bool stopped = !plan.f.task && stop && !stop->failure;
  if (stopped && plan.node != nullptr && plan.node->observed_at < stop->finished)
    return plan.say("demoted self because the lease was running out; checking PostgreSQL");
  // Cancel a running task, unless it is a plain stop. A stop that first waits for an external
  // server or writes a checkpoint can take longer than the lease lasts.
  const auto* task = plan.f.task ? &plan.f.task->task : nullptr;
  if (task != nullptr &&
      (task->kind != TaskKind::stop || task->upstream.remote || task->checkpoint_first))
    plan.emit(CancelTask{plan.f.task->id});
  plan.start(Task{.kind = TaskKind::stop, .reason = "the lease is running out"});
  return plan.say(
      "demoted self because DCS is not accessible and I was a leader: the lease ends in {:.1f}s "
      "({}){}",
      in_seconds(*plan.deadline - plan.now),
      plan.f.store_problem,
      missing_promises(plan));
}

// After a restart of the agent, the lease of a running primary is unknown until the lock is bound
// to the agent's new session, or another node holds the lock. Until then, the guard kills the
// server at the deadline that the previous run of the agent has set. If there is no such deadline,
// this rule kills the server once the store has not answered for retry_timeout.
// A recorded pause sets `deadline` to zero, so this rule does not apply then.
bool lease_unknown(Plan& plan) {
  const bool store_speaks = plan.cluster != nullptr && plan.store_speaks();
  if (!plan.writable || plan.deadline || store_speaks) return false;
  if (!plan.f.node_current() || store::was_paused(plan)) return false;
  const auto silent_since = plan.cluster == nullptr
                                ? plan.mem.started_at
                                : std::max(plan.mem.started_at, plan.f.store_answered_at);
  const auto until = std::max(silent_since + plan.t.retry_timeout, plan.f.guard_deadline);
  if (plan.waits_until(until)) return false;
  plan.kill("no lease is known and the store does not answer");
  return plan.say(
      "ending PostgreSQL: it is a primary, no lease is known, and the store does not answer ({})",
      plan.f.store_problem);
}

// Whether the server may be a primary that neither this agent nor a guard would end at a deadline.
bool lacks_deadline(const Situation& s) {
  return (s.writable || s.node == nullptr) && !s.deadline && s.f.guard_deadline == TimePoint{};
}

bool system_id_mismatch(Plan& plan) {
  if (!plan.cluster->initialize) return false;
  const SystemId theirs(*plan.cluster->initialize);
  if (!is_valid(theirs) || !is_valid(plan.node->system_id) || theirs == plan.node->system_id)
    return false;
  if (plan.paused) {
    if (plan.lock_mine) release(plan, Release::plain);
    for (const auto& request : plan.f.requests)
      if (!plan.answered.contains(request.id))
        plan.reply(request.id, 503, "this node has the data of another cluster");
    return plan.alert(
        "system ID mismatch, but paused: {} != {}", theirs.str(), plan.node->system_id.str());
  }
  auto why = fmt::format(
      "system ID mismatch, node {} belongs to a different cluster: {} != {}; the data directory "
      "was not touched. Point this node at the right scope, or move its data directory away to let "
      "it clone the cluster. If the store was restored from a backup of a cluster that no longer "
      "exists, run `spiloctl remove`. If a program in create_replica_methods has restored these "
      "data, correct its source before you move the directory away",
      plan.id.node.str(),
      theirs.str(),
      plan.node->system_id.str());
  plan.emit(Exit{.status = 1, .why = why});
  return plan.alert("{}", why);
}

bool rebind_lock(Plan& plan) {
  if (!plan.lock_mine || plan.busy(InFlight::release)) return false;
  const auto& held = *plan.cluster->leader;
  // If a release of the lock got no answer, the store might still carry it out later. Bind the lock
  // to our session again: this changes the version of the leader key, so that a late release fails.
  // But during a handover the release is wanted, so another rule repeats it.
  const bool release_may_follow =
      plan.f.lock_in_doubt && held.version == plan.mem.release_unanswered && !plan.mem.handover;
  // If the store was restored from a backup while this node led, request a new grant of the lock.
  // The new grant tells the other members that the store names the right leader again.
  const bool known = !plan.lock_is_old() && !plan.restored;
  if (held.session == plan.f.session && known && !release_may_follow) return false;
  if (!plan.is_initialized()) return false;
  // A backup of the store can bring back a pause, in which lock_of_before() does not apply. A grant
  // would write to `sync` that this node has every commit, although it may lack the later ones.
  if (plan.paused && plan.restored && plan.lock_is_old() && !plan.writable) return false;
  // A request for the lock needs a session and a new read. While reads fail, the members' promises
  // can last for long. So let the later rules handle a server that hangs, stops or has crashed.
  const bool can_ask = !plan.f.session.empty() && plan.lock_view_current();
  const bool reads_fail = !can_ask && plan.f.read_failed_at != TimePoint{};
  if (plan.lock_on_promises() && reads_fail) return false;
  if (plan.f.session.empty() ||
      plan.now >= std::max(plan.f.session_valid_until, plan.mem.failsafe_until))
    return plan.say("waiting for a session with the store, to take our lock again");
  if (reads_fail)
    return plan.say(
        "waiting for a read of the store, to take our lock again. If this lasts, check whether the "
        "network drops large packets (MTU)");
  request_grant(plan, Rebound{});
  return release_may_follow
             ? plan.say("taking our lock again: a release got no answer and may still take effect")
             : plan.say("binding our lock to our present session");
}

bool stop_paused(Plan& plan) {
  if (!plan.f.stop_requested || !plan.paused) return false;
  // A restarted agent can record the pause only after it has taken its lock again.
  const bool restarted = plan.f.guard_deadline != TimePoint{} || lacks_deadline(plan);
  const bool needs_lock = !plan.unfenced() && restarted && plan.f.node_current();
  if (needs_lock && (system_id_mismatch(plan) || rebind_lock(plan))) return true;
  if (!plan.unfenced() && (plan.f.store_answers || plan.deadline || lacks_deadline(plan)))
    return plan.say("stopping; first telling the cluster that this leader knows of the pause");
  plan.emit(Exit{.status = 0, .why = "told to stop while paused", .end_session = false});
  return plan.say(
      "stopping; the cluster is paused, so PostgreSQL and the lock are left as they are");
}

bool stop_hung_disk(Plan& plan) {
  if (!plan.f.stop_requested || !plan.disk_hangs()) return false;
  plan.kill("its disk hangs");
  return plan.say("stopping; ending PostgreSQL at once, because an orderly stop would hang: {}",
                  plan.disk_problem());
}

bool stop_after_task(Plan& plan) {
  if (!plan.f.stop_requested || !plan.f.task) return false;
  if (release_shut_down(plan)) return true;
  const auto kind = plan.f.task->task.kind;
  const bool asks_outside = plan.f.task->task.upstream.remote;
  if ((kind != TaskKind::stop && kind != TaskKind::promote) || asks_outside)
    plan.emit(CancelTask{plan.f.task->id});
  return plan.say("stopping; waiting for {} to end", to_text(kind));
}

bool stop_server(Plan& plan) {
  if (!plan.f.stop_requested) return false;
  if (!plan.f.node_current()) return plan.say("stopping; looking at PostgreSQL");
  if (plan.node->down()) return false;
  // If the last attempt to stop the server was cancelled, try again. If it failed, kill the server.
  const auto* stop = plan.failed_task(TaskKind::stop);
  if (stop && !stop->failure->is(errc::cancelled) && !stop->task.upstream.remote) {
    plan.kill("it did not stop in order");
    return plan.say("stopping; PostgreSQL did not stop in order ({}), ending it at once",
                    stop->failure->text());
  }
  if (sync::leave_sync(plan))
    return plan.say("stopping; waiting until no commit waits for this standby");
  // Another node may lead, and clients could write here during a checkpoint.
  if (lacks_deadline(plan)) {
    stop_or_kill(plan, "the agent stops, and knows no lease");
    return plan.say("stopping PostgreSQL without a checkpoint: this primary has no known lease");
  }
  const bool primary = plan.is_primary();
  // The lease does not limit a replica's hold.
  const bool being_promoted = plan.writable && !primary;
  // Give a replica two minutes to stop. No other node waits for this, and the restartpoint that the
  // replica writes at shutdown makes its next start faster.
  plan.start(Task{.kind = TaskKind::stop,
                  .checkpoint_first = primary,
                  .timeout = primary ? Duration{} : Duration(2min),
                  .reason = "the agent stops",
                  .hold = being_promoted ? HoldMode::none : HoldMode::usual});
  return plan.say("stopping PostgreSQL, because the agent was told to stop");
}

bool stop_release(Plan& plan) {
  if (!plan.f.stop_requested || !plan.lock_mine || plan.node == nullptr) return false;
  if (server::may_miss_server(plan)) return false;
  // If the store does not answer, exit without a release: the leader key expires by itself.
  if (!plan.f.store_answers && !plan.busy(InFlight::release)) return false;
  release_with_status(plan);
  return plan.say("PostgreSQL is down, giving the lock away");
}

// Before the agent exits, it writes to its member key that PostgreSQL has stopped. So the list of
// members shows this node as stopped until the node's session expires. The agent tries this only
// once, because it must not delay the exit. If another machine uses its name, the key is not its
// own.
bool stop_exit(Plan& plan) {
  if (!plan.f.stop_requested) return false;
  const bool can_tell = plan.f.store_answers && !plan.f.session.empty() && !plan.namesake;
  // After the release of the lock, this node also reads the store once more. The data directory
  // then shows the next agent that a backup of the store is older: see note_status().
  const bool read_since = plan.cluster == nullptr || plan.lock_view_current();
  const bool telling = plan.busy(InFlight::publish) || !plan.mem.published.left || !read_since;
  if (can_tell && telling) return plan.say("PostgreSQL is down, telling the cluster");
  // If only the member key is bound to this node's session, leave the session open until it
  // expires. If the lock or another key may be bound to it too, end it to free that key at once.
  const bool only_said = can_tell && plan.mem.published_session == plan.f.session &&
                         !plan.f.lock_in_doubt && !needs_session(plan.id, plan.f, plan.mem);
  plan.emit(Exit{.status = 0, .why = "told to stop", .end_session = !only_said});
  return plan.say("stopped");
}

bool observing(Plan& plan) {
  return !plan.f.node_current() && plan.say("looking at PostgreSQL");
}

bool waiting_for_store(Plan& plan) {
  if (plan.cluster != nullptr) return false;
  return plan.say("{}waiting for the store: {}",
                  store::paused_when_last_seen(plan) ? "paused when last seen; " : "",
                  plan.f.store_problem.empty() ? "not read yet" : plan.f.store_problem);
}

bool name_taken(Plan& plan) {
  // A restored store can have our member key with an old address. The primary still needs its lock.
  if (!plan.namesake || lease::outlives_grant(plan)) return false;
  const auto* other = plan.cluster->member(plan.id.node);
  return plan.alert(
      "another node uses the name {}{}: this node does nothing until you rename one of the two",
      plan.id.node.str(),
      other != nullptr && other->api_url != plan.id.api_url ? " (" + other->api_url + ")" : "");
}

bool nobody_led_since(const Situation& s) {
  if (s.id.plant.no_token_check) return true;
  // A store that was emptied or restored counts its versions from a lower number again. Another
  // node's grant of the lock can then have the same version as ours, so compare the holder, too.
  const auto& term = s.cluster->term;
  const bool ours = term.holder == s.id.node && term.version == s.mem.last_term.version;
  return ours || !term.has_grant() || lease::outlives_grant(s);
}

// After a restore from a backup, the store can name an earlier leader. This running primary then
// replaces that leader's key by a new grant for itself. No other node can have been promoted
// meanwhile, because this node's lease or the promises of all members are still valid. During a
// pause there is no lease. Then it is enough that this node knows of no later grant.
bool replace_old_grant(Plan& plan) {
  if (!plan.leader_other || !lease::outlives_grant(plan)) return false;
  const auto& old = *plan.cluster->leader;
  request_grant(plan, Reclaimed{});
  return plan.say(
      "the store was restored from a backup and names {}, which led before this node: taking the "
      "lock back",
      old.holder.str());
}

// Whether the standbys may have revoked the lock because this server or its disk hangs.
bool is_stalled(const Situation& s) {
  if (s.paused || s.restored || !s.cluster->sync.gated) return false;
  return s.node->process == NodeView::Process::hung || s.disk_has_waited(times::stalled_leader / 4);
}

bool reclaim_lock(Plan& plan) {
  if (!plan.unlocked || !plan.writable || !plan.mem.was_primary) return false;
  if (plan.now >= plan.deadline.value_or(TimePoint{}) && !plan.paused) return false;
  if (!nobody_led_since(plan)) {
    if (plan.paused)
      return plan.alert(
          "paused: PostgreSQL continues as a primary, although the lock was granted to {} after "
          "us. If that server runs as a primary, too, stop one of the two",
          plan.cluster->term.holder.str());
    plan.kill("another node has led since");
    return plan.say("ending PostgreSQL at once: the lock was granted to {} after us",
                    plan.cluster->term.holder.str());
  }
  if (is_stalled(plan) && !lease::leads_without_key(plan)) {
    plan.kill("it is stalled, and has lost its lock");
    server::give_up_server(plan, plan.memory);
    return plan.say(
        "ending PostgreSQL at once: our lock is gone, and the server or its disk hangs");
  }
  request_grant(plan, Reclaimed{});
  if (!lease::leads_without_key(plan) || plan.now < plan.mem.unlocked_since + times::reclaim)
    return plan.say(
        "our key has vanished from the store, taking it again; no other node has held it");
  if (!plan.mem.sync_problem.empty())
    return plan.say("the store does not grant our lock again yet; {}", plan.mem.sync_problem);
  return plan.say(
      "the store does not grant our lock again yet. Leading on the promises of all members");
}

constexpr std::array lease_table = {
    RuleEntry{"lock-taken", "A primary is killed when another node holds the lock.", lock_taken},
    RuleEntry{"lease-over", "A primary is killed when its lease expires.", lease_over},
    RuleEntry{
        "lease-expiring",
        "If a lease is not renewed, its primary is stopped in order just before the lease expires.",
        lease_expiring},
    RuleEntry{"lease-unknown",
              "After a restart of the agent, a primary without a known lease is killed if the "
              "store does not answer for retry_timeout.",
              lease_unknown},
};

constexpr std::array stop_table = {
    RuleEntry{"stop-paused",
              "If the agent is told to stop while the cluster is paused, PostgreSQL and the lock "
              "stay as they are.",
              stop_paused},
    RuleEntry{"stop-hung-disk",
              "An agent that is told to stop kills a primary whose disk hangs.",
              stop_hung_disk},
    RuleEntry{"stop-after-task",
              "An agent that is told to stop ends its running task first.",
              stop_after_task},
    RuleEntry{"stop-server",
              "An agent that is told to stop shuts PostgreSQL down in order.",
              stop_server},
    RuleEntry{"stop-release",
              "An agent that is told to stop releases the lock once PostgreSQL is down.",
              stop_release},
    RuleEntry{
        "stop-exit", "An agent that is told to stop exits when nothing is left to do.", stop_exit},
};

constexpr std::array lock_table = {
    RuleEntry{"observing",
              "The agent decides nothing on an outdated observation of PostgreSQL.",
              observing},
    RuleEntry{"waiting-for-store",
              "The agent starts nothing before it has read the store once.",
              waiting_for_store},
    RuleEntry{"name-taken",
              "If another node uses the same name, this node neither leads nor follows.",
              name_taken},
    RuleEntry{
        "upgrade",
        "For a major upgrade the primary stops, and each agent leaves its data to the upgrade.",
        upgrade_takes_node},
    RuleEntry{"system-id-mismatch",
              "A data directory of another cluster is left alone, and the agent ends.",
              system_id_mismatch},
    RuleEntry{"upgrade-returns",
              "After a major upgrade or its way back, the leader goes on without an election.",
              upgrade_returns_node},
    RuleEntry{
        "lock-of-before",
        "Only a running primary keeps a lock from before its agent's lease. Any other node needs "
        "an election.",
        lock_of_before},
    RuleEntry{"lock-renamed",
              "A lock that names another node, but is bound to this agent's session, is deleted.",
              lock_renamed},
    RuleEntry{"older-data",
              "A primary whose data were replaced by older ones is stopped and releases the lock.",
              older_data},
    RuleEntry{
        "rebind-lock",
        "If the lock is bound to an earlier session of this node, it is bound to the present one.",
        rebind_lock},
    RuleEntry{"replace-old-grant",
              "A running primary takes the lock back from a store that has forgotten its grant.",
              replace_old_grant},
    RuleEntry{
        "lock-imported",
        "A lock that was imported without its session never expires. If its holder is gone, an "
        "operator must delete it.",
        lock_imported},
    RuleEntry{"leader-of-before",
              "A restored store may name an old leader. Replicas follow it only after a new grant "
              "of the lock.",
              leader_of_before},
    RuleEntry{"reclaim-lock",
              "If the leader key vanishes, the running primary takes it again, unless another node "
              "has led since, or the server or its disk hangs.",
              reclaim_lock,
              Logged::each},
    RuleEntry{"adopt-primary",
              "A primary found without a lock is adopted if it is the only history, else stopped.",
              adopt_primary,
              Logged::each},
};

}  // namespace

std::span<const RuleEntry> lease_rules() noexcept {
  return lease_table;
}

std::span<const RuleEntry> stop_rules() noexcept {
  return stop_table;
}

std::span<const RuleEntry> lock_rules() noexcept {
  return lock_table;
}

}  // namespace spilo::ha::rules
