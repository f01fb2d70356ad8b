// Chooses the candidate of a switchover to a zone, for the REST interface and for its clients.
#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "model/eligibility.hpp"
#include "model/wal_padding.hpp"

namespace spilo {

struct ZoneCandidate {
  NodeName name;        // empty: the zone has no candidate
  std::string refusal;  // why it has none
};

// A view that was made from GET /cluster has the replication state in `state`.
inline bool reports_stream(const Member& member) {
  return member.replication_state == "streaming" || member.state == "streaming";
}

// Returns why a switchover can't name `member`. Empty if it can.
inline std::string obstacle_to_switchover(const ClusterView& view, const Member& member) {
  if (view.leader && view.leader->holder == member.name) return "is the leader already";
  if (member.tags.nofailover) return "is tagged nofailover";
  if (!is_eligible(member)) return "has no working guard or watchdog";
  if (member.state != "running" && member.state != "in archive recovery" && !reports_stream(member))
    return "does not run";

  // In quorum mode any member can be the candidate.
  const auto& config = view.config;
  const bool only_voters = config && config->synchronous_mode && !config->quorum_mode &&
                           !config->standby_cluster && !view.sync.leader.empty();
  return only_voters && !view.sync.names(member.name) ? "is not a synchronous standby" : "";
}

inline ZoneCandidate candidate_in_zone(const ClusterView& view, const std::string& zone) {
  std::set<std::string> zones;
  std::vector<std::string> obstacles;
  std::vector<const Member*> candidates;
  for (const auto& member : view.members) {
    if (!member.zone.empty()) zones.insert(member.zone);
    if (member.zone != zone) continue;
    if (const auto obstacle = obstacle_to_switchover(view, member); obstacle.empty())
      candidates.push_back(&member);
    else
      obstacles.push_back(member.name.str() + " " + obstacle);
  }

  if (zones.empty()) return {{}, "no member has a zone: set `site` in the nodes' files"};
  if (!zones.contains(zone))
    return {{},
            fmt::format("no member is in zone {}. The zones are {}", zone, fmt::join(zones, ", "))};
  if (candidates.empty())
    return {{}, fmt::format("zone {} has no candidate: {}", zone, fmt::join(obstacles, "; "))};

  // Each member that keeps up gets the leader's whole WAL in a switchover, so the rank decides.
  const auto config = view.config.value_or(DynamicConfig());
  const auto best = std::ranges::max_element(candidates, {}, [&](const Member* one) {
    const auto position = std::max({one->receive_lsn, one->replay_lsn, one->xlog_location});
    const auto lag = wal_between(position, view.status.optime, view.status.padding);
    const bool keeps_up =
        lag == 0 || static_cast<std::int64_t>(lag) <= config.maximum_lag_on_failover;
    return std::tuple(reports_stream(*one),
                      keeps_up,
                      rank_of(*one, config, view.status),
                      view.sync.names(one->name),
                      position);
  });
  return {(*best)->name, {}};
}

}  // namespace spilo
