// Whether a copy has every acknowledged commit.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

bool has_unused_grant(const Situation& s) {
  const auto& term = s.cluster->term;
  if (term.holder != s.id.node || s.restored || term.keeps_timeline) return false;
  if (term.reserved <= std::max(cluster_timeline(s), s.node->timeline)) return false;
  // The position in `term` shows whether this node still has the data with which it was elected.
  const bool has_timeline =
      s.node->timeline >= term.timeline ||
      (term.lsn_timeline != TimelineId{} && s.node->timeline == term.lsn_timeline);
  return has_timeline && term.lsn != Lsn{} && s.node->last_lsn() >= s.within_lag_of(term.lsn);
}

}  // namespace

const Member* leads_without_us(const Situation& s) {
  const auto& sync = s.cluster->sync;
  for (const auto& member : s.cluster->members) {
    if (member.name == s.id.node || member.state != "running") continue;
    if (!is_eligible(member)) continue;
    const auto& reaches = member.reaches;
    if (reaches.empty() || std::ranges::contains(reaches, s.id.node)) continue;
    const auto votes =
        std::ranges::count_if(reaches, [&](const NodeName& other) { return sync.names(other); });
    const int own_vote = sync.names(member.name) ? 1 : 0;
    if (has_all_commits(s, member.name) && votes + own_vote > sync.quorum) return &member;
  }
  return nullptr;
}

LogPosition end_of_own_files(const Situation& s) {
  const auto& node = *s.node;
  // The server reports the timeline of its replay. Until the replay has passed that timeline's end,
  // the later WAL files may be on the next timeline.
  const bool may_switch = node.own_log_end > node.last_lsn() &&
                          shared_part(s, {node.timeline, node.last_lsn()}) == node.last_lsn();
  return {may_switch ? TimelineId{} : node.timeline, node.end_of_wal_files()};
}

bool has_its_commits(const Situation& s,
                     const NodeName& node,
                     const std::string& home,
                     const LogPosition& end) {
  if (s.id.plant.no_data_check) return true;
  const auto reaches = [&](const std::map<NodeName, Lsn>& positions) {
    const auto before = entry_of(positions, node);
    // A snapshot from before a rewind can be longer than the log that it replaces.
    return before == positions.end() || shared_part(s, end) >= before->second;
  };
  const auto& sync = s.cluster->sync;
  return sync.means(node, home) && reaches(s.cluster->status.replayed) && reaches(sync.replayed);
}

bool has_all_commits(const Situation& s, const NodeName& node) {
  if (!s.synchronous || s.id.plant.no_sync_check) return true;
  const auto& sync = s.cluster->sync;
  if (sync.quorum > 0) return true;
  if (node == s.id.node && has_whole_log(s)) return true;
  if (!same_node(sync.leader, node) && !sync.names(node)) return false;
  // A query or a delay can hold up the replay of our own log for hours. A promotion ends both.
  if (node == s.id.node) return has_its_commits(s, node, s.node->home, end_of_own_files(s));
  const auto member = s.f.known_members.find(node);
  return member == s.f.known_members.end() || sync.means(node, member->second.home);
}

bool log_is_complete(const Situation& s) {
  if (!s.is_primary() || s.node->checkpoint_end == Lsn{}) return false;
  // Even after an orderly shutdown, compare the log with the store. The data directory might have
  // been replaced by an older copy since this node led.
  return s.node->checkpoint_end >= s.cluster->status.optime &&
         s.node->timeline >= cluster_timeline(s) && s.cluster->sync.means(s.id.node, s.node->home);
}

bool can_resume(const Situation& s) {
  const auto& term = s.cluster->term;
  const auto& node = *s.node;
  if (!s.unlocked || s.restored || term.holder != s.id.node) return false;
  if (s.outside != nullptr || term.follows_outside) return false;
  if (!node.down() || node.from_backup || !node.problem.empty()) return false;
  if (!log_is_complete(s) || node.timeline != timeline_of_holder(term)) return false;
  // Older data must begin a new timeline. Otherwise a member could not tell its WAL from theirs.
  if (term.released && node.checkpoint_end != term.end) return false;
  if (!s.mem.older_data.empty() || !older_than_led(s).empty()) return false;
  return std::ranges::none_of(s.f.peers, [&](const auto& peer) {
    return peer.second.reachable && has_newer_log(s, peer.second);
  });
}

bool has_whole_log(const Situation& s) {
  const auto& term = s.cluster->term;
  if (!term.released || term.end == Lsn{} || s.restored) return false;
  if (!s.is_replica()) return can_resume(s);
  // If a replica has WAL after `term.end`, the leader's server has run again without its agent.
  // That server may have acknowledged more commits than the replica has.
  const bool ends_there =
      term.holder == s.id.node ? s.node->last_lsn() >= term.end : s.node->last_lsn() == term.end;
  if (s.node->timeline != term.end_timeline || !ends_there || on_other_branch(s)) return false;
  // If the position in `status` is higher than the one in `term`, a later leader has written
  // `status`. That leader runs Patroni, which does not write `term`.
  return !wrote_after_release(s) && s.cluster->status.optime <= term.end;
}

bool confirmed_every_commit(const Situation& s) {
  if (!s.synchronous || s.cluster->sync.quorum > 0 || s.id.plant.no_sync_check || !s.is_replica())
    return false;
  const bool elected = s.cluster->sync.leader == s.id.node && (s.lock_mine || has_unused_grant(s));
  const bool named = s.cluster->sync.names(s.id.node) || elected;
  return named && has_all_commits(s, s.id.node);
}

bool relies_on_votes(const Situation& s) {
  const auto& sync = s.cluster->sync;
  if (!s.synchronous || sync.quorum == 0 || s.restored || s.id.plant.no_sync_check) return false;
  if (!s.is_replica() ||
      !has_its_commits(s, s.id.node, s.node->home, {s.node->timeline, s.node->last_lsn()}))
    return false;
  // `sync` names the lock's holder as the leader. The timeline of its grant has not begun yet.
  if (s.lock_mine)
    return sync.leader == s.id.node && s.cluster->term.reserved > cluster_timeline(s);
  const bool elected = sync.leader == s.id.node && has_unused_grant(s);
  return (sync.names(s.id.node) || elected) && !s.node->replays_own_log;
}

bool may_vote(const Situation& s, const PeerStatus& peer) {
  return s.cluster->sync.names(peer.node) && !peer.has_more &&
         has_its_commits(s, peer.node, peer.home, {peer.timeline, peer.lsn});
}

bool continues_last_leader(const Situation& s) {
  const auto& term = s.cluster->term;
  const auto end = std::max(s.cluster->status.optime, term.released ? term.end : Lsn{});
  for (const auto& line : s.node->history)
    if (line.timeline >= s.cluster->newest_timeline()) return line.switch_lsn >= end;
  return false;
}

bool wrote_after_release(const Situation& s) {
  const auto at = s.f.last_primary_affirmed_at;
  return s.unlocked && s.cluster->term.released && at != TimePoint{} && at >= s.mem.unlocked_since;
}

}  // namespace spilo::ha::data
