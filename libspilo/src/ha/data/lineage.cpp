// Whether a log is on the cluster's history.
#include "data/parts.hpp"
#include "model/site_timelines.hpp"

namespace spilo::ha::data {

TimelineId cluster_timeline(const Situation& s) {
  if (s.cluster == nullptr) return TimelineId{};
  auto newest = s.cluster->newest_timeline();
  if (!s.synchronous && !s.config.check_timeline) return newest;
  for (const auto& [name, member] : s.f.known_members)
    if (name != s.id.node && member.own_history != Member::by_hand &&
        is_forgotten(s, member.timeline))
      newest = std::max(newest, member.timeline);
  return newest;
}

bool is_forgotten(const Situation& s, TimelineId timeline) {
  const auto recorded = recorded_timeline(s);
  return recorded != TimelineId{} && timeline > recorded;
}

bool has_outside_timeline(const Situation& s) {
  if (s.restored || s.mem.store_went_back || !is_forgotten(s, s.node->timeline)) return false;
  return s.cluster->term.holder != s.id.node && s.is_replica() && site::last_followed_outside(s);
}

TimelineId granted_timeline(const Situation& s) {
  if (s.cluster == nullptr) return {};
  const auto& term = s.cluster->term;
  // The record has gaps if the last leader ran Patroni, which reserves no number.
  const bool complete = term.reserved != TimelineId{} && !term.holder.empty() &&
                        !term.follows_outside && s.standby == nullptr;
  return complete ? std::max({s.cluster->timeline(), term.timeline, term.reserved}) : TimelineId{};
}

TimelineId recorded_timeline(const Situation& s) {
  if (s.cluster == nullptr) return {};
  const auto& term = s.cluster->term;
  // If the store once lost all its keys, it lacks the timelines of data from before that. A cluster
  // that was adopted or restored has `losses` for ever, so `losses` alone shows no gap.
  const bool keeps_old_data = std::ranges::any_of(s.f.known_members, [](const auto& other) {
    return !other.second.own_history.empty() && other.second.own_history != Member::by_hand;
  });
  // A backup has no valid notes. It is from after the losses if it has left the last leader's
  // timeline after all their positions.
  const auto left_later = [&](const HistoryLine& line) {
    const LogPosition left{line.timeline, line.switch_lsn};
    return line.timeline == s.cluster->newest_timeline() &&
           !may_be_newer(s.cluster->losses, left, {s.node->timeline, s.node->last_lsn()}, true);
  };
  const bool later_backup =
      s.node != nullptr && may_be_backup(s) && std::ranges::any_of(s.node->history, left_later);
  const bool current = s.mem.remembered.origin == term.origin || later_backup;
  const bool all_since_loss = s.cluster->losses.empty() || (current && !keeps_old_data);
  return all_since_loss ? granted_timeline(s) : TimelineId{};
}

Lsn timeline_began(const Situation& s, const NodeName& member, TimelineId timeline) {
  if (member == s.id.node)
    return s.node->history.empty() ? Lsn{} : s.node->history.back().switch_lsn;
  const auto known = s.f.known_members.find(member);
  const bool current = known != s.f.known_members.end() && known->second.timeline == timeline;
  return current ? known->second.timeline_began : Lsn{};
}

bool has_left_timeline_after(const Situation& s, Lsn position) {
  const auto& term = s.cluster->term;
  return term.lsn != Lsn{} && std::ranges::any_of(s.node->history, [&](const HistoryLine& line) {
           return line.timeline == term.timeline && line.switch_lsn >= std::max(position, term.lsn);
         });
}

bool lacks_kept_commits(const Situation& s, const NodeName& member, TimelineId timeline) {
  if (!s.cluster->term.own_history || !s.mem.own_history || !s.mem.own_history->outside)
    return false;
  return timeline > s.node->timeline && timeline_began(s, member, timeline) < s.node->replayed;
}

bool branched_early(const Situation& s) {
  const auto& status = s.cluster->status;
  if (!s.cluster->term.follows_outside || s.restored || s.lock_mine) return false;
  if (status.timeline == TimelineId{} || s.node->timeline <= status.timeline) return false;
  const auto branch = left_at(s.node->history, status.timeline);
  return branch != Lsn{} && branch < s.within_lag_of(status.optime);
}

bool is_given_up(const Situation& s, const NodeName& member, TimelineId timeline, Lsn end) {
  return s.cluster->term.followed != TimelineId{} &&
         spilo::is_given_up(*s.cluster,
                            {timeline, timeline_began(s, member, timeline), s.within_lag_of(end)});
}

bool is_missed_by_leader(const Situation& s, const NodeName& member, TimelineId timeline, Lsn end) {
  if (s.standby == nullptr) return false;
  const auto of_leader = s.leads_standby ? s.node->timeline : s.cluster->status.timeline;
  return spilo::is_missed_by_leader(
      *s.cluster, {timeline, timeline_began(s, member, timeline), s.within_lag_of(end)}, of_leader);
}

bool on_old_timeline(const Situation& s) {
  return timelines_count(s) && s.node != nullptr && s.node->timeline < cluster_timeline(s);
}

bool on_other_branch(const Situation& s) {
  const auto& term = s.cluster->term;
  // In these cases `history` may not describe the last leader's timeline. Without a holder Patroni
  // has led, which does not correct a position in `history`.
  if (s.restored || s.standby != nullptr || term.follows_outside) return false;
  if (term.holder == s.id.node || term.holder.empty()) return false;
  if (!s.cluster->history || s.cluster->history->empty() || s.node->history.empty()) return false;
  const auto& stored = s.cluster->history->back();
  const auto& own = s.node->history.back();
  if (stored.switch_lsn == Lsn{} || own.switch_lsn == stored.switch_lsn) return false;
  // After a usual promotion, `term` still has the previous timeline, which is no other branch.
  if (s.node->timeline < s.cluster->timeline()) return false;
  if (s.node->timeline == s.cluster->timeline()) return own.timeline == stored.timeline;
  // If the leader has skipped numbers, only `term` has the number of its timeline.
  if (s.node->timeline != term.timeline || promotion_unrecorded(*s.cluster)) return false;
  if (stored.new_leader != term.holder.str()) return false;
  // `history` may still end with an earlier promotion of the same leader.
  const bool is_last = term.lsn != Lsn{} && stored.switch_lsn >= term.lsn;
  return is_last ||
         !std::ranges::contains(s.node->history, stored.switch_lsn, &HistoryLine::switch_lsn);
}

bool promotion_unfinished(const Situation& s) {
  // A new leader soon records its timeline in `history`. If it stops in order before that, it
  // records the end of its log when it releases the lock. A timeline above the reserved number is
  // from a later promotion, which a restored store has forgotten.
  const auto& term = s.cluster->term;
  if (s.writable || !term.released_by(s.id.node) || term.end != Lsn{}) return false;
  return s.node->timeline > s.cluster->newest_timeline() && s.node->timeline <= term.reserved;
}

bool timeline_too_old(const Situation& s) {
  // An operator may name a member on an old timeline: it might have the only copy that is left.
  if (!on_old_timeline(s) || s.named_in_failover()) return false;
  // After a restore from a backup, the store shows an old value of `sync`, which proves nothing.
  return !(confirmed_every_commit(s) || relies_on_votes(s)) || is_forgotten(s, cluster_timeline(s));
}

bool is_outdated_backup(const Situation& s) {
  if (s.standby != nullptr || s.mem.store_went_back || s.mem.bootstrapped_here) return false;
  // After a restore into the existing directory, the notes from the backup are valid again. But the
  // last leader's own data never leave its timeline before its last heartbeat.
  const bool led_last = s.cluster->term.holder == s.id.node && !s.restored;
  // A replica can be restored in the same way. Notes from a later leader show a restored store.
  const auto& kept = s.node->remembered;
  const bool same_store = kept.newest_grant != 0 && kept.origin == s.cluster->term.origin;
  const bool uncompared = s.unlocked && !s.restored && !s.mem.shared_history && same_store;
  if (!(may_be_backup(s) || led_last || uncompared) || !is_forgotten(s, s.node->timeline))
    return false;
  const auto last = std::max(s.cluster->newest_timeline(), TimelineId{1});
  const auto branch = left_at(s.node->history, last);
  return branch != Lsn{} && branch < s.cluster->status.optime;
}

bool may_be_backup(const Situation& s) {
  const auto& term = s.cluster->term;
  // Patroni keeps no notes in the data directory. If it led last, `term` names no holder: see
  // note_outdated_term(). Then only the WAL position shows whether the data may be from a backup. A
  // synchronous standby has all WAL that the leader had at its last heartbeat.
  const bool patroni_led = term.holder.empty();
  const bool is_current = s.node->last_lsn() >= s.cluster->status.optime;
  // The first release kept no notes, and its leaders wrote `term` without a ttl. So after an
  // upgrade of all nodes the missing notes show nothing.
  const bool noted = term.ttl > Duration{} && !(patroni_led && is_current);
  const bool never_joined = !s.mem.shared_history && s.mem.remembered.newest_grant == 0;
  return noted && never_joined && term.has_grant() && !s.restored;
}

bool timelines_count(const Situation& s) {
  const bool lost =
      s.cluster != nullptr && (store::store_is_blank(s) || !s.cluster->losses.empty());
  return (s.config.check_timeline || s.synchronous || s.restored || lost) && s.standby == nullptr &&
         !s.id.plant.no_timeline_check;
}

}  // namespace spilo::ha::data
