// The fence: a voter stops receiving WAL before it votes. No commit succeeds without one of any
// `quorum` + 1 voters. So their votes include each commit that the last leader can ever
// acknowledge. tests/model has the argument.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

bool can_fence(const Situation& s, const NodeName& node) {
  if (node == s.id.node) return s.node->can_fence;
  const auto known = s.f.known_members.find(node);
  return known != s.f.known_members.end() && known->second.can_fence;
}

}  // namespace

bool elects_with_fence(const Situation& s) {
  // A leader that has released the lock has stopped its server. Patroni's leaders leave no holder
  // in `term`, so a vote could not name their grant.
  const auto& term = s.cluster->term;
  return s.synchronous && !s.paused && !term.released && !term.holder.empty();
}

bool fence_protects(const Situation& s) {
  const auto& sync = s.cluster->sync;
  // A candidate that an operator has named needs no votes.
  const bool by_hand = s.request.leader.empty() && !s.request.candidate.empty();
  if (!elects_with_fence(s) || by_hand || sync.leader != s.cluster->term.holder) return false;
  return std::ranges::all_of(sync.voters, [&](const auto& name) { return can_fence(s, name); }) &&
         std::ranges::all_of(other_members(s), &Member::can_fence);
}

std::uint64_t completed_fence(const ServerFacts& facts) noexcept {
  // The note in the data directory does not show that the fence was completed. So it is repeated
  // after a restart of the agent, and after any other task.
  const auto& last = facts.last_task;
  if (!last || last->failure || facts.task || !facts.node_current()) return 0;
  const bool holds = facts.node->fenced_in == last->task.fences && facts.node->upstream.empty();
  return holds ? last->task.fences : 0;
}

bool owes_fence(const Situation& s) {
  return elects_with_fence(s) && s.is_voter() && s.node->can_fence &&
         completed_fence(s.f) != s.cluster->term.number;
}

bool lacks_fence(const Situation& s, const PeerStatus& peer) {
  if (s.id.plant.vote_of_earlier_term && peer.ballot.fenced_in != 0) return false;
  // The vote of a member that can't fence, such as Patroni, counts without a fence. Only the
  // lease protects commits then.
  return elects_with_fence(s) && s.cluster->sync.names(peer.node) && can_fence(s, peer.node) &&
         peer.ballot.fenced_in != s.cluster->term.number;
}

bool has_left_grant(const Situation& s, std::uint64_t number) {
  return number != 0 && number <= s.node->fenced_in && !s.id.plant.follow_without_key;
}

}  // namespace spilo::ha::data
