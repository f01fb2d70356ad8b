// Race rules for an operator's request that names the next leader.
#include "race.hpp"

namespace spilo::ha {
namespace {

// Returns the time at which all promises to the old leader have expired. The failover waits until
// then, because the operator might be wrong, and the old leader only suspended.
TimePoint last_promise_over(const Plan& plan) {
  return std::max({plan.mem.unlocked_since, plan.mem.named_since, plan.mem.promise_reported_at}) +
         plan.longest_lease();
}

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
  if (parted_before_loss(plan)) return false;
  // An emptied or restored store does not know the newest timeline, so ask the members. An agent
  // may not recognise a restore, so ask before a failover, unless the leader has just handed over.
  const bool handed_over =
      !plan.request.led_by.empty() && plan.f.has_streamed && plan.has_whole_log();
  const bool unsure = plan.mem.was_cut_off || (plan.named_in_failover() && !handed_over);
  const bool forgotten =
      (plan.store_is_blank() || plan.restored || unsure) && plan.timelines_count();
  if (!plan.on_old_timeline() && !forgotten) return false;
  // Ignore answers from before the request: a starting server might not have told its timeline.
  const auto since = std::max(round_began(plan), plan.mem.request_seen_at);
  const auto probes = probe_all(plan, since);
  for (const auto* peer : probes.answers) {
    auto newer = timeline_of_data(plan, *peer);
    // Two members with the same WAL files must not refer the operator to each other.
    if (peer->wal_timeline > plan.node->wal_timeline) newer = std::max(newer, peer->wal_timeline);
    if (newer <= plan.node->timeline) continue;
    const auto* key = plan.cluster->member(peer->node);
    if (plan.mem.repeats_promotion && (key == nullptr || !key->repeats_promotion))
      return plan.say(
          "named to lead on timeline {0}, but {1} is on timeline {2}. If {1} has missed "
          "`promote-cluster`, that timeline is the other site's: stop the agent of {1}, and repeat "
          "the request. Otherwise use `spiloctl failover --candidate {1}`",
          to_int(plan.node->timeline),
          peer->node.str(),
          to_int(newer));
    return plan.say(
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

// A standby that failed at the time of the store's backup can't recognise a restore. Another member
// reports the restore in `sync` only once the lock is free, and that write may come too late. So a
// candidate that has not streamed since its agent's start asks the members itself.
bool asks_about_restore(Plan& plan) {
  if (!plan.synchronous || plan.f.has_streamed) return false;
  const auto probes = probe_all(plan, round_began(plan));
  for (const auto* peer : probes.answers)
    if (!peer->reachable || peer->lsn > plan.node->last_lsn()) note_newer_sync(plan, *peer);
  if (doubts_sync(plan)) return true;
  return !probes.waiting_for.empty() &&
         plan.say("named to lead; asking {} whether the store was restored from a backup",
                  probes.waiting_for.str());
}

// Whether this node keeps data that the last leader lacks, and no person has promoted it.
bool keeps_data_beside_leader(const Plan& plan) {
  return plan.mem.own_history && !plan.mem.own_history->promoted_by_hand();
}

// Returns the position that the log of the requested candidate must have reached:
// - Switchover: the end of the last leader's log. That leader stored it when it released the lock.
// - Failover without a leader: none, because the operator accepts any loss.
// - Failover that was requested while the last leader still held the lock: at most
//   maximum_lag_on_failover before the end of its log. Another member may have everything. If none
//   has, the operator can repeat the request.
Lsn handed_over_at(const Plan& plan) {
  const auto& term = plan.cluster->term;
  const auto end = plan.cluster->status.optime;
  // The log of a standby leader has no end, because its server goes on receiving WAL.
  if (!plan.request.leader.empty()) return plan.standby == nullptr ? end : Lsn{};
  // The operator chooses data that the last leader lacks, so the two positions can't be compared.
  if (keeps_data_beside_leader(plan)) return Lsn{};
  // The same applies to a newer timeline of the other site: see cannot_lead().
  if (plan.is_missed_by_leader(plan.id.node, plan.node->timeline, plan.node->last_lsn()))
    return Lsn{};
  // Requests from Patroni's nodes and from older versions do not tell who led.
  const bool seen_then =
      !plan.mem.last_leader.empty() && plan.mem.request_seen_at <= plan.mem.unlocked_since;
  const bool led_then = !plan.request.led_by.empty() || seen_then;
  // A leader that leads on failsafe promises can't write `status`, and tells its position itself.
  return led_then ? plan.within_lag_of(std::max({end, term.end, plan.mem.optime_heard})) : Lsn{};
}

// Applies maximum_lag_on_failover to a candidate that was named while a leader held the lock. A
// lost leader last recorded its position at a heartbeat, and other members may have later WAL.
bool may_lag_behind_others(Plan& plan) {
  if (plan.request.led_by.empty() || plan.cluster->term.end != Lsn{} || plan.standby != nullptr ||
      plan.confirmed_every_commit())
    return false;
  const auto probes = probe_all(plan, round_began(plan));
  plan.wake_at(round_began(plan) + round_of(plan));
  for (const auto* peer : probes.answers) {
    if (!peer->reachable || peer->timeline != plan.node->timeline ||
        plan.node->last_lsn() >= plan.within_lag_of(peer->lsn))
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
      return plan.say(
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

// Returns true if the named node must wait, because the last leader may still lead. That leader
// might rely on failsafe promises, or the pause might have kept its server running.
bool named_beside_leader(Plan& plan) {
  const bool unlisted = overrides_failsafe(plan);
  if (!unlisted && (!plan.paused || plan.cluster->term.released)) return false;
  const auto others = unlisted ? listed_in_failsafe(plan) : std::vector<Member>();
  const auto probes =
      unlisted ? probe_now(plan, others) : probe(plan, other_members(plan), round_began(plan));
  for (const auto* peer : probes.answers)
    if (runs_as_primary(*peer))
      return plan.say(
          "named to lead, but {} answers that it runs as the primary: it leads without the "
          "lock. Stop it first",
          peer->node.str());
  // The leader relies on a promise even after the member that gave it has failed or restarted.
  const auto promised = std::ranges::find_if(probes.answers, &PeerStatus::promised);
  if (promised != probes.answers.end()) plan.mem.promise_reported_at = plan.now;
  if (!probes.waiting_for.empty())
    return plan.say("named to lead; asking {} whether it still leads", probes.waiting_for.str());
  const auto* silent = silent_one(others, probes);
  if (silent == nullptr) return false;
  // The operator may be wrong: perhaps only this node does not reach the leader.
  if (promised != probes.answers.end())
    return plan.say(
        "named to lead, but a leader that does not reach the store relies on the failsafe "
        "promise of {}. This leader is probably {}, which does not answer here. Stop it first",
        (*promised)->node.str(),
        silent->name.str());
  const auto over = last_promise_over(plan);
  if (!plan.waits_until(over)) return false;
  return plan.say("named to lead; {} does not answer, and may lead without the store for {:.1f}s",
                  silent->name.str(),
                  in_seconds(over - plan.now));
}

// Decides for the node that the request names. If this returns false, later rules decide.
bool race_as_candidate(Plan& plan) {
  const auto& request = plan.request;
  // After a failed promotion this node waits, unless the request is newer than the failure.
  const bool tried = plan.mem.promote_failed_at >= plan.mem.request_seen_at;
  if (plan.id.tags.nofailover || (tried && stands_back(plan))) return false;
  // The log may be too short, for example if a shutdown, not the request, has released the lock.
  if (plan.node->last_lsn() < handed_over_at(plan) || lacks_handover(plan)) return false;
  // In a restored store, handed_over_at() is as old as the backup, so it proves nothing. The later
  // rules compare this node with the other members. An operator can still choose kept data.
  const bool had_leader = !request.leader.empty() || !request.led_by.empty();
  const bool keeps_data = keeps_data_beside_leader(plan);
  if (plan.restored && plan.standby == nullptr && had_leader && !keeps_data) return false;
  if (had_leader && !keeps_data && asks_about_restore(plan)) return true;
  if (!keeps_data && may_lag_behind_others(plan)) return true;
  if (plan.timeline_too_old())
    return plan.say("named to lead, but our timeline {} is older than the cluster's {}",
                    to_int(plan.node->timeline),
                    to_int(plan.cluster_timeline()));
  if (newer_copy_left(plan)) return true;
  // With quorum commit, only the answers of the synchronous standbys show whether this node has
  // every commit. A later rule, acquire-lock, asks them. A manual failover does not wait for
  // these answers, because the operator accepts a loss of commits.
  if (plan.synchronous && plan.cluster->sync.quorum > 0 && !request.leader.empty()) return false;
  return named_beside_leader(plan) || take(plan, "this node was named to lead");
}

}  // namespace

bool lacks_handover(const Plan& plan) {
  const auto& term = plan.cluster->term;
  const auto& from = plan.request.leader;
  // Patroni's leaders do not write `term`.
  if (from.empty() || term.holder.empty()) return false;
  if (plan.standby == nullptr) return !term.released_by(from) || term.end == Lsn{};
  // A standby leader records no release during a pause.
  if (!term.released_by(from) && !plan.paused) return true;
  // The server of a standby leader keeps running in a handover.
  const auto* leader = plan.cluster->member(from);
  return leader == nullptr || leader->state != "running";
}

// Patroni's nodes wait for the named candidate without a limit. So a candidate that still has no
// lock 2 s after it could have taken it deletes the request, and all nodes can race again.
bool race_named(Plan& plan) {
  const auto& stored = plan.cluster->failover;
  if (!plan.unlocked || plan.paused || stored.candidate != plan.id.node) return false;
  // Keep the request while the candidate waits after a failed promotion.
  if (stored.leader.empty() || stands_back(plan)) return false;
  auto& since = plan.mem.could_race_since;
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
    const bool waits = overrides_failsafe(plan);
    // The candidate could not take the lock while the last leader could still accept writes.
    auto& count_from = plan.mem.positions_count_from;
    count_from = std::min(count_from, plan.now);
    const auto free_since = std::max(plan.mem.unlocked_since, count_from);
    const auto since = waits ? std::max(last_promise_over(plan), free_since) : free_since;
    const auto patience = since + times::candidate(plan.t.loop_wait);
    const auto asked = waits ? round_began(plan) : free_since;
    const auto candidates = find_candidate(plan, request.candidate, handed_over_at(plan), asked);
    if (plan.now < patience && (candidates.best != nullptr || !candidates.waiting_for.empty() ||
                                candidate_is_slow(plan))) {
      plan.wake_at(patience);
      return plan.say("leaving the lock to {}, which was named to lead", request.candidate.str());
    }
  }
  if (request.leader == plan.id.node) {
    const auto candidates = find_candidate(plan, {}, Lsn{}, plan.mem.unlocked_since);
    const auto patience = plan.mem.unlocked_since + times::candidate(plan.t.loop_wait);
    if ((candidates.best != nullptr || !candidates.waiting_for.empty()) &&
        plan.waits_until(patience))
      return plan.say("leaving the lock to the others, as requested");
  }
  return false;
}

}  // namespace spilo::ha
