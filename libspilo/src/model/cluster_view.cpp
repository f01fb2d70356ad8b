#include "model/cluster_view.hpp"

#include <algorithm>

#include "model/node_view.hpp"
#include "model/sync_names.hpp"

namespace spilo {

bool SyncState::names(const NodeName& standby) const noexcept {
  return !leader.empty() && std::ranges::any_of(voters, [&](const NodeName& voter) {
    return same_node(voter, standby);
  });
}

bool has_state_of_primary(const NodeView& node) noexcept {
  return node.control_state == "in production" || node.control_state == "in crash recovery" ||
         node.control_state == "shutting down" || node.control_state == "shut down";
}

bool ran_without_standby_signal(const NodeView& node,
                                const NodeName& name,
                                const Term& term) noexcept {
  // A replica can reach a later leader's timeline while its agent is down. So a later timeline does not
  // prove a promotion.
  const auto noted = node.remembered.followed;
  const bool moved_on = noted != TimelineId{} && noted < node.timeline && !term.holder.empty() &&
                        term.holder != name &&
                        node.timeline == std::max(term.timeline, term.reserved);
  // The role does not show this if a person has created standby.signal again.
  return has_state_of_primary(node) && (noted == node.timeline || moved_on) &&
         same_data(node.remembered.followed_home, node.home);
}

bool same_data(std::string_view one, std::string_view other) noexcept {
  const auto data = one.substr(0, one.find('@'));
  return !data.empty() && data == other.substr(0, other.find('@'));
}

bool is_other_boot(std::string_view one, std::string_view other) noexcept {
  // The first group of digits in the id of the boot. Empty: the agent can't read this id.
  const auto boot = [](std::string_view home) {
    const auto at = home.find('@');
    return at == home.npos ? std::string_view() : home.substr(at + 1, home.find('-', at) - at - 1);
  };
  return !boot(one).empty() && !boot(other).empty() && boot(one) != boot(other);
}

bool SyncState::means(const NodeName& node, const std::string& home) const {
  const auto known = entry_of(homes, node);
  return home.empty() || known == homes.end() || same_data(known->second, home);
}

const Member* ClusterView::member(const NodeName& name) const noexcept {
  const auto at = std::ranges::find(members, name, &Member::name);
  return at == members.end() ? nullptr : &*at;
}

std::vector<std::string> ClusterView::unaware_of(bool paused) const {
  std::vector<std::string> out;
  for (const auto& one : members)
    if (one.pause != paused) out.push_back(one.name.str());
  // A leader that does not reach the store has no keys, but may continue in failsafe mode.
  const auto& last = term.holder;
  const bool may_lead = !leader && failsafe && failsafe->contains(last) && !term.released;
  if (paused && may_lead && member(last) == nullptr && status.paused != last)
    out.push_back(last.str());
  return out;
}

TimelineId ClusterView::timeline() const noexcept {
  if (!history) return TimelineId{};
  if (history->empty()) return TimelineId{1};
  return TimelineId{to_int(history->back().timeline) + 1};
}

TimelineId ClusterView::newest_timeline() const noexcept {
  return term.follows_outside ? TimelineId{} : std::max(timeline(), term.timeline);
}

bool may_be_newer(const std::vector<LogPosition>& losses,
                  const LogPosition& parted,
                  const LogPosition& end,
                  bool own_timeline) noexcept {
  return std::ranges::any_of(losses, [&](const LogPosition& lost) {
    const bool before = parted.timeline < lost.timeline ||
                        (parted.timeline == lost.timeline && parted.lsn <= lost.lsn);
    return before && (own_timeline || (end.timeline == lost.timeline && end.lsn > lost.lsn));
  });
}

}  // namespace spilo
