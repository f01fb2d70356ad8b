#include "zones.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <utility>

#include "model/spelling.hpp"

namespace spilo {

std::optional<CrossZone> parse_cross_zone(std::string_view text) {
  constexpr std::pair<std::string_view, CrossZone> modes[] = {
      {"any", CrossZone::any},
      {"remote_only", CrossZone::remote_only},
      {"prefer_remote", CrossZone::prefer_remote},
      {"balanced", CrossZone::prefer_remote},
      {"local_only", CrossZone::local_only},
      {"prefer_local", CrossZone::prefer_local}};
  const auto word = lower_case(text);
  for (const auto& [name, mode] : modes)
    if (name == word) return mode;
  return {};
}

std::string ZoneRule::required_place() const {
  if (!is_exclusive()) return {};
  return fmt::format("{} zone {}", wants_remote() ? "outside" : "in", zone_);
}

bool leaders_zone_confirms_alone(const ClusterView& view) {
  const auto& config = view.config;
  const auto& sync = view.sync;
  if (!config || !config->synchronous_mode || config->standby_cluster) return false;
  if (!view.leader || view.leader->holder != sync.leader) return false;
  const auto* leader = view.member(sync.leader);
  if (leader == nullptr || leader->zone.empty()) return false;

  const ZoneRule rule(*config, leader->zone);
  // `sync` may name voters of the leader's zone, but commits do not wait for these alone.
  if (rule.requires_second_zone()) return false;
  if (sync.voters.empty()) return !config->synchronous_mode_strict;
  const auto local = std::ranges::count_if(view.members, [&](const Member& member) {
    return sync.names(member.name) && rule.is_local(member);
  });
  return local >= std::ssize(sync.voters) - sync.quorum;
}

std::string zone_fallback(const ClusterView& view) {
  if (!leaders_zone_confirms_alone(view)) return {};
  const auto& zone = view.member(view.sync.leader)->zone;
  if (!ZoneRule(*view.config, zone).wants_remote()) return {};
  return fmt::format("commits stay in zone {}: they wait for no standby in another zone", zone);
}

std::string vacant_zones(const DynamicConfig& config, const ClusterView& view) {
  std::set<std::string> zones;
  for (const auto* list : {&view.members, &view.left})
    for (const auto& member : *list)
      if (!member.zone.empty()) zones.insert(member.zone);
  auto vacant = config.preferred_sites;
  std::erase_if(vacant, [&](const auto& zone) { return zones.contains(zone); });
  if (vacant.empty() || view.members.empty()) return {};

  return fmt::format("preferred_sites names {}, but no member is there; {}",
                     fmt::join(vacant, ", "),
                     zones.empty()
                         ? std::string("no member has a `site`")
                         : fmt::format("the members' zones are {}", fmt::join(zones, ", ")));
}

}  // namespace spilo
