// Answers "may this member lead?" for the election, for operators' requests and for the forecast.
//
// The answer covers what a member tells about itself. Whether its data are new enough is another
// question, which ha/data answers. A low disk is no obstacle: the member may have the only copy of
// some commits, and a member whose promotion fails stands back.
#pragma once

#include <algorithm>
#include <compare>
#include <cstddef>

#include "model/cluster_view.hpp"
#include "model/peer_status.hpp"
#include "model/tags.hpp"

namespace spilo {

enum class Obstacle {
  none,
  unreachable,  // its server tells no WAL position
  tagged,       // a tag excludes it: see known_tags.hpp
  unguarded,    // its guard or its watchdog does not work
  primary,      // its server is not in recovery
};

// What a caller knows about a member. A fact that the source lacks is no obstacle.
struct Standing {
  bool reachable = true;
  bool tagged = false;
  bool unguarded = false;
  bool primary = false;
};

inline Standing standing_of(const Tags& tags) noexcept {
  return {.tagged = tags.nofailover};
}

inline Standing standing_of(const Member& key) noexcept {
  return {.tagged = key.tags.nofailover, .unguarded = key.unguarded};
}

inline Standing standing_of(const PeerStatus& answer) noexcept {
  return {.reachable = answer.reachable,
          .tagged = answer.nofailover,
          .unguarded = answer.watchdog_failed,
          .primary = !answer.in_recovery};
}

// Returns the first obstacle, in the order of the enum.
constexpr Obstacle obstacle_to_lead(const Standing& member) noexcept {
  if (!member.reachable) return Obstacle::unreachable;
  if (member.tagged) return Obstacle::tagged;
  if (member.unguarded) return Obstacle::unguarded;
  return member.primary ? Obstacle::primary : Obstacle::none;
}

// `source`: a member's tags, its key or its answer.
template <class Source>
bool is_eligible(const Source& source) noexcept {
  return obstacle_to_lead(standing_of(source)) == Obstacle::none;
}

// Whether the member answers, but must not lead until an operator changes a tag or repairs it.
inline bool is_barred(const PeerStatus& answer) noexcept {
  const auto obstacle = obstacle_to_lead(standing_of(answer));
  return obstacle == Obstacle::tagged || obstacle == Obstacle::unguarded;
}

// How much the operator wants a member to lead. A greater value is better.
struct Preference {
  std::ptrdiff_t zone = 0;  // 0: its zone is not in preferred_sites
  int priority = 0;         // failover_priority
  auto operator<=>(const Preference&) const = default;
};

inline Preference preference_of(const Member& key, const DynamicConfig& config) {
  const auto& zones = config.preferred_sites;
  return {zones.end() - std::ranges::find(zones, key.zone), key.tags.failover_priority};
}

// Breaks a tie between members with the same WAL position. A greater value goes first.
struct Rank {
  std::ptrdiff_t fit = 0;   // minus the number of things that it lacks
  std::ptrdiff_t zone = 0;  // Preference::zone
  bool in_leaders_zone = false;
  int priority = 0;
  auto operator<=>(const Rank&) const = default;
};

inline Rank rank_of(const Member& key, const DynamicConfig& config, const ClusterStatus& status) {
  const auto preference = preference_of(key, config);
  return {.fit = -std::ssize(key.unfit),
          .zone = preference.zone,
          .in_leaders_zone = !key.zone.empty() && key.zone == status.zone,
          .priority = preference.priority};
}

}  // namespace spilo
