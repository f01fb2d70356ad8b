// What a decision concludes about timelines, and about how complete the log of this node is.
#include "plan.hpp"
#include "spilo/model/site_timelines.hpp"

namespace spilo::ha {
namespace {

// Whether another server may give the next number to a timeline of its own. That timeline might
// even begin at the same position as ours, and then the two could not be told apart.
bool next_timeline_may_be_taken(const Plan& plan) {
  // The external server may be promoted.
  if (plan.standby != nullptr || plan.cluster->term.follows_outside || plan.lost_standby_term())
    return true;
  // A person may have promoted a member during a pause, and that member is away now.
  return std::ranges::any_of(plan.mem.servers_of_pause, [&](const auto& server) {
    const auto& name = server.first;
    const auto peer = plan.f.peers.find(name);
    const bool away = plan.cluster->member(name) == nullptr ||
                      (peer != plan.f.peers.end() && !peer->second.reachable);
    return away && name != plan.id.node && name != last_leader(*plan.cluster, plan.mem);
  });
}

// Whether the store may have forgotten timeline numbers. `seen` is the highest known timeline.
bool must_skip_timeline_range(const Plan& plan, TimelineId seen) {
  // If no store knew this cluster before, no store can have forgotten one of its promotions.
  const bool nothing_given =
      plan.mem.bootstrapped_here || (plan.id.new_to_stores && plan.mem.newest_grant == 0);
  if (plan.store_is_blank() && !nothing_given) return true;
  if (plan.restored || plan.is_forgotten(seen)) return true;
  // A newly started agent can't rule out a restore until each member has reported its timeline.
  if (plan.mem.last_term.has_grant() || plan.f.has_streamed || plan.node->streaming) return false;
  return std::ranges::any_of(plan.mem.remembered.members, [&](const NodeName& name) {
    const auto peer = plan.f.peers.find(name);
    return peer == plan.f.peers.end() || peer->second.timeline == TimelineId{};
  });
}

}  // namespace

bool is_past_timeline_end(const std::vector<HistoryLine>& history, const LogPosition& position) {
  return std::ranges::any_of(history, [&](const HistoryLine& line) {
    return line.timeline == position.timeline && line.switch_lsn < position.lsn;
  });
}

Lsn left_at(const std::vector<HistoryLine>& history, TimelineId timeline) noexcept {
  Lsn out{};
  for (const auto& line : history)
    if (line.timeline <= timeline) out = line.switch_lsn;
  return out;
}

TimelineId Plan::cluster_timeline() const {
  if (cluster == nullptr) return TimelineId{};
  auto newest = cluster->newest_timeline();
  if (!synchronous && !config.check_timeline) return newest;
  for (const auto& [name, member] : f.known_members)
    if (name != id.node && member.own_history != Member::by_hand && is_forgotten(member.timeline))
      newest = std::max(newest, member.timeline);
  return newest;
}

bool Plan::is_forgotten(TimelineId timeline) const {
  const auto recorded = recorded_timeline();
  return recorded != TimelineId{} && timeline > recorded;
}

bool Plan::last_followed_outside() const {
  if (is_primary()) return false;
  if (node->running()) {
    if (!node->upstream.empty() && node->upstream == mem.outside.endpoint()) return true;
    // A stream proves nothing: a restarted agent does not know the external server's address.
    const auto* leader = leader_other ? leader_member() : nullptr;
    if (leader != nullptr && node->timeline == leader->timeline) return false;
  }
  // While no node leads, a server starts without an upstream.
  return (mem.remembered.newest_grant != 0 ? mem.remembered : node->remembered).from_outside;
}

bool Plan::has_outside_timeline() const {
  if (restored || mem.store_went_back || !is_forgotten(node->timeline)) return false;
  return cluster->term.holder != id.node && is_replica() && last_followed_outside();
}

TimelineId Plan::granted_timeline() const {
  if (cluster == nullptr) return {};
  const auto& term = cluster->term;
  // The record has gaps if the last leader ran Patroni, which reserves no number.
  const bool complete = term.reserved != TimelineId{} && !term.holder.empty() &&
                        !term.follows_outside && standby == nullptr;
  return complete ? std::max({cluster->timeline(), term.timeline, term.reserved}) : TimelineId{};
}

TimelineId Plan::recorded_timeline() const {
  if (cluster == nullptr) return {};
  const auto& term = cluster->term;
  // If the store once lost all its keys, it lacks the timelines of data from before that. A cluster
  // that was adopted or restored has `losses` for ever, so `losses` alone shows no gap.
  const bool keeps_old_data = std::ranges::any_of(f.known_members, [](const auto& other) {
    return !other.second.own_history.empty() && other.second.own_history != Member::by_hand;
  });
  // A backup has no valid notes. It is from after the losses if it has left the last leader's
  // timeline after all their positions.
  const auto left_later = [&](const HistoryLine& line) {
    const LogPosition left{line.timeline, line.switch_lsn};
    return line.timeline == cluster->newest_timeline() &&
           !may_be_newer(cluster->losses, left, {node->timeline, node->last_lsn()}, true);
  };
  const bool later_backup =
      node != nullptr && may_be_backup(*this) && std::ranges::any_of(node->history, left_later);
  const bool current = mem.remembered.origin == term.origin || later_backup;
  const bool all_since_loss = cluster->losses.empty() || (current && !keeps_old_data);
  return all_since_loss ? granted_timeline() : TimelineId{};
}

bool Plan::lost_standby_term() const {
  return !cluster->term.has_grant() && mem.unpromoted && !f.led_itself && is_replica();
}

TimelineId Plan::timeline_to_reserve() const {
  const auto highest = std::max(
      {cluster->timeline(), cluster->term.timeline, cluster->term.reserved, node->timeline});
  // A primary that starts again under its lock is not promoted. With a new number, `term` would no
  // longer show that this node has written its present timeline: see has_our_log(). In a restored
  // store, lock_of_before() has checked that no member has a newer timeline.
  const bool own_primary = outside == nullptr && !cluster->term.follows_outside;
  const bool restarts = lock_mine && node->down() && is_primary() && own_primary;
  if (writable || restarts) return highest;
  auto seen = highest;
  for (const auto& [name, member] : f.known_members) seen = std::max(seen, member.timeline);
  for (const auto& [name, peer] : f.peers) seen = std::max(seen, peer.timeline);
  if (!must_skip_timeline_range(*this, seen)) {
    const auto next = to_int(highest) + 1;
    const auto skipping = std::max(next, to_int(node->timeline) + 2);
    return TimelineId{next_timeline_may_be_taken(*this) ? skipping : next};
  }
  // An absent node might have used some of the forgotten numbers. If the store is emptied once
  // more, another node might also skip a range, without knowing our number. The length of the range
  // depends on the node and the time, so the two nodes hardly ever choose the same number.
  const auto here_and_now = std::hash<std::string>{}(id.node.str()) ^
                            static_cast<std::size_t>(f.wall.time_since_epoch() / 1s);
  const auto forgotten = 16 + static_cast<std::uint32_t>(here_and_now % 32);
  return TimelineId{to_int(seen) + forgotten};
}

Lsn Plan::timeline_began(const NodeName& member, TimelineId timeline) const {
  if (member == id.node) return node->history.empty() ? Lsn{} : node->history.back().switch_lsn;
  const auto known = f.known_members.find(member);
  const bool current = known != f.known_members.end() && known->second.timeline == timeline;
  return current ? known->second.timeline_began : Lsn{};
}

bool Plan::has_left_timeline_after(Lsn position) const {
  const auto& term = cluster->term;
  return term.lsn != Lsn{} && std::ranges::any_of(node->history, [&](const HistoryLine& line) {
           return line.timeline == term.timeline && line.switch_lsn >= std::max(position, term.lsn);
         });
}

bool Plan::lacks_kept_commits(const NodeName& member, TimelineId timeline) const {
  if (!cluster->term.own_history || !mem.own_history || !mem.own_history->outside) return false;
  return timeline > node->timeline && timeline_began(member, timeline) < node->replayed;
}

bool Plan::branched_early() const {
  const auto& status = cluster->status;
  if (!cluster->term.follows_outside || restored || lock_mine) return false;
  if (status.timeline == TimelineId{} || node->timeline <= status.timeline) return false;
  const auto branch = left_at(node->history, status.timeline);
  return branch != Lsn{} && branch < within_lag_of(status.optime);
}

bool Plan::is_given_up(const NodeName& member, TimelineId timeline, Lsn end) const {
  return cluster->term.followed != TimelineId{} &&
         spilo::is_given_up(*cluster,
                            {timeline, timeline_began(member, timeline), within_lag_of(end)});
}

bool Plan::is_missed_by_leader(const NodeName& member, TimelineId timeline, Lsn end) const {
  if (standby == nullptr) return false;
  const auto of_leader = leads_standby ? node->timeline : cluster->status.timeline;
  return spilo::is_missed_by_leader(
      *cluster, {timeline, timeline_began(member, timeline), within_lag_of(end)}, of_leader);
}

bool Plan::on_old_timeline() const {
  return timelines_count() && node != nullptr && node->timeline < cluster_timeline();
}

bool Plan::log_is_complete() const {
  if (!is_primary() || node->checkpoint_end == Lsn{}) return false;
  // Even after an orderly shutdown, compare the log with the store. The data directory might have
  // been replaced by an older copy since this node led.
  return node->checkpoint_end >= cluster->status.optime && node->timeline >= cluster_timeline() &&
         cluster->sync.means(id.node, node->home);
}

bool Plan::on_other_branch() const {
  const auto& term = cluster->term;
  // In these cases `history` may not describe the last leader's timeline. Without a holder Patroni
  // has led, which does not correct a position in `history`.
  if (restored || standby != nullptr || term.follows_outside) return false;
  if (term.holder == id.node || term.holder.empty()) return false;
  if (!cluster->history || cluster->history->empty() || node->history.empty()) return false;
  const auto& stored = cluster->history->back();
  const auto& own = node->history.back();
  if (stored.switch_lsn == Lsn{} || own.switch_lsn == stored.switch_lsn) return false;
  // After a usual promotion, `term` still has the previous timeline, which is no other branch.
  if (node->timeline < cluster->timeline()) return false;
  if (node->timeline == cluster->timeline()) return own.timeline == stored.timeline;
  // If the leader has skipped numbers, only `term` has the number of its timeline.
  if (node->timeline != term.timeline || stored.new_leader != term.holder.str()) return false;
  // `history` may still end with an earlier promotion of the same leader.
  const bool is_last = term.lsn != Lsn{} && stored.switch_lsn >= term.lsn;
  return is_last ||
         std::ranges::count(node->history, stored.switch_lsn, &HistoryLine::switch_lsn) == 0;
}

bool Plan::has_whole_log() const {
  const auto& term = cluster->term;
  if (!term.released || term.end == Lsn{} || restored || !is_replica()) return false;
  // If a replica has WAL after `term.end`, the leader's server has run again without its agent.
  // That server may have acknowledged more commits than the replica has.
  const bool ends_there =
      term.holder == id.node ? node->last_lsn() >= term.end : node->last_lsn() == term.end;
  if (node->timeline != term.end_timeline || !ends_there || on_other_branch()) return false;
  // If the position in `status` is higher than the one in `term`, a later leader has written
  // `status`. That leader runs Patroni, which does not write `term`.
  return !wrote_after_release() && cluster->status.optime <= term.end;
}

bool Plan::has_unused_grant() const {
  const auto& term = cluster->term;
  if (term.holder != id.node || restored || term.keeps_timeline) return false;
  if (term.reserved <= std::max(cluster_timeline(), node->timeline)) return false;
  // The position in `term` shows whether this node still has the data with which it was elected.
  const bool has_timeline =
      node->timeline >= term.timeline ||
      (term.lsn_timeline != TimelineId{} && node->timeline == term.lsn_timeline);
  return has_timeline && term.lsn != Lsn{} && node->last_lsn() >= within_lag_of(term.lsn);
}

bool Plan::confirmed_every_commit() const {
  if (!synchronous || cluster->sync.quorum > 0 || id.plant.no_sync_check || !is_replica())
    return false;
  const bool elected = cluster->sync.leader == id.node && (lock_mine || has_unused_grant());
  const bool named = cluster->sync.names(id.node) || elected;
  return named && has_all_commits(*this, id.node);
}

bool Plan::relies_on_votes() const {
  const auto& sync = cluster->sync;
  if (!synchronous || sync.quorum == 0 || restored || id.plant.no_sync_check) return false;
  if (!is_replica() ||
      !has_its_commits(*this, id.node, node->home, {node->timeline, node->last_lsn()}))
    return false;
  // `sync` names the lock's holder as the leader. The timeline of its grant has not begun yet.
  if (lock_mine) return sync.leader == id.node && cluster->term.reserved > cluster_timeline();
  const bool elected = sync.leader == id.node && has_unused_grant();
  return (sync.names(id.node) || elected) && !node->replays_own_log;
}

bool Plan::promotion_unfinished() const {
  // A new leader soon records its timeline in `history`. If it stops in order before that, it
  // records the end of its log when it releases the lock. A timeline above the reserved number is
  // from a later promotion, which a restored store has forgotten.
  const auto& term = cluster->term;
  if (writable || !term.released_by(id.node) || term.end != Lsn{}) return false;
  return node->timeline > cluster->newest_timeline() && node->timeline <= term.reserved;
}

bool Plan::timeline_too_old() const {
  // An operator may name a member on an old timeline: it might have the only copy that is left.
  if (!on_old_timeline() || named_in_failover()) return false;
  // After a restore from a backup, the store shows an old value of `sync`, which proves nothing.
  return !(confirmed_every_commit() || relies_on_votes()) || is_forgotten(cluster_timeline());
}

}  // namespace spilo::ha
