// Chooses the number of our next timeline. No number may be used twice.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

// Whether another server may give the next number to a timeline of its own. That timeline might
// even begin at the same position as ours, and then the two could not be told apart.
bool next_timeline_may_be_taken(const Situation& s) {
  // The external server may be promoted.
  if (s.standby != nullptr || s.cluster->term.follows_outside) return true;
  // A person may have promoted a member during a pause, and that member is away now.
  return std::ranges::any_of(s.mem.servers_of_pause, [&](const auto& server) {
    const auto& name = server.first;
    const auto peer = s.f.peers.find(name);
    const bool away =
        s.cluster->member(name) == nullptr || (peer != s.f.peers.end() && !peer->second.reachable);
    return away && name != s.id.node && name != last_leader(*s.cluster, s.mem);
  });
}

// Whether the store may have forgotten timeline numbers. `seen` is the highest known timeline.
bool must_skip_timeline_range(const Situation& s, TimelineId seen) {
  // If no store knew this cluster before, no store can have forgotten one of its promotions.
  const bool nothing_given =
      s.mem.bootstrapped_here || (s.id.new_to_stores && s.mem.newest_grant == 0);
  if (store::store_is_blank(s) && !nothing_given) return true;
  return s.restored || is_forgotten(s, seen);
}

}  // namespace

TimelineId timeline_to_reserve(const Situation& s) {
  const auto highest = std::max({s.cluster->timeline(),
                                 s.cluster->term.timeline,
                                 s.cluster->term.reserved,
                                 s.node->timeline});
  // A primary that starts again under its lock is not promoted. With a new number, `term` would no
  // longer show that this node has written its present timeline: see has_our_log().
  const bool own_primary = s.outside == nullptr && !s.cluster->term.follows_outside;
  const bool restarts = s.lock_mine && s.node->down() && s.is_primary() && own_primary;
  if (s.writable || restarts || can_resume(s)) return highest;
  auto seen = highest;
  for (const auto& [name, member] : s.f.known_members) seen = std::max(seen, member.timeline);
  for (const auto& [name, peer] : s.f.peers) seen = std::max(seen, peer.timeline);
  if (!must_skip_timeline_range(s, seen)) {
    const auto next = to_int(highest) + 1;
    const auto skipping = std::max(next, to_int(s.node->timeline) + 2);
    return TimelineId{next_timeline_may_be_taken(s) ? skipping : next};
  }
  // An absent node might have used some of the forgotten numbers. If the store is emptied once
  // more, another node might also skip a range, without knowing our number. The length of the range
  // depends on the node and the time, so the two nodes hardly ever choose the same number.
  const auto here_and_now = std::hash<std::string>{}(s.id.node.str()) ^
                            static_cast<std::size_t>(s.f.wall.time_since_epoch() / 1s);
  const auto forgotten = 16 + static_cast<std::uint32_t>(here_and_now % 32);
  return TimelineId{to_int(seen) + forgotten};
}

}  // namespace spilo::ha::data
