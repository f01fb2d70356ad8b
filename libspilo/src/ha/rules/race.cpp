// Rules for taking the lock while no node holds it. Each node decides for itself whether it
// requests the lock, and the store grants it to only one node.
#include <array>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// Lets this replica follow a leader that has lost the store, if it follows no server. This node's
// agent or server has restarted since that leader's key expired. Commits may wait for this standby.
bool follow_without_lock(Plan& plan, const NodeName& leader, const FailsafePromise& promise) {
  const Upstream upstream{.name = leader, .conn_url = promise.conn_url};
  if (upstream.conn_url.empty() || plan.cluster->term.holder != leader || plan.restored ||
      plan.paused || plan.standby != nullptr || plan.id.tags.nostream)
    return false;
  if (data::has_left_grant(plan, plan.cluster->term.number)) return false;
  // The task compares the histories, and needs the end of this server's log for that.
  if (!plan.is_replica() || !plan.server_answers() || plan.node->replays) return false;
  // A synchronous standby ignores its tag replicatefrom: the leader can't choose another one now.
  const bool has_source = !plan.is_voter() && !server::upstream_of(plan).conn_url.empty();
  if (plan.node->streaming || has_source || server::follows(plan, upstream)) return false;
  const auto& last = plan.f.last_task;
  const bool has_failed = last && last->task.unchanged && last->failure;
  if (plan.waits_until(has_failed ? last->finished + plan.t.loop_wait : TimePoint{})) return false;
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = upstream,
                  .unchanged = true,
                  .reason = "its leader has lost the store"});
  return plan.say(
      "following {}, which leads without the store: its commits may wait for this standby",
      leader.str());
}

bool race_evidence(Plan& plan) {
  if (!plan.unlocked) return false;
  // The observation of PostgreSQL must be newer than the loss of the leader. Otherwise this node
  // would compare an outdated WAL position with the positions of the other members.
  if (plan.node->observed_at < plan.mem.unlocked_since) {
    plan.observe();
    return plan.mention("no node leads; checking PostgreSQL before the election");
  }
  // The rule race-promised needs no store, and does not take the lock.
  if (writers::promised_leader(plan) != nullptr) return false;
  // A store that can be read, but refuses writes, seems to answer and not to answer in turns.
  const bool readable = !plan.f.lock_problem.empty() && plan.f.read_failed_at == TimePoint{};
  std::string why;
  if (!plan.f.store_answers && !readable)
    why = ", and the store does not answer: " + plan.f.store_problem;
  else if (plan.f.session.empty() ||
           plan.now + times::least_for_race(plan.lease_length) >= plan.f.session_valid_until)
    why = "; waiting for a session with the store";
  if (why.empty()) return false;

  restart_head_start(plan);
  // A slow store gives both reasons in turns. The log repeats no sentence with the same format
  // string, so both reasons share one.
  return plan.say("no node leads{}", why);
}

// Without a guard this node would not be promoted, so it does not take the lock.
bool race_unguarded(Plan& plan) {
  if (!plan.unlocked || plan.f.guard_ready || plan.standby != nullptr) return false;
  if (!plan.is_replica() && !data::can_resume(plan)) return false;
  return plan.advise("not taking the lock: the guard is not ready: {}", plan.f.guard_problem);
}

// A promotion can write the configuration files. That removes the restore_command of a recovery
// that a person has started, and PostgreSQL would end the recovery without the remaining WAL.
bool race_recovering(Plan& plan) {
  if (!plan.unlocked || plan.standby != nullptr || !plan.is_replica()) return false;
  if (!plan.node->alive() || !plan.node->recovers_backup || plan.node->replay_paused) return false;
  return plan.decline(
      "not taking the lock: PostgreSQL still recovers a backup, as recovery.signal asks");
}

// Only an operator knows whether the backup's configuration or this node's is the right one.
bool race_unconfigured(Plan& plan) {
  const auto problem = store::old_config_problem(plan);
  return plan.unlocked && !problem.empty() && plan.alert("not taking the lock: {}", problem);
}

template <Danger danger>
bool waits_for_danger(Plan& plan) {
  return plan.heeds(writers::judge(danger, plan));
}

// Like waits_for_danger(), for a leader that may still accept writes without its lock.
template <Danger danger>
bool while_it_may_write(Plan& plan) {
  if (!waits_for_danger<danger>(plan)) return false;
  writers::note_possible_writer(plan.memory);
  return true;
}

template <Doubt doubt>
bool waits_for_doubt(Plan& plan) {
  return plan.heeds(data::judge(doubt, plan));
}

// The rule race-restored has the same wait for a restored store.
bool race_unknown(Plan& plan) {
  return !plan.restored && while_it_may_write<Danger::lost_lease>(plan);
}

bool race_promised(Plan& plan) {
  if (!while_it_may_write<Danger::promised>(plan)) return false;
  owned(plan.memory).compared_since = TimePoint{};  // the election begins after the promise
  restart_head_start(plan);
  const auto& leader = *writers::promised_leader(plan);
  follow_without_lock(plan, leader, plan.mem.promises.at(leader));
  return true;
}

constexpr std::array race_table = {
    RuleEntry{
        "race-evidence",
        "A node races for the lock only with a new observation of PostgreSQL and a valid session.",
        race_evidence,
        Logged::each},
    RuleEntry{"race-named",
              "A candidate that cannot take the lock deletes the request, so that the other nodes "
              "need not wait for it.",
              race_named},
    RuleEntry{"race-recovering",
              "A node does not take the lock while its server recovers a backup.",
              race_recovering},
    RuleEntry{"race-unconfigured",
              "If a restored store would change the role of the site or weaken the synchronous "
              "mode, no node takes the lock until an operator has corrected the configuration.",
              race_unconfigured},
    RuleEntry{"race-promised",
              "A node that has promised a leader not to take the lock keeps this promise.",
              race_promised},
    RuleEntry{"fence",
              "A synchronous standby stops receiving WAL before it votes, so that the last leader "
              "can acknowledge no further commit.",
              fence_standby,
              Logged::each},
    RuleEntry{
        "race-unguarded", "A node without a working guard does not take the lock.", race_unguarded},
    RuleEntry{"race-synchronous",
              "A node that may lack acknowledged commits does not take the lock.",
              waits_for_doubt<Doubt::lacks_commits>},
    RuleEntry{
        "race-elsewhere",
        "In failsafe mode, a node that just started, was cut off from the store, or is not listed, "
        "first asks every listed member whether it is still the leader.",
        waits_for_danger<Danger::unknown_promise>},
    RuleEntry{"race-outlived",
              "No replica is promoted while the last leader's PostgreSQL still runs as a primary "
              "without agent and guard. Without the fence, a server that seems frozen gets one ttl "
              "to answer.",
              while_it_may_write<Danger::outlived>},
    RuleEntry{"race-unknown",
              "If the store has no record of a leader, wait one ttl: an old lease may still be "
              "valid, and other members may have more data.",
              race_unknown},
    RuleEntry{"race-deleted",
              "A lock that was deleted is free once its leader's lease has expired, or in a "
              "synchronous mode once that leader's processes are gone, or its machine has been "
              "silent for silence_timeout.",
              while_it_may_write<Danger::deleted_key>},
    RuleEntry{
        "race-paused",
        "If the last leader was paused and does not answer, only an operator can name the next "
        "one.",
        while_it_may_write<Danger::paused_leader>},
    RuleEntry{"race-after-pause",
              "After a pause, a node first asks the PostgreSQL of each other member for its role.",
              waits_for_danger<Danger::unasked_after_pause>},
    RuleEntry{"race-promoted-by-hand",
              "After a pause, no replica is promoted while another member's PostgreSQL runs as a "
              "primary, or does not tell its role.",
              while_it_may_write<Danger::promoted_by_hand>},
    RuleEntry{"race-restored",
              "If the store was restored from a backup, wait one ttl: a leader that it has "
              "forgotten may still have a lease.",
              while_it_may_write<Danger::lost_lease>},
    RuleEntry{"race-by-request",
              "If a request names a candidate, that node takes the lock.",
              race_by_request},
    RuleEntry{"race-excluded", "Some nodes never take the lock by themselves.", race_excluded},
    RuleEntry{"race-backup",
              "A node whose data may be from a backup first asks every member of the last leader "
              "for newer data.",
              waits_for_doubt<Doubt::backup>},
    RuleEntry{"race-missing",
              "If the store was emptied or restored, a node first hears every member that it "
              "remembers.",
              waits_for_doubt<Doubt::unheard_members>},
    RuleEntry{"race-behind",
              "A replica that lags by more than maximum_lag_on_failover does not take the lock.",
              waits_for_doubt<Doubt::behind>,
              Logged::each},
    RuleEntry{"acquire-lock", "The healthiest node takes the lock.", acquire_lock, Logged::each},
};

}  // namespace

TimePoint election_began(Plan& plan) {
  if (plan.mem.compared_since < plan.mem.unlocked_since)
    owned(plan.memory).compared_since = plan.now;
  return plan.mem.compared_since;
}

bool stands_back(Plan& plan) {
  const auto failed_at = plan.mem.promote_failed_at;
  return failed_at != TimePoint{} && plan.waits_until(failed_at + plan.t.ttl);
}

std::span<const RuleEntry> race_rules() noexcept {
  return race_table;
}

bool take_free_lock(Plan& plan, const Basis& basis, std::string why) {
  const bool current = plan.f.store_answers && plan.lock_view_current();
  if (current) {
    plan.settle_request(plan.request.requested() ? plan.request.version : dcs::Version{});
    owned(plan.memory).had_whole_log = data::has_whole_log(plan);
    request_grant(plan, basis);
  }
  if (!plan.f.lock_problem.empty())
    return plan.say("requesting the lock again, because the store has not granted it: {}",
                    plan.f.lock_problem);
  return current ? plan.mention("requesting the lock, which only one node gets: {}", why)
                 : plan.mention("reading the store again before requesting the lock");
}

}  // namespace spilo::ha::rules
