#include "living_leader.hpp"

#include <chrono>
#include <string>
#include <utility>

#include "pg/base/probe.hpp"

namespace spilo::node {

Async<NodeName> receiver_of(NodeName leader, ClusterView view, Peers& peers, Clock& clock) {
  if (!view.leader || view.leader->holder != leader) co_return NodeName();
  for (const auto& member : view.members) {
    // A cascading replica receives WAL from another replica, even if the leader is gone.
    if (member.name == leader || member.api_url.empty() || !member.tags.replicatefrom.empty())
      continue;
    const auto deadline = clock.now() + std::chrono::seconds(1);
    const auto status = co_await peers.probe(member.name, member.api_url, deadline);
    if (status.has_value() && status->reachable && status->in_recovery && status->streaming)
      co_return member.name;
  }
  co_return NodeName();
}

Async<bool> may_live_at(net::Url url, Clock& clock) {
  pg::ConnectParams where;
  where.set("host", url.host()).set("port", std::to_string(url.port()));
  const auto deadline = clock.now() + std::chrono::seconds(1);
  const auto open =
      co_await pg::accepts_connections(clock, std::move(where), deadline, pg::find_addresses);
  co_return open.has_error() || *open;
}

}  // namespace spilo::node
