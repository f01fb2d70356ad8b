// Rules for a server that is down, starting or hung.
#include <array>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

constexpr int hopeless_attempts = 5;      // one after the other, within half a minute
constexpr Duration hopeless_guard = 30s;  // no guard could be started for so long

// Whether the crashed primary gets more time to start again before another node should lead.
bool waits_after_crash(Plan& plan) {
  return plan.mem.crash_count <= server::crashes_in_place &&
         plan.waits_until(plan.mem.crashed_at + recovery_limit(plan));
}

bool down_while_paused(Plan& plan) {
  if (!plan.paused || !plan.node->down() || plan.starts_by_request()) return false;
  // A handover that an operator requested continues while the cluster is paused: the candidate must
  // get all commits, and this node must follow it.
  const auto* stop = plan.last_task(TaskKind::stop);
  const bool handed_over = stop && !plan.lock_mine && plan.mem.released_at >= stop->started;
  if (plan.mem.handover || handed_over || site::stopped_to_follow(plan)) return false;
  // A server that was stopped to follow an external server starts again if it can't follow.
  if (stop && stop->failure && stop->task.upstream.remote && plan.mem.crashed_at == TimePoint{})
    return false;
  if (plan.unlocked && plan.named_in_failover()) return false;  // its server must run to lead
  if (plan.lock_mine) {
    release_with_status(plan);
    return plan.say("removed leader lock because postgres is not running");
  }
  return plan.say("postgres is not running");
}

// Waits while the lock is being released, or might have been released.
bool releasing(Plan& plan) {
  if (!plan.node->down()) return false;
  if (plan.busy(InFlight::release)) return plan.mention("giving the lock away");
  const bool in_doubt = plan.f.lock_in_doubt && !plan.lock_view_current();
  if (!plan.lock_mine || !in_doubt || !plan.f.store_answers) return false;
  return plan.say("reading the store, to see whether the lock is still ours");
}

bool fail_over_after_crash(Plan& plan) {
  if (!plan.lock_held || !plan.node->down()) return false;
  // Without a guard, this server is never started as a primary. So another node should lead.
  const bool unguarded = lease::guard_missing(plan) && plan.standby == nullptr;
  // If the server ends at each start, or can't follow the external server, another node might be
  // able to lead. A long recovery does not count: primary_start_timeout limits it.
  const auto& attempt = plan.f.last_task;
  const bool crashed = plan.mem.crashed_at != TimePoint{};
  const bool refuses = attempt && attempt->failure && attempt->failure->is(errc::command_failed);
  const bool stuck =
      plan.mem.attempt_failures >= 3 && (plan.standby != nullptr || !crashed || refuses);
  if (!unguarded && !stuck && (!crashed || waits_after_crash(plan))) return false;
  const auto checkpoint = std::max(plan.node->checkpoint_end, plan.node->checkpoint_lsn);
  const auto last = std::max(checkpoint, plan.cluster->status.optime);
  const auto since = unguarded          ? lease::unguarded_round(plan)
                     : stuck && attempt ? attempt->finished
                                        : plan.mem.crashed_at;
  if (unguarded) plan.wake_at(since + plan.t.loop_wait);
  const auto candidates = data::find_candidate(plan, {}, data::least_to_lead(plan, last), since);
  if (candidates.best != nullptr) {
    release_with_status(plan);
    return plan.say(
        "PostgreSQL is down, giving the lock away to fail over; {} or another member can lead",
        candidates.best->node.str());
  }
  if (!candidates.waiting_for.empty())
    return plan.say("PostgreSQL is down, asking {} whether it can lead",
                    candidates.waiting_for.str());
  // No member can lead now, and this server can't start as the primary. The servers of the other
  // members might be down, too, because they wait until they can follow this node. They start when
  // no node has the lock, so release it.
  const bool no_guard = unguarded && plan.now >= plan.f.guard_lost_at + hopeless_guard;
  const bool fails = plan.mem.attempt_failures >= hopeless_attempts && attempt && attempt->failure;
  if (!no_guard && !fails) return false;
  release_with_status(plan);
  return plan.say("giving the lock away, PostgreSQL can't be started here: {}",
                  no_guard ? plan.f.guard_problem : attempt->failure->text());
}

// Whether a crashed primary may start again although its lease has expired during an outage of the
// store: all members have promised not to take the lock.
bool restarts_on_promises(const Situation& s) {
  if (s.mem.promises_given_up || s.outside != nullptr) return false;
  if (!s.lock_on_promises() || s.lock_is_old() || !s.deadline) return false;
  const auto least = times::least_for_promotion(s.lease_length - s.f.watchdog_margin);
  return s.now + least < *s.deadline;
}

bool restart_in_place(Plan& plan) {
  const bool promised = restarts_on_promises(plan);
  if (!plan.lock_held && !promised) return false;
  if (!plan.node->down() || !was_in_production(*plan.node) || plan.standby != nullptr) return false;
  if (plan.waits_until(plan.mem.attempt_not_before))
    return plan.say("waiting before starting PostgreSQL again");
  if (!plan.f.guard_ready) return plan.say("waiting for the guard: {}", plan.f.guard_problem);
  if (!promised && !lease::may_open_for_writes(plan))
    return plan.say("not starting as the primary before the lease is renewed");
  plan.start(Task{.kind = TaskKind::start,
                  .as_primary = true,
                  .timeout = recovery_limit(plan),
                  .reason = promised ? "it was down and all members let it lead without the store"
                                     : "it was down and we hold the lock"});
  return plan.say("starting primary after failure");
}

// After a failed promotion the server was killed, because it might have become a primary later.
// Release the lock, so that another node can try first.
bool promotion_failed(Plan& plan) {
  const auto* failed = plan.failed_task(TaskKind::promote);
  if (!plan.lock_mine || !plan.node->down() || !failed) return false;
  if (plan.mem.promote_failed_at < plan.f.lock_changed_at) return false;  // under an earlier grant
  release(plan, Release::plain);
  return plan.say("giving the lock away: the promotion failed: {}", failed->failure->text());
}

// A server that starts just after the release of its lock would only compete with the candidate.
bool wait_for_candidate(Plan& plan) {
  if (!plan.node->down() || !plan.unlocked || plan.mem.released_at == TimePoint{}) return false;
  // After lock_of_before() there is no candidate, and this server may have the newest data.
  if (!plan.mem.last_term.has_grant() || plan.mem.was_cut_off) return false;
  if (!plan.waits_until(plan.mem.released_at + times::successor(plan.t.loop_wait))) return false;
  return plan.mention("the lock was given away, waiting for a new leader");
}

// The recovery of a backup begins a new timeline. The cluster would take it for newer than the
// other members' data, although these may have more commits. So run this recovery only if an
// operator has chosen these data, or if neither the store nor a member knows the cluster.
bool waits_with_backup(Plan& plan) {
  if (!plan.unlocked || !plan.node->from_backup || plan.named_in_failover()) return false;
  if (!store::store_is_blank(plan) || member_with_data(plan) != nullptr)
    return plan.advise(
        "waiting for a leader to follow: the data here are from a backup, and other members may "
        "have newer data. To continue with this backup: `spiloctl failover --candidate {}`",
        plan.id.node.str());
  // The store may have lost everything. Then the other members report their data within this time.
  const auto until = writers::lost_leases_end(plan);
  if (!plan.waits_until(until)) return false;
  return plan.say(
      "not recovering the backup yet: the store has no record of a leader, and members with newer "
      "data may report within {:.1f}s",
      in_seconds(until - plan.now));
}

bool has_own_wal(const Situation& s) {
  return ran_without_standby_signal(*s.node, s.id.node, s.cluster->term);
}

// A promotion begins a new timeline. But a replica that runs without standby.signal writes its own
// WAL on the leader's timeline. It can then have the longest log, although it lacks commits. Only
// the control file shows this, and a start as a standby would overwrite that file.
bool waits_with_own_wal(Plan& plan) {
  // A synchronous standby can be elected from an old timeline, too.
  const bool outdated = data::on_old_timeline(plan) && !plan.synchronous;
  if (!plan.unlocked || plan.standby != nullptr || plan.named_in_failover()) return false;
  if (!has_own_wal(plan) || outdated) return false;
  return plan.advise(
      "waiting for a leader to follow: this replica has run without standby.signal, so its WAL "
      "position does not show which commits it has. If no other member has the data: `spiloctl "
      "failover --candidate {}`",
      plan.id.node.str());
}

bool waits_after_failed_start(Plan& plan) {
  if (!plan.backing_off()) return false;
  const auto& last = plan.f.last_task;
  return plan.say_as(server::outcome_of_attempts(plan),
                     "waiting before the next attempt: {}",
                     last && last->failure ? last->failure->text() : "the last one failed");
}

bool waits_for_leader_role(Plan& plan, const Upstream& upstream) {
  const auto* leader = plan.leader_member();
  if (leader == nullptr || upstream.remote || leader->name != upstream.name) return false;
  // After a handover, a start would slow the promotion down, and its first commits need no start
  // unless they wait for this server. Patroni's nodes, which have no `home`, stay "promoted" longer.
  const bool can_wait = plan.is_primary() && plan.mem.released_at != TimePoint{} &&
                        !plan.is_voter() && !leader->home.empty();
  const bool leads = leader->role == "primary" || leader->role == "standby_leader" ||
                     (leader->role == "promoted" && !can_wait);
  if (leads || server::answers_as_primary(plan, *leader)) return false;
  return plan.mention("waiting for {}, the leader, to run as a primary", leader->name.str());
}

// A replica can't register the cluster in the store, so a former primary must not start as one yet.
bool waits_for_registration(Plan& plan) {
  const auto& initialize = plan.cluster->initialize;
  if (!plan.unlocked || !plan.is_primary() || plan.cluster_is_recorded()) return false;
  return plan.say(
      "waiting: this server was a primary, and the store does not know its cluster yet{}",
      initialize ? ": a node has claimed to create one" : "");
}

bool start_with_upstream(Plan& plan, const Upstream& upstream) {
  // Another member may have commits that the external server lacks, for example because that server
  // was restored from a backup. With WAL of that server, this node would seem to be ahead of that
  // member. But a backup needs this WAL to become consistent.
  const bool needs_wal = plan.node->from_backup && !upstream.own_history;
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = upstream,
                  .follow = !upstream.remote || plan.lock_mine || needs_wal,
                  .synchronous = plan.synchronous && upstream.name == server::leader_of(plan).name,
                  .reason = "the server was down"});
  return plan.say("starting as a secondary of {}", upstream.name.str());
}

bool start_without_upstream(Plan& plan) {
  // The recovery of a backup begins a timeline, on which a standby cluster would get no more WAL.
  const bool follows = plan.leader_other || plan.standby != nullptr;
  const bool demoted = plan.lock_mine && plan.standby != nullptr &&
                       plan.cluster->term.follows_outside && plan.is_primary();
  plan.start(Task{.kind = TaskKind::start,
                  .follow = !plan.id.tags.nostream,
                  .recovers_backup = plan.node->from_backup && !follows,
                  .reason = plan.lock_mine      ? "we hold the lock"
                            : plan.leader_other ? "it was down, and is tagged nostream"
                                                : "no node leads yet",
                  .hands_over_by_archive = demoted,
                  .keeps_log_end = !plan.mem.older_data.empty() ||
                                   plan.node->last_lsn() < plan.cluster->status.optime});
  return plan.say("{}",
                  plan.lock_mine ? "starting as readonly because i had the session lock"
                  : plan.leader_other
                      ? "starting as a secondary that only restores from the archive"
                      : "starting as a secondary, no node leads yet");
}

// A start as a standby empties the unlogged tables. So the last leader's primary stays down during
// the election, and restart_in_place() starts it if it wins. The wait is limited, because the other
// members may need this server's WAL.
bool races_while_down(Plan& plan) {
  if (!data::can_resume(plan) || plan.paused || plan.request.requested()) return false;
  if (!is_eligible(plan.id.tags) || lease::guard_missing(plan)) return false;
  // This run of the agent has released the lock, so that another member leads.
  if (plan.cluster->term.released && plan.mem.last_term.has_grant()) return false;
  const auto since = std::max(plan.mem.unlocked_since, plan.mem.started_at);
  return plan.waits_until(since + plan.longest_lease() + 2 * times::own_log);
}

bool start_server(Plan& plan) {
  if (!plan.node->down() || races_while_down(plan)) return false;
  if (waits_after_failed_start(plan)) return true;
  // A former primary compares its history with the leader's, even if it follows another member.
  const bool was_primary = (plan.is_primary() || has_own_wal(plan)) && plan.leader_other;
  // A comparison with the external server can need a crash recovery, which writes WAL. Older data
  // would then look complete in the election. So start such a server without an upstream.
  const bool older = plan.unlocked && plan.cluster->term.own_history && plan.is_primary() &&
                     data::may_lack_wal_of_site(plan);
  const auto tagged = older ? Upstream{} : server::upstream_of(plan);
  const auto leader = server::leader_of(plan);
  const auto& upstream =
      was_primary && !tagged.remote && !tagged.conn_url.empty() ? leader : tagged;
  if (!upstream.conn_url.empty())
    return waits_with_own_wal(plan) || waits_for_leader_role(plan, upstream) ||
           start_with_upstream(plan, upstream);
  // This server might have WAL that no other node has, and an archive does not show that.
  const bool compares = was_primary || server::has_passed_timeline_end(plan);
  if ((plan.leader_other && !plan.id.tags.nostream) || (compares && leader.conn_url.empty()))
    return plan.say("waiting for {}, the leader, to publish its address",
                    plan.cluster->leader->holder.str());
  if (!compares)
    return waits_with_backup(plan) || waits_with_own_wal(plan) || waits_for_registration(plan) ||
           start_without_upstream(plan);
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = leader,
                  .follow = false,
                  .reason = was_primary ? "it was a primary, and is tagged nostream"
                                        : "it has restored WAL that the leader lacks"});
  return plan.say("comparing histories with {}, before this server goes on from the archive",
                  leader.name.str());
}

// A hung replica does not race for the lock, but it may be the only member that can lead. Its next
// start replays all WAL on its disk. While a node leads, the replica may still confirm commits, so
// it is left alone.
bool replica_hung(Plan& plan) {
  if (plan.node->process != NodeView::Process::hung) return false;
  if (!plan.is_replica() || !plan.is_initialized()) return false;
  // A leader without a key may still lead on our promise.
  if (!plan.unlocked || plan.paused || writers::promised_leader(plan) != nullptr) return false;
  // A server that was started again gets the whole time again.
  const auto& last = plan.f.last_task;
  const auto since =
      std::max({plan.mem.hung_since, plan.mem.unlocked_since, last ? last->finished : TimePoint{}});
  const auto limit = std::max<Duration>(response_limit(plan), plan.t.retry_timeout);
  if (plan.node->observed_at < since + limit) return false;
  plan.kill("it does not answer, and no node leads");
  return plan.say("ending PostgreSQL at once: no node leads, and it has not answered for {:.0f}s",
                  in_seconds(plan.now - plan.mem.hung_since));
}

bool server_hung(Plan& plan) {
  if (plan.node->process != NodeView::Process::hung || plan.paused) return false;

  // By then the rules have ended the server if that helps the cluster.
  const auto limit = response_limit(plan) + 2 * plan.t.retry_timeout;
  const bool lasts = plan.now >= plan.mem.hung_since + limit;
  return plan.say_as(lasts ? Outcome::needs_operator : Outcome::routine,
                     "PostgreSQL has not answered for {:.0f}s: {}",
                     in_seconds(plan.now - plan.mem.hung_since),
                     plan.node->problem);
}

// Kills a server whose stop does not end. This applies only if no task waits for that stop any
// more, because the task had a time limit, or because the agent that began it has ended.
bool stop_stuck(Plan& plan) {
  if (plan.node->process != NodeView::Process::stopping || plan.paused) return false;
  if (plan.mem.stopping_since == TimePoint{}) return false;
  if (plan.waits_until(plan.mem.stopping_since + plan.t.retry_timeout)) return false;
  plan.kill("its stop does not end");
  server::note_kill_to_restart(plan.memory);
  return plan.say("ending PostgreSQL at once: it has been stopping for {:.0f}s",
                  in_seconds(plan.now - plan.mem.stopping_since));
}

// Whether a comparison in the last minute has shown that this replica has data that the leader
// lacks. The rule own-history then tells the operator to choose.
bool keeps_own_data(Plan& plan) {
  const auto& own = plan.mem.own_history;
  return own && own->term == plan.cluster->term.number && plan.waits_until(own->compared_at + 1min);
}

// A replica that waits for WAL was started while no node led, or while another node led. Its next
// start compares its history with the leader's. Stop it in order: otherwise its files do not show
// the end of its log, and the comparison would find no difference.
bool started_alone(Plan& plan) {
  if (!plan.leader_other || !server::waits_in_vain(plan) || keeps_own_data(plan)) return false;
  // During the leader's promotion, the next start would get no upstream either.
  const auto& leader = *plan.leader_member();
  const bool promotes = leader.role == "replica" || leader.role == "promoted";
  if (plan.synchronous && promotes && !server::answers_as_primary(plan, leader)) return false;
  plan.start(Task{.kind = TaskKind::stop, .reason = "it gets no WAL from the leader"});
  return plan.say("PostgreSQL waits for WAL from a primary: starting it again to follow {}",
                  plan.cluster->leader->holder.str());
}

// A replica that needs more WAL to start waits for ever if its upstream has removed this WAL. A
// rejoin checks this, and stops the server only for a copy.
bool start_lacks_wal(Plan& plan) {
  constexpr Duration pause = 30s;
  if (!plan.leader_other || plan.paused || !plan.node->waits_for_primary) return false;
  const auto upstream = server::upstream_of(plan);
  if (plan.node->has_started() && plan.node->streaming) return false;
  if (upstream.conn_url.empty() || !server::follows(plan, upstream)) return false;
  const auto& last = plan.f.last_task;
  if (plan.waits_until((last ? last->finished : plan.mem.started_at) + pause)) return false;
  plan.start(
      Task{.kind = TaskKind::rejoin, .upstream = upstream, .reason = "its start waits for WAL"});
  return plan.say("checking whether {} has the WAL that PostgreSQL needs to start",
                  upstream.name.str());
}

bool server_starting(Plan& plan) {
  if (plan.node->running() || plan.node->down()) return false;
  // A replica that only waits for a primary can become the primary itself.
  if (plan.node->has_started() && (!plan.leader_other || (!plan.paused && keeps_own_data(plan))))
    return false;
  return plan.say(
      "PostgreSQL is {}",
      plan.node->process == NodeView::Process::stopping ? "stopping" : "still starting up");
}

constexpr std::array crash_table = {
    RuleEntry{"down-while-paused", "Nothing is started while paused.", down_while_paused},
    RuleEntry{"releasing",
              "A server that is down is not started while another node may be taking its lock.",
              releasing},
    RuleEntry{"note-following",
              "Before a former primary follows an external server, it records in the store that "
              "the cluster's own timelines no longer apply.",
              note_following},
    RuleEntry{"handover-release",
              "In a handover the lock is released once the candidate has every commit.",
              handover_release,
              Logged::each},
    RuleEntry{
        "fail-over-after-crash",
        "If a primary is down for too long and another member can lead, the lock is released.",
        fail_over_after_crash},
    RuleEntry{
        "yield-to-outside",
        "If standby_cluster names a server that leads, the cluster follows it and promotes no "
        "node.",
        yield_to_outside},
    RuleEntry{"restart-in-place",
              "A primary that is down and holds the lock is started again.",
              restart_in_place},
    RuleEntry{"promotion-failed",
              "After a failed promotion the node ends its server and releases the lock.",
              promotion_failed},
    // The name of this rule is older than the word "candidate". It stays, because names of rules do
    // not change.
    RuleEntry{"wait-for-heir",
              "A node that has released the lock gives other members a few seconds to take it.",
              wait_for_candidate},
    RuleEntry{"start-server",
              "A server that is down is started as a replica. The last leader's primary first "
              "races for the lock if it has stopped cleanly.",
              start_server},
    RuleEntry{"replica-hung",
              "A hung replica is killed if no node has led for primary_response_timeout.",
              replica_hung},
    RuleEntry{"server-hung", "A server that does not answer is reported.", server_hung},
    RuleEntry{"stop-stuck",
              "A server is killed if its stop does not end and no task waits for it.",
              stop_stuck},
    RuleEntry{
        "started-alone",
        "A replica that does not finish its start is started again if another node leads now.",
        started_alone},
    RuleEntry{"start-lacks-wal",
              "A replica is reinitialized if its upstream has removed WAL that it needs to start.",
              start_lacks_wal},
    RuleEntry{
        "server-starting", "A server that is starting or stopping is waited for.", server_starting},
};

}  // namespace

bool was_in_production(const NodeView& node) {
  return node.role == NodeView::Role::primary && has_state_of_primary(node);
}

std::span<const RuleEntry> crash_rules() noexcept {
  return crash_table;
}

}  // namespace spilo::ha::rules
