// Makes a cluster follow an external server (demotion), or makes it independent again (promotion).
#pragma once

#include <optional>

#include "control/base/cluster.hpp"

namespace spilo::control {

struct Goal {
  const char* verb;  // "demote"
  const char* noun;  // "demotion"
  const char* done;  // "demoted"
  const char* role;  // the leader's role afterwards
  bool standby;
};
inline constexpr Goal demotion{"demote", "demotion", "demoted", "standby_leader", true};
inline constexpr Goal promotion{"promote", "promotion", "promoted", "primary", false};

struct SiteOrder {
  Goal goal;
  json::Value section;    // the new value of `standby_cluster`; null for a promotion
  bool discards = false;  // the section has `discard`
  Duration limit{};       // zero: the default
  bool no_wait = false;
};

// The `standby_cluster` of a demotion. An empty text is left out.
json::Value standby_section(const std::string& host,
                            const std::string& port,
                            const std::string& restore_command,
                            const std::string& slot,
                            const std::string& discard);

// Reads the cluster. During a switchover there is no leader for a moment, and the next one has not
// taken its role yet. So wait for its role. An election can take longer, so the promotion of a standby
// cluster waits for a leader up to its time limit.
Picture load_settled(Cluster& cluster, const SiteOrder& order);

// Whether the cluster has the opposite order, and no leader has carried it out yet.
bool opposite_is_pending(const ClusterView& view, const Goal& goal);
// Withdraws that order. Otherwise it would take effect later, for example at the end of a pause.
Report withdraw_opposite(Cluster& cluster, const Picture& picture, const SiteOrder& order);
inline constexpr const char* risk_of_withdrawn_demotion =
    "the withdrawal gives this site a primary, even if the demotion completes in the "
    "meantime. If the other site has a primary, both sites then accept writes.";

// Returns the leader. Throws Stop if there is none, or if the cluster has reached the goal already.
const Member& check_order(const ClusterView& view, const SiteOrder& order);
// A sentence for each loss that the order can cause: commits in a promotion, slots in a demotion.
std::vector<std::string> losses_of_order(Cluster& cluster,
                                         const ClusterView& view,
                                         const Goal& goal,
                                         const Member& leader);

struct SiteReport : Report {
  std::optional<Picture> reached = {};  // the cluster at its goal
};
// The order must have passed check_order().
SiteReport give_order(Cluster& cluster, const Picture& picture, const SiteOrder& order);

}  // namespace spilo::control
