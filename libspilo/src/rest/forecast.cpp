#include "forecast.hpp"

#include <algorithm>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/wal_padding.hpp"
#include "status_facts.hpp"

namespace spilo::rest {
namespace {

std::string obstacle_of_node(const json::Value& status, const PeerStatus& peer) {
  if (status.is_null()) return "no answer";

  switch (obstacle_to_lead(standing_of(peer))) {
    case Obstacle::unreachable:
      return "server not running";
    case Obstacle::tagged:
      return "tagged nofailover";
    case Obstacle::unguarded:
      return "guard or watchdog fails";
    case Obstacle::primary:
      return "not a replica";
    case Obstacle::none:
      break;
  }
  if (status.find_path("spilo.store_problem") != nullptr) return "no store";
  return {};
}

// In a synchronous mode the lag does not matter: the missing commits were never acknowledged.
std::string obstacle_of_commits(const SyncState& sync,
                                const PeerStatus& peer,
                                const Positions& running) {
  if (sync.quorum > 0) {
    // A member that is ahead gives no vote. But the positions are from different moments.
    constexpr std::uint64_t tolerance = 1 << 20;
    const auto votes = std::ranges::count_if(running, [&](const auto& other) {
      return sync.names(other.first) && bytes_behind(other.second, peer.lsn) <= tolerance;
    });
    return votes > sync.quorum ? "" : "too few votes of the quorum";
  }
  if (!sync.names(peer.node) && !same_node(sync.leader, peer.node)) return "not synchronous";
  return sync.means(peer.node, peer.home) ? "" : "data were replaced";
}

std::string obstacle_of_data(const ClusterView& view,
                             const PeerStatus& peer,
                             const Positions& running) {
  const auto config = view.config.value_or(DynamicConfig());
  const bool standby = config.standby_cluster.has_value();
  const bool synchronous = config.synchronous_mode && !view.sync.leader.empty() && !standby;
  const auto* member = view.member(peer.node);
  if (member == nullptr) return "not listed in the store";
  if (!member->own_history.empty() || member->branched_early)
    return "history differs from the leader's";
  if (config.failsafe_mode && !standby && view.failsafe && !view.failsafe->contains(peer.node))
    return "not listed by the leader";
  if ((config.check_timeline || synchronous) && peer.timeline < view.newest_timeline())
    return "old timeline";
  if (synchronous) return obstacle_of_commits(view.sync, peer, running);
  const auto lag =
      wal_between(std::max(peer.lsn, peer.wal_end), view.status.optime, view.status.padding);
  if (lag > 0 && static_cast<std::int64_t>(lag) > config.maximum_lag_on_failover)
    return "lag above maximum_lag_on_failover";
  return {};
}

// `own`: the section `spilo` of a member's status.
bool declines_lock(const json::Value& own) {
  const auto outcome = own.get_string("outcome");
  return outcome == ha::to_text(ha::Outcome::declines_lock) ||
         outcome == ha::to_text(ha::Outcome::needs_leader);
}

// Without a leader, the member's own rules have already decided.
std::string obstacle_of_rules(const json::Value& status) {
  const auto* own = status.find("spilo");
  if (own == nullptr) return {};
  if (own->get_bool("needs_operator")) return "waits for an operator";
  return declines_lock(*own) ? "declines the free lock" : "";
}

}  // namespace

std::string election_obstacle(const ClusterView& view,
                              const NodeName& name,
                              const json::Value& status,
                              const Positions& running) {
  const auto peer = codec::parse_peer_status(name, json::dump(status));
  auto obstacle = obstacle_of_node(status, peer);
  if (obstacle.empty()) obstacle = obstacle_of_data(view, peer, running);
  if (obstacle.empty() && !view.leader) obstacle = obstacle_of_rules(status);
  return obstacle;
}

}  // namespace spilo::rest
