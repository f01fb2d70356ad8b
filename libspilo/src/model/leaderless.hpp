// Tells a router which servers have all acknowledged commits while no node leads. This is the field
// `leaderless` of GET /cluster.
#pragma once

#include "model/cluster_view.hpp"
#include "model/codec.hpp"

namespace spilo {

// Of any `needed` of the `voters`, one has each synchronous commit. With `needed` 0, the cluster has
// no such commits. Null: a node leads, or no such rule is known.
inline json::Value leaderless_json(const ClusterView& view) {
  if (view.leader || !view.config) return {};
  auto out = json::Value::object();
  if (!view.config->synchronous_mode || view.config->standby_cluster) return out.set("needed", 0);

  const auto& sync = view.sync;
  if (sync.leader.empty() || sync.leader != view.term.holder || sync.voters.empty()) return {};
  auto voters = json::Value::array();
  for (const auto& name : sync.voters) {
    const auto* member = view.member(name);
    if (member == nullptr || !sync.means(name, member->home)) continue;
    // A primary can outlive its lock, and the voters may lack its asynchronous commits.
    if (member->replication_state == "streaming") return {};
    if (const auto address = codec::parse_conn_url(member->conn_url))
      voters.push(json::Value::object().set("host", address->host).set("port", address->port));
  }
  return out.set("needed", sync.quorum + 1).set("voters", std::move(voters));
}

}  // namespace spilo
