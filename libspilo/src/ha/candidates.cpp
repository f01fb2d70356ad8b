// Which other members can take over from this node: the questions, and what the answers mean.
#include "plan.hpp"

namespace spilo::ha {
namespace {

// Do not ask the same member twice in one decision. Each answer leads to a new decision, so the
// number of questions would double again and again.
void ask_once(Plan& plan, const Member& member) {
  const bool asks = std::ranges::any_of(plan.effects, [&](const Effect& effect) {
    const auto* question = std::get_if<ProbePeer>(&effect);
    return question != nullptr && question->node == member.name;
  });
  if (!asks && !plan.f.asked.contains(member.name))
    plan.emit(ProbePeer{.node = member.name, .api_url = member.api_url});
}

}  // namespace

std::vector<const Member*> other_members(const Plan& plan) {
  std::vector<const Member*> others;
  for (const auto& [name, member] : plan.f.known_members)
    if (name != plan.id.node && !member.api_url.empty()) others.push_back(&member);
  return others;
}

bool Probes::has_answer_of(const NodeName& member) const {
  return std::ranges::any_of(
      answers, [&](const PeerStatus* peer) { return peer->node == member && peer->answered; });
}

Probes probe(Plan& plan, const std::vector<const Member*>& who, TimePoint since) {
  Probes probes;
  for (const auto* member : who) {
    const auto open = plan.f.asked.find(member->name);
    const auto answered = plan.f.peers.find(member->name);
    // Wait only briefly for the last leader: it has probably failed, and can't answer.
    const Duration patience = member->name == plan.mem.last_leader ? 200ms : 1s;
    const bool told = answered != plan.f.peers.end() && answered->second.asked_at >= since;
    // Ask again briefly: a busy agent might answer before its server has told its position.
    const bool may_tell_more = told && answered->second.late && plan.now < since + patience;
    if (told && !may_tell_more) {
      probes.answers.push_back(&answered->second);
      continue;
    }
    ask_once(plan, *member);
    const auto asked = open == plan.f.asked.end() ? plan.now : open->second;
    const auto until = told ? since + patience : std::max(asked, since) + patience;
    if (plan.waits_until(until)) probes.waiting_for = member->name;
  }
  return probes;
}

TimelineId timeline_of_data(const Plan& plan, const PeerStatus& peer) {
  if (peer.reachable) return peer.timeline;
  const auto known = plan.f.known_members.find(peer.node);
  if (known == plan.f.known_members.end()) return peer.timeline;
  // The data of a copy that is not complete yet are of no use.
  if (known->second.state == "creating replica") return {};
  const auto& member = known->second;
  // Patroni's agents do not report which data they have. If such an agent answers, assume that it
  // still has the data that its member key describes.
  const bool has_them = member.home.empty() ? peer.answered : same_data(member.home, peer.home);
  // In a store that was restored from a backup, the member key may be older than the data.
  return has_them ? std::max(member.timeline, peer.timeline) : peer.timeline;
}

std::string cannot_lead(const Plan& plan, const PeerStatus& peer, Lsn required) {
  if (!peer.reachable)
    return fmt::format("{} is not reachable ({})", peer.node.str(), peer.problem);
  if (peer.nofailover) return fmt::format("{} is tagged nofailover", peer.node.str());
  if (peer.watchdog_failed)
    return fmt::format("the guard or the watchdog of {} does not work", peer.node.str());
  if (!peer.in_recovery) return fmt::format("{} runs as a primary", peer.node.str());
  // The member that the operator has named has a history of its own, so its position can't be
  // compared with ours. The operator has chosen between the two histories.
  const auto* member = plan.cluster->member(peer.node);
  const bool named = plan.request.leader.empty() && plan.request.candidate == peer.node;
  if (named && member != nullptr && !member->own_history.empty()) return {};
  // The same applies to a newer timeline of the other site. A standby leader that has missed the
  // failover there can have more WAL, which that site has given up.
  if (named && plan.is_missed_by_leader(peer.node, peer.timeline, peer.lsn)) return {};
  if (!named && plan.is_given_up(peer.node, peer.timeline, peer.lsn))
    return fmt::format("{} has WAL that this cluster has given up", peer.node.str());
  const bool branched_early = member != nullptr && member->branched_early;
  if (!named && (branched_early || plan.lacks_kept_commits(peer.node, peer.timeline)))
    return fmt::format("{} lacks commits that only this site has", peer.node.str());
  // A restarted candidate can't stream before it has replayed its WAL files. So these files count
  // only if the standby leader receives nothing either.
  const bool files_count = plan.leads_standby && !plan.node->streaming;
  if (peer.lsn < required && !(files_count && peer.wal_end >= required))
    return fmt::format("{} has WAL up to {}, and needs {} more bytes to lead",
                       peer.node.str(),
                       spilo::to_text(peer.lsn),
                       to_int(required) - to_int(peer.lsn));
  // The store might not yet know the timeline of a primary that was just promoted.
  const auto newest = plan.is_primary() ? std::max(plan.cluster_timeline(), plan.node->timeline)
                                        : plan.cluster_timeline();
  if (plan.timelines_count() && peer.timeline < newest)
    return fmt::format("{} is on timeline {}, the cluster on {}",
                       peer.node.str(),
                       to_int(peer.timeline),
                       to_int(newest));
  return {};
}

Candidates find_candidate(Plan& plan, const NodeName& only, Lsn required, TimePoint since) {
  std::vector<const Member*> who;
  // A member with the whole log of this stopped primary has every commit, whatever `sync` says.
  const bool whole_log = plan.log_is_complete() && required == plan.node->checkpoint_end;
  const auto may_lead = [&](const Member& member) {
    const bool by_hand = plan.request.leader.empty() && plan.request.candidate == member.name;
    return !member.tags.nofailover && (by_hand || whole_log || has_all_commits(plan, member.name));
  };
  for (const auto* member : other_members(plan))
    if (may_lead(*member) && (only.empty() || member->name == only)) who.push_back(member);
  const auto probes = probe(plan, who, since);
  Candidates candidates;
  candidates.waiting_for = probes.waiting_for;
  const auto rank = [&](const PeerStatus& peer) {
    return std::tuple(has_all_commits(plan, peer.node), peer.streaming && !peer.busy, peer.lsn);
  };
  for (const auto* peer : probes.answers) {
    const auto problem = cannot_lead(plan, *peer, required);
    if (!problem.empty())
      candidates.problems += (candidates.problems.empty() ? "" : "; ") + problem;
    else if (candidates.best == nullptr || rank(*peer) > rank(*candidates.best))
      candidates.best = peer;
  }
  // Wait briefly for a synchronous standby, because it can lead without another write to `sync`.
  if (candidates.best != nullptr && !has_all_commits(plan, candidates.best->node) &&
      !candidates.waiting_for.empty() && plan.waits_until(since + times::better_candidate))
    candidates.best = nullptr;
  if (candidates.best == nullptr && candidates.waiting_for.empty() && candidates.problems.empty())
    candidates.problems = !who.empty()   ? who.front()->name.str() + " has not answered in time"
                          : only.empty() ? "no other member may lead"
                          : has_all_commits(plan, only)
                              ? only.str() + " is no member"
                              : only.str() + " is no synchronous standby, and may lack commits";
  return candidates;
}

void ask_again(Plan& plan, const NodeName& only, Duration pace) {
  plan.wake_at(plan.now + pace);
  for (const auto* member : other_members(plan)) {
    const auto answered = plan.f.peers.find(member->name);
    if ((only.empty() || member->name == only) && answered != plan.f.peers.end() &&
        plan.now >= answered->second.asked_at + pace)
      ask_once(plan, *member);
  }
}

}  // namespace spilo::ha
