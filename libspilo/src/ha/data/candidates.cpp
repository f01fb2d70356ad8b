// Which other members can take over from this node: the questions, and what the answers mean.
#include "data/parts.hpp"

namespace spilo::ha::data {

std::string cannot_lead(const Situation& s, const PeerStatus& peer, Lsn required) {
  const auto obstacle = obstacle_to_lead(standing_of(peer));
  const auto& name = peer.node.str();
  if (obstacle == Obstacle::unreachable) return name + " is not reachable (" + peer.problem + ")";
  if (obstacle == Obstacle::tagged) return name + " is tagged nofailover";
  if (obstacle == Obstacle::primary) return name + " runs as a primary";
  if (obstacle != Obstacle::none) return "the guard or the watchdog of " + name + " does not work";
  // The member that the operator has named has a history of its own, so its position can't be
  // compared with ours. The operator has chosen between the two histories.
  const auto* member = s.cluster->member(peer.node);
  const bool named = s.request.leader.empty() && s.request.candidate == peer.node;
  if (named && member != nullptr && !member->own_history.empty()) return {};
  // The same applies to a newer timeline of the other site. A standby leader that has missed the
  // failover there can have more WAL, which that site has given up.
  if (named && is_missed_by_leader(s, peer.node, peer.timeline, peer.lsn)) return {};
  if (!named && is_given_up(s, peer.node, peer.timeline, peer.lsn))
    return fmt::format("{} has WAL that this cluster has given up", peer.node.str());
  const bool branched_early = member != nullptr && member->branched_early;
  if (!named && (branched_early || lacks_kept_commits(s, peer.node, peer.timeline)))
    return fmt::format("{} lacks commits that only this site has", peer.node.str());
  // A restarted candidate can't stream before it has replayed its WAL files. So these files count
  // only if the standby leader receives nothing either.
  const bool files_count = s.leads_standby && !s.node->streaming;
  if (peer.lsn < required && !(files_count && peer.wal_end >= required))
    return fmt::format("{} has WAL up to {}, and needs {} more bytes to lead",
                       peer.node.str(),
                       spilo::to_text(peer.lsn),
                       to_int(required) - to_int(peer.lsn));
  // The store might not yet know the timeline of a primary that was just promoted.
  const auto newest =
      s.is_primary() ? std::max(cluster_timeline(s), s.node->timeline) : cluster_timeline(s);
  if (timelines_count(s) && peer.timeline < newest)
    return fmt::format("{} is on timeline {}, the cluster on {}",
                       peer.node.str(),
                       to_int(peer.timeline),
                       to_int(newest));
  return {};
}

Rank rank_of_member(const Situation& s, const NodeName& name, int priority) {
  const auto known = s.f.known_members.find(name);
  auto rank = known == s.f.known_members.end()
                  ? Rank{}
                  : rank_of(known->second, s.config, s.cluster->status);
  rank.priority = priority;
  return rank;
}

Candidates find_candidate(Inquiry& s, const NodeName& only, Lsn required, TimePoint since) {
  std::vector<const Member*> who;
  // A member with the whole log of this stopped primary has every commit, whatever `sync` says.
  const bool whole_log = log_is_complete(s) && required == s.node->checkpoint_end;
  const auto may_lead = [&](const Member& member) {
    const bool by_hand = s.request.leader.empty() && s.request.candidate == member.name;
    return is_eligible(member.tags) && (by_hand || whole_log || has_all_commits(s, member.name));
  };
  for (const auto* member : other_members(s))
    if (may_lead(*member) && (only.empty() || member->name == only)) who.push_back(member);
  const auto probes = probe(s, who, since);
  Candidates candidates;
  candidates.waiting_for = probes.waiting_for;
  const auto rank = [&](const PeerStatus& peer) {
    return std::tuple(has_all_commits(s, peer.node),
                      peer.streaming && !peer.busy,
                      peer.lsn,
                      rank_of_member(s, peer.node, peer.failover_priority));
  };
  for (const auto* peer : probes.answers) {
    const auto problem = cannot_lead(s, *peer, required);
    if (!problem.empty())
      candidates.problems += (candidates.problems.empty() ? "" : "; ") + problem;
    else if (candidates.best == nullptr || rank(*peer) > rank(*candidates.best))
      candidates.best = peer;
  }
  // Wait briefly for a synchronous standby, because it can lead without another write to `sync`.
  if (candidates.best != nullptr && !has_all_commits(s, candidates.best->node) &&
      !candidates.waiting_for.empty() && s.waits_until(since + times::better_candidate))
    candidates.best = nullptr;
  if (candidates.best == nullptr && candidates.waiting_for.empty() && candidates.problems.empty())
    candidates.problems = !who.empty()   ? who.front()->name.str() + " has not answered in time"
                          : only.empty() ? "no other member may lead"
                          : has_all_commits(s, only)
                              ? only.str() + " is no member"
                              : only.str() + " is no synchronous standby, and may lack commits";
  return candidates;
}

}  // namespace spilo::ha::data
