// Rules for taking the lock while no node holds it. Each node decides for itself whether it
// requests the lock, and the store grants it to only one node.
#include <array>

#include "race.hpp"

namespace spilo::ha {

Duration round_of(const Plan& plan) {
  return times::round(plan.t.loop_wait);
}

TimePoint round_began(const Plan& plan) {
  const auto began = times::round_start(plan.mem.unlocked_since, round_of(plan), plan.now);
  // An agent that has just started asks the members at their addresses in `failsafe`, which can be
  // outdated: see may_live_elsewhere(). Silence there does not show that a member is away. So once
  // this agent no longer relies on `failsafe`, it asks again.
  const auto remembers = plan.forgotten_promises_end();
  return plan.now < remembers ? began : std::max(began, remembers);
}

TimePoint election_began(Plan& plan) {
  if (plan.mem.compared_since < plan.mem.unlocked_since) plan.mem.compared_since = plan.now;
  return plan.mem.compared_since;
}

bool failsafe_is_kept(const Plan& plan) {
  const auto& term = plan.cluster->term;
  if (!plan.cluster->failsafe || plan.cluster->failsafe->empty()) return false;
  const auto& last = plan.mem.last_leader;
  const bool ours = !term.holder.empty() && (last.empty() || last == term.holder);
  return ours || plan.failsafe_is_stored();
}

bool has_just_released(const Plan& plan) {
  return plan.cluster->term.released_by(last_leader(*plan.cluster, plan.mem)) &&
         !plan.mem.last_leader.empty() &&
         plan.now < plan.mem.unlocked_since + times::candidate(plan.t.loop_wait);
}

bool stands_back(Plan& plan) {
  const auto failed_at = plan.mem.promote_failed_at;
  return failed_at != TimePoint{} && plan.waits_until(failed_at + plan.t.ttl);
}

bool may_vote(const Plan& plan, const PeerStatus& peer) {
  return plan.cluster->sync.names(peer.node) && !peer.has_more &&
         has_its_commits(plan, peer.node, peer.home, {peer.timeline, peer.lsn});
}

bool take(Plan& plan, std::string why) {
  if (last_primary_may_answer(plan) || others_have_promised(plan)) return true;
  const bool current = plan.f.store_answers && plan.lock_view_current();
  if (current) {
    plan.mem.served_request = plan.request.requested() ? plan.request.version : dcs::Version{};
    // An operator has chosen this node, although it may have lost its lease before.
    if (plan.request.requested()) plan.mem.lease_lost_before = TimePoint{};
    plan.mem.had_whole_log = plan.has_whole_log();
    plan.take_lock({}, plan.mem.served_request);
  }
  if (!plan.f.lock_problem.empty())
    return plan.say("requesting the lock again, because the store has not granted it: {}",
                    plan.f.lock_problem);
  return current ? plan.say("requesting the lock, which only one node gets: {}", why)
                 : plan.say("reading the store again before requesting the lock");
}

namespace {

bool race_evidence(Plan& plan) {
  if (!plan.unlocked) return false;
  // The observation of PostgreSQL must be newer than the loss of the leader. Otherwise this node
  // would compare an outdated WAL position with the positions of the other members.
  if (plan.node->observed_at < plan.mem.unlocked_since) {
    plan.observe();
    return plan.say("no node leads; checking PostgreSQL before the election");
  }
  // The rule race-promised needs no store, and does not take the lock.
  if (plan.promised_leader() != nullptr) return false;
  // A store that can be read, but refuses writes, seems to answer and not to answer in turns.
  const bool readable = !plan.f.lock_problem.empty() && plan.f.read_failed_at == TimePoint{};
  std::string why;
  if (!plan.f.store_answers && !readable)
    why = ", and the store does not answer: " + plan.f.store_problem;
  else if (plan.f.session.empty() ||
           plan.now + times::least_for_race(plan.lease_length) >= plan.f.session_valid_until)
    why = "; waiting for a session with the store";
  // A slow store gives both reasons in turns. The log repeats no sentence with the same format
  // string, so both reasons share one.
  return !why.empty() && plan.say("no node leads{}", why);
}

// Without a guard this node would not be promoted, so it does not take the lock.
bool race_unguarded(Plan& plan) {
  if (!plan.unlocked || plan.f.guard_ready || !plan.is_replica() || plan.standby != nullptr)
    return false;
  return plan.say("not taking the lock: the guard is not ready: {}", plan.f.guard_problem);
}

// A promotion can write the configuration files. That removes the restore_command of a recovery
// that a person has started, and PostgreSQL would end the recovery without the remaining WAL.
bool race_recovering(Plan& plan) {
  if (!plan.unlocked || plan.standby != nullptr || !plan.is_replica()) return false;
  if (!plan.node->alive() || !plan.node->recovers_backup || plan.node->replay_paused) return false;
  return plan.say(
      "not taking the lock: PostgreSQL still recovers a backup, as recovery.signal asks");
}

// Without the key `config`, a node that is new, or was down during the demotion of its site, does
// not know `standby_cluster`. It would be promoted beside the primary of the other site.
bool race_unconfigured(Plan& plan) {
  if (!plan.unlocked || plan.standby != nullptr || !plan.cluster->term.follows_outside)
    return false;
  if (!plan.f.config_damaged && plan.cluster->config_version != dcs::Version{}) return false;
  return plan.say(
      "not taking the lock: the last leader followed an external server, and the key `config` is "
      "damaged or missing. Replace it: `spiloctl edit-config {} --replace FILE`",
      plan.id.scope.str());
}

// Only `term` shows whether a demotion has succeeded or was refused. A member that has missed the
// demotion would be promoted beside the other site's primary. If the external server leads, our
// grant makes this cluster follow it.
bool race_demoted(Plan& plan) {
  if (!plan.unlocked || plan.outside == nullptr || plan.standby != nullptr) return false;
  if (plan.cluster->term.has_grant() || plan.store_is_blank() || plan.yields_to_outside())
    return false;
  const auto asked_at = plan.f.outside_asked_at;
  if (!plan.outside->host.empty() &&
      (asked_at == TimePoint{} || !plan.waits_until(asked_at + times::answer_of_outside)))
    ask_outside(plan);
  return plan.say(
      "not taking the lock: this site may have been demoted, but the key `term` is damaged or "
      "missing. Waiting for a member that has seen the demotion, or for a primary at the other "
      "site. If such a member runs, name it: `spiloctl failover --candidate NAME`. Otherwise, to "
      "give this site a primary, stop the other site and run `spiloctl edit-config {} -s "
      "standby_cluster=null`",
      plan.id.scope.str());
}

// Applies a rule that waits for a leader that may still accept writes without its lock.
template <bool (*rule)(Plan&)>
bool while_it_may_write(Plan& plan) {
  if (!rule(plan)) return false;
  plan.mem.positions_count_from = TimePoint::max();
  return true;
}

constexpr std::array race_table = {
    RuleEntry{
        "race-evidence",
        "A node races for the lock only with a new observation of PostgreSQL and a valid session.",
        race_evidence,
        Outcome::varies},
    RuleEntry{"race-named",
              "A candidate that cannot take the lock deletes the request, so that the other nodes "
              "need not wait for it.",
              race_named},
    RuleEntry{"race-recovering",
              "A node does not take the lock while its server recovers a backup.",
              race_recovering},
    RuleEntry{"race-unconfigured",
              "In a standby cluster without the key `config`, a node takes the lock only if it "
              "knows `standby_cluster`.",
              race_unconfigured,
              Outcome::needs_operator},
    RuleEntry{"race-promised",
              "A node that has promised a leader not to take the lock keeps this promise.",
              while_it_may_write<race_promised>},
    RuleEntry{
        "race-unguarded", "A node without a working guard does not take the lock.", race_unguarded},
    RuleEntry{"race-synchronous",
              "A node that may lack acknowledged commits does not take the lock.",
              race_synchronous},
    RuleEntry{
        "race-elsewhere",
        "A node that just started, was cut off from the store, or is not in the failsafe list, "
        "first asks every listed member whether it is still the leader.",
        race_elsewhere},
    RuleEntry{"race-outlived",
              "No replica is promoted while the last leader's PostgreSQL still runs as a primary "
              "without agent and guard. A server that seems frozen gets one ttl to answer.",
              while_it_may_write<race_outlived>,
              Outcome::needs_operator},
    RuleEntry{"race-unknown",
              "If the store has no record of a leader, wait one ttl: an old lease may still be "
              "valid, and other members may have more data.",
              while_it_may_write<race_unknown>},
    RuleEntry{"race-deleted",
              "A lock that was deleted by hand is free once its leader's lease has expired.",
              while_it_may_write<race_deleted>},
    RuleEntry{
        "race-paused",
        "If the last leader was paused and does not answer, only an operator can name the next "
        "one.",
        while_it_may_write<race_paused>,
        Outcome::needs_operator},
    RuleEntry{"race-after-pause",
              "After a pause, a node first asks the PostgreSQL of each other member for its role.",
              race_after_pause},
    RuleEntry{"race-promoted-by-hand",
              "After a pause, no replica is promoted while another member's PostgreSQL runs as a "
              "primary, or does not tell its role.",
              while_it_may_write<race_promoted_by_hand>,
              Outcome::needs_operator},
    RuleEntry{"race-restored",
              "If the store was restored from a backup, wait one ttl: a leader that it has "
              "forgotten may still have a lease.",
              while_it_may_write<race_restored>},
    RuleEntry{"race-demoted",
              "If `standby_cluster` is set and only the key `term` is lost, no node is promoted.",
              race_demoted,
              Outcome::needs_operator},
    RuleEntry{"race-by-request",
              "If a request names a candidate, that node takes the lock.",
              race_by_request},
    RuleEntry{"race-excluded", "Some nodes never take the lock by themselves.", race_excluded},
    RuleEntry{"race-backup",
              "A node whose data may be from a backup first asks every member of the last leader "
              "for newer data.",
              race_restored_data},
    RuleEntry{"race-missing",
              "If the store has lost everything, a node first asks every member that may have "
              "newer data.",
              race_missing},
    RuleEntry{"race-behind",
              "A replica that lags by more than maximum_lag_on_failover does not take the lock.",
              race_behind,
              Outcome::varies},
    RuleEntry{"acquire-lock", "The healthiest node takes the lock.", acquire_lock, Outcome::varies},
};

}  // namespace

std::span<const RuleEntry> race_rules() noexcept {
  return race_table;
}

}  // namespace spilo::ha
