// Race rules for an operator's request that names the next leader.
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// Asks the same members as an election does.
Probes probe_all(Plan& plan, TimePoint since) {
  const auto keyless = keyless_members(plan);
  auto all = other_members(plan);
  for (const auto& member : keyless) all.push_back(&member);
  return probe(plan, all, since);
}

// An operator can name a member with old data, because this may be the only copy that is left. But
// this node refuses to lead while another member has newer data.
bool newer_copy_left(Plan& plan) {
  // If this server may have a history of its own since a loss of the store, a higher timeline
  // number does not mean newer data. All members keep their data until an operator decides.
  if (data::parted_before_loss(plan)) return false;
  // An emptied or restored store does not know the newest timeline, so ask the members.
  const bool forgotten = store::must_hear_all(plan) && data::timelines_count(plan);
  if (!data::on_old_timeline(plan) && !forgotten) return false;
  // Ignore answers from before the request: a starting server might not have told its timeline.
  const auto since = std::max(round_began(plan), plan.mem.request_seen_at);
  const auto probes = probe_all(plan, since);
  for (const auto* peer : probes.answers) {
    auto newer = timeline_of_data(plan, *peer);
    // Two members with the same WAL files must not refer the operator to each other.
    if (peer->wal_timeline > plan.node->wal_timeline) newer = std::max(newer, peer->wal_timeline);
    if (newer <= plan.node->timeline) continue;
    return plan.advise(
        "named to lead on timeline {}, but {} has newer data (timeline {}). Use `spiloctl "
        "failover --candidate {}`{}",
        to_int(plan.node->timeline),
        peer->node.str(),
        to_int(newer),
        peer->node.str(),
        peer->reachable ? ". If a person has promoted that server by mistake, stop its agent"
                        : ". Its PostgreSQL does not run yet. If it can't be "
                          "started, or if a person has promoted it by mistake, stop its agent");
  }
  return !probes.waiting_for.empty() &&
         plan.say("named to lead; asking {} whether it is on a newer timeline",
                  probes.waiting_for.str());
}

// Whether this node keeps data that the last leader lacks, and no person has promoted it.
bool keeps_data_beside_leader(const Situation& s) {
  return s.mem.own_history && !s.mem.own_history->promoted_by_hand();
}

// Returns the position that the log of the requested candidate must have reached:
// - Switchover: the end of the last leader's log. That leader stored it when it released the lock.
// - Failover without a leader: none, because the operator accepts any loss.
// - Failover that was requested while the last leader still held the lock: at most
//   maximum_lag_on_failover before the end of its log. Another member may have everything. If none
//   has, the operator can repeat the request.
Lsn handed_over_at(const Situation& s) {
  const auto& term = s.cluster->term;
  const auto end = s.cluster->status.optime;
  // The log of a standby leader has no end, because its server goes on receiving WAL.
  if (!s.request.leader.empty()) return s.standby == nullptr ? end : Lsn{};
  // The operator chooses data that the last leader lacks, so the two positions can't be compared.
  if (keeps_data_beside_leader(s)) return Lsn{};
  // The same applies to a newer timeline of the other site: see cannot_lead().
  if (data::is_missed_by_leader(s, s.id.node, s.node->timeline, s.node->last_lsn())) return Lsn{};
  // Requests from Patroni's nodes and from older versions do not tell who led.
  const bool seen_then =
      !s.mem.last_leader.empty() && s.mem.request_seen_at <= s.mem.unlocked_since;
  const bool led_then = !s.request.led_by.empty() || seen_then;
  // A leader that leads on failsafe promises can't write `status`, and tells its position itself.
  return led_then ? data::least_to_lead(s, std::max({end, term.end, s.mem.optime_heard})) : Lsn{};
}

// Applies maximum_lag_on_failover to a candidate that was named while a leader held the lock. A
// lost leader last recorded its position at a heartbeat, and other members may have later WAL.
bool may_lag_behind_others(Plan& plan) {
  if (plan.request.led_by.empty() || plan.cluster->term.end != Lsn{} || plan.standby != nullptr ||
      data::confirmed_every_commit(plan))
    return false;
  const auto probes = probe_all(plan, round_began(plan));
  plan.wake_at(round_began(plan) + round_of(plan));
  for (const auto* peer : probes.answers) {
    if (!peer->reachable || peer->timeline != plan.node->timeline ||
        plan.node->last_lsn() >= data::least_to_lead(plan, peer->lsn))
      continue;
    // Delete the request, or it would take effect as soon as that member stops answering.
    plan.withdraws_request = true;
    const auto why = fmt::format(
        "failover refused: this node lacks more than maximum_lag_on_failover of the WAL of {}. To "
        "accept this loss, repeat the command",
        peer->node.str());
    if (plan.may_send(InFlight::failover)) plan.emit(Warn{why});
    return plan.say("{}", why);
  }
  for (const auto* peer : probes.answers)
    if ((peer->has_more || peer->starting) && plan.synchronous &&
        plan.cluster->sync.names(peer->node))
      return plan.advise(
          "named to lead, but the synchronous standby {} has not replayed its WAL yet, and may "
          "have more commits. To accept their loss, repeat the command",
          peer->node.str());
  return !probes.waiting_for.empty() &&
         plan.say("named to lead; asking {} how much WAL it has", probes.waiting_for.str());
}

// Whether the leader has handed over in a switchover, and the candidate has not told its state
// since. The candidate answered that leader a moment ago, so it is probably only slow.
bool candidate_is_slow(Plan& plan) {
  const auto& request = plan.request;
  const auto* member = plan.cluster->member(request.candidate);
  if (member == nullptr || request.leader.empty() ||
      !plan.cluster->term.released_by(request.leader) || lacks_handover(plan))
    return false;
  const auto probes = probe(plan, {member}, plan.mem.unlocked_since);
  return std::ranges::none_of(probes.answers, [](const PeerStatus* peer) {
    return peer->reachable || peer->no_data || (peer->answered && !peer->late);
  });
}

// Decides for the node that the request names. If this returns false, later rules decide.
bool race_as_candidate(Plan& plan) {
  const auto& request = plan.request;
  // After a failed promotion this node waits, unless the request is newer than the failure.
  const bool tried = plan.mem.promote_failed_at >= plan.mem.request_seen_at;
  if (!is_eligible(plan.id.tags) || (tried && stands_back(plan))) return false;
  // The log may be too short, for example if a shutdown, not the request, has released the lock.
  if (plan.node->last_lsn() < handed_over_at(plan) || lacks_handover(plan)) return false;
  // In a restored store, handed_over_at() is as old as the backup, so it proves nothing. The later
  // rules compare this node with the other members. An operator can still choose kept data.
  const bool had_leader = !request.leader.empty() || !request.led_by.empty();
  const bool keeps_data = keeps_data_beside_leader(plan);
  if (plan.restored && plan.standby == nullptr && had_leader && !keeps_data) return false;
  if (!keeps_data && may_lag_behind_others(plan)) return true;
  if (data::timeline_too_old(plan))
    return plan.advise("named to lead, but our timeline {} is older than the cluster's {}",
                       to_int(plan.node->timeline),
                       to_int(data::cluster_timeline(plan)));
  if (newer_copy_left(plan)) return true;
  // With quorum commit, only the answers of the synchronous standbys show whether this node has
  // every commit. A later rule, acquire-lock, asks them. A manual failover does not wait for
  // these answers, because the operator accepts a loss of commits.
  if (plan.synchronous && plan.cluster->sync.quorum > 0 && !request.leader.empty()) return false;
  if (writers::named_beside_leader(plan, plan.memory)) return true;
  const auto others = writers::rule_out(plan);
  return plan.heeds(others) ||
         take_free_lock(plan, Named{*others.proof}, "this node was named to lead");
}

}  // namespace

bool lacks_handover(const Situation& s) {
  const auto& term = s.cluster->term;
  const auto& from = s.request.leader;
  // Patroni's leaders do not write `term`.
  if (from.empty() || term.holder.empty()) return false;
  if (s.standby == nullptr) return !term.released_by(from) || term.end == Lsn{};
  // A standby leader records no release during a pause.
  if (!term.released_by(from) && !s.paused) return true;
  // The server of a standby leader keeps running in a handover.
  const auto* leader = s.cluster->member(from);
  return leader == nullptr || leader->state != "running";
}

// Patroni's nodes wait for the named candidate without a limit. So a candidate that still has no
// lock 2 s after it could have taken it deletes the request, and all nodes can race again.
bool race_named(Plan& plan) {
  const auto& stored = plan.cluster->failover;
  if (!plan.unlocked || plan.paused || stored.candidate != plan.id.node) return false;
  // Keep the request while the candidate waits after a failed promotion.
  if (stored.leader.empty() || stands_back(plan)) return false;
  auto& since = owned(plan.memory).could_race_since;
  if (since < plan.mem.unlocked_since) since = plan.now;
  plan.withdraws_request = !plan.waits_until(since + 2s);
  return false;
}

// Applies a request for a switchover or failover. The named candidate takes the lock. The other
// nodes, and the leader that is to be replaced, leave the lock to the candidate for a while.
bool race_by_request(Plan& plan) {
  if (!plan.unlocked || !plan.request.requested()) return false;
  const auto& request = plan.request;
  if (request.candidate == plan.id.node) return race_as_candidate(plan);
  if (plan.paused) return plan.say("paused: only the named candidate may take the lock");
  if (!request.candidate.empty()) {
    // Leave the lock to the candidate for a limited time. If the candidate must first wait for the
    // end of the last leader's promises, ask in each round whether the candidate is still alive.
    const bool waits = writers::overrides_failsafe(plan);
    // The candidate could not take the lock while the last leader could still accept writes.
    const auto count_from = writers::quiet_since(plan, plan.memory);
    const auto free_since = std::max(plan.mem.unlocked_since, count_from);
    const auto since = waits ? std::max(writers::last_promise_over(plan), free_since) : free_since;
    const auto patience = since + times::candidate(plan.t.loop_wait);
    const auto asked = waits ? round_began(plan) : free_since;
    const auto candidates =
        data::find_candidate(plan, request.candidate, handed_over_at(plan), asked);
    if (plan.now < patience && (candidates.best != nullptr || !candidates.waiting_for.empty() ||
                                candidate_is_slow(plan))) {
      plan.wake_at(patience);
      return plan.mention("leaving the lock to {}, which was named to lead",
                          request.candidate.str());
    }
  }
  if (request.leader == plan.id.node) {
    const auto candidates = data::find_candidate(plan, {}, Lsn{}, plan.mem.unlocked_since);
    const auto patience = plan.mem.unlocked_since + times::candidate(plan.t.loop_wait);
    if ((candidates.best != nullptr || !candidates.waiting_for.empty()) &&
        plan.waits_until(patience))
      return plan.say("leaving the lock to the others, as requested");
  }
  return false;
}

}  // namespace spilo::ha::rules
