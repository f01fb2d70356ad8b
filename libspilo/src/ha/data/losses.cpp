// Data that may be newer than a store which has lost everything. Such a store does not tell which
// node led last, so each remembered member might have the newest data until it has answered.
#include <limits>

#include "data/parts.hpp"

namespace spilo::ha::data {

void unite(std::vector<LogPosition>& all, const std::vector<LogPosition>& more) {
  for (const auto& one : more)
    if (!std::ranges::contains(all, one)) all.push_back(one);
}

std::string members_to_hear(Inquiry& s, TimePoint since) {
  std::vector<const Member*> present;
  std::string missing;
  const auto add_name = [&](const NodeName& name) {
    missing += (missing.empty() ? "" : ", ") + name.str();
  };
  for (const auto& name : s.mem.remembered.members) {
    const auto known = s.f.known_members.find(name);
    if (known == s.f.known_members.end()) {
      add_name(name);
    } else if (known->second.data_unusable) {
      add_name(name);
      missing += " (its agent can't use its data directory: mount or repair the volume)";
    } else if (!known->second.api_url.empty()) {
      present.push_back(&known->second);
    }
  }
  const auto probes = probe(s, present, since);
  for (const auto* member : present) {
    // A key without data may be from a backup of the store, so only the member's answer counts.
    const auto answer = std::ranges::find(probes.answers, member->name, &PeerStatus::node);
    const PeerStatus* peer = answer == probes.answers.end() ? nullptr : *answer;
    if (peer == nullptr || !(peer->no_data || told_its_data(*peer))) {
      add_name(member->name);
    } else if (peer->no_data && s.restored) {
      // A volume that is not mounted yet may have the only copy of acknowledged commits.
      add_name(member->name);
      missing += " (its data directory is empty: check that its volume is mounted)";
    }
  }
  return missing;
}

bool others_may_have_more(Inquiry& s, TimePoint since) {
  if (!members_to_hear(s, since).empty()) return true;
  const auto probes = probe(s, other_members(s), since);
  return std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
    return timeline_of_data(s, *peer) > s.node->timeline;
  });
}

bool parted_before_loss(const Situation& s) {
  const auto& losses = s.cluster->losses;
  if (losses.empty() || s.mem.own_history) return !losses.empty();
  const auto& node = *s.node;
  auto lines = s.cluster->history.value_or(std::vector<HistoryLine>());
  // A server that is down does not tell where its timeline began.
  const bool began_there =
      node.history.empty() || std::ranges::any_of(lines, [&](const HistoryLine& line) {
        const auto& began = node.history.back();
        return line.timeline == began.timeline && line.switch_lsn == began.switch_lsn;
      });
  lines.push_back(HistoryLine{.timeline = s.cluster->newest_timeline()});  // has no end yet
  const auto ours = std::ranges::find(lines, node.timeline, &HistoryLine::timeline);
  if (!began_there || ours == lines.end()) return true;
  return std::ranges::any_of(losses, [&](const LogPosition& lost) {
    return lost.timeline == ours->timeline && lost.lsn >= ours->switch_lsn;
  });
}

std::vector<LogPosition> losses_before_leader(const Situation& s) {
  auto losses = s.cluster->losses;
  if (!s.mem.store_went_back) return losses;
  const auto& term = s.cluster->term;
  // This node saw the leader's election before the restore, and is still on an older timeline. So
  // it is rewound as after any failover, unless it already keeps data from an earlier restore. The
  // notes of a `nostream` replica always name the present election.
  const auto* leader = s.leader_member();
  const bool saw_election =
      !store::may_differ_after_restore(s) && s.standby == nullptr && !s.id.tags.nostream;
  const bool keeps_data = s.mem.own_history || s.mem.remembered.origin != term.origin;
  if (saw_election && !keeps_data && leader != nullptr && leader->timeline > s.node->timeline)
    return losses;
  if (term.lsn != Lsn{}) unite(losses, {{term.timeline, term.lsn}});
  // Each later grant writes a newer timeline into `term`, so only `history` has the end of ours.
  if (s.cluster->history && s.standby == nullptr)
    for (const auto& line : *s.cluster->history)
      if (line.timeline == s.node->timeline) unite(losses, {{line.timeline, line.switch_lsn}});
  // A leader that had no sign of the restore may have begun a timeline with our number, even at our
  // position. With that position, a rejoin compares the WAL itself.
  const auto& history = s.cluster->history;
  const bool same_number = leader != nullptr && leader->timeline == s.node->timeline;
  if (same_number && store::may_differ_after_restore(s) && history && !history->empty())
    unite(losses, {{history->back().timeline, history->back().switch_lsn}});
  // A leader that was not promoted after the restore continues its old timeline, and its grant has
  // no new position. The store has forgotten our later timeline, wherever that has begun.
  constexpr Lsn anywhere{std::numeric_limits<std::int64_t>::max()};
  if (is_past_leaders_timeline(s)) unite(losses, {{leader->timeline, anywhere}});
  return losses;
}

std::optional<std::vector<LogPosition>> losses_with_our_grant(const Situation& s) {
  auto losses = s.mem.remembered.losses;
  unite(losses, s.cluster->losses);
  // A primary that led until the store lost its keys has the newest data, and adds nothing.
  const bool led_until_then = s.writable && s.mem.was_primary;
  const bool remembers = s.mem.shared_history || s.mem.remembered.newest_grant != 0;
  // A standby cluster may have been promoted while this member was away.
  // A new standby cluster may replace a site that has lost its store. The old members of that site
  // may have commits that the external server lacks.
  const bool copied = s.standby != nullptr && s.mem.bootstrapped_here;
  const bool may_lack_data = s.standby == nullptr || remembers || copied;
  // The first holder of the lock after the loss may have failed before it wrote its position.
  const bool none_has_led =
      s.standby == nullptr && !s.cluster->losses.empty() && s.cluster->status.optime == Lsn{};
  const bool first_since_loss = (store::store_is_blank(s) || none_has_led) && !s.lock_mine;
  if (first_since_loss && may_lack_data && !led_until_then) {
    // If this node does not remember the cluster, its data may be from a backup. A recovery may
    // have begun any of its timelines, because it follows those of earlier attempts in the archive.
    // So other members may have newer data on each earlier timeline.
    const auto& history = s.node->history;
    if (!remembers || copied)
      for (const auto& line : history) unite(losses, {LogPosition{line.timeline, line.switch_lsn}});
    if (!s.mem.bootstrapped_here || copied)
      unite(losses, {LogPosition{s.node->timeline, s.node->last_lsn()}});
  }
  if (losses == s.cluster->losses) return {};
  return losses;
}

}  // namespace spilo::ha::data
