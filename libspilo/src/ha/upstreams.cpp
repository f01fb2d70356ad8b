// Which server a replica follows, and from which one an empty node copies its data.
#include "plan.hpp"

namespace spilo::ha {

namespace {

Upstream at(const Plan& plan, const Member* source) {
  if (source == nullptr || source->conn_url.empty()) return {};
  const auto moved = moved_address(plan, source->name);
  return Upstream{.name = source->name,
                  .conn_url = moved.empty() ? source->conn_url : moved,
                  .api_url = source->api_url,
                  .timeline = source->timeline};
}

// Returns "host:port" like NodeView::upstream: without brackets around an IPv6 address.
std::string endpoint(const Upstream& upstream) {
  const auto at = codec::parse_conn_url(upstream.conn_url);
  return at ? fmt::format("{}:{}", at->host, at->port) : "";
}

}  // namespace

bool follows(const Plan& plan, const Upstream& upstream) {
  return plan.node->upstream == (upstream.remote ? plan.standby->endpoint() : endpoint(upstream));
}

bool waits_in_vain(Plan& plan) {
  if (!plan.node->waits_for_primary || plan.paused) return false;
  if (plan.unlocked) return plan.node->has_started();
  // While the leader still recovers, this replica goes on: it can take over if the leader does not
  // finish its recovery.
  const auto upstream = upstream_of(plan);
  const auto* leader = plan.leader_other ? plan.leader_member() : nullptr;
  if (leader == nullptr || upstream.conn_url.empty()) return false;
  const auto since = plan.mem.not_streaming_since;
  const bool gets_no_wal =
      !follows(plan, upstream) || (since != TimePoint{} && plan.now >= since + streaming_patience);
  return gets_no_wal && (leader->state == "running" || answers_as_primary(plan, *leader));
}

bool has_passed_timeline_end(const Plan& plan) {
  const auto& node = *plan.node;
  const auto& history = plan.cluster->history;
  if (plan.standby != nullptr || !history) return false;
  if (leader_of(plan).timeline <= node.timeline) return false;
  return is_past_timeline_end(*history, {node.timeline, node.replayed});
}

std::string moved_address(const Plan& plan, const NodeName& leader) {
  const auto& term = plan.cluster->term;
  const bool current = term.holder == leader && term.version == plan.mem.address_heard_in;
  return current && plan.mem.address_heard != term.conn_url ? plan.mem.address_heard : "";
}

Upstream leader_of(const Plan& plan) {
  return at(plan, plan.leader_other ? plan.leader_member() : nullptr);
}

bool answers_as_primary(Plan& plan, const Member& leader) {
  if (!plan.synchronous || plan.standby != nullptr) return false;
  probe(plan, {&leader}, plan.now - 1s);
  plan.wake_at(plan.now + 1s);
  const auto answer = plan.f.peers.find(leader.name);
  if (answer == plan.f.peers.end() || answer->second.in_recovery) return false;
  // An answer with an older timeline may be from an earlier term of this leader. But a primary that
  // has started without a promotion stays on that timeline, so a new answer counts, too.
  return answer->second.timeline >= plan.cluster->term.reserved ||
         answer->second.asked_at >= plan.cluster->read_started;
}

CopySource copy_source(Plan& plan) {
  // `sync` says that this node has every acknowledged commit. This must still be true after the
  // copy. So copy from the leader, the only node that surely has every commit.
  if (plan.is_voter()) return {leader_of(plan), {}};
  const auto* failed = plan.failed_task(TaskKind::clone);
  const auto refused = failed ? failed->task.upstream.name : NodeName();
  std::vector<const Member*> sources;
  for (const auto& member : plan.cluster->members) {
    const bool offers =
        member.tags.clonefrom && member.state == "running" && !member.conn_url.empty();
    const bool other = member.name != plan.id.node && member.name != plan.cluster->leader->holder;
    if (offers && other && member.name != refused) sources.push_back(&member);
  }
  if (sources.empty()) return {leader_of(plan), {}};
  const auto probes = probe(plan, sources, plan.now - 2s);
  if (!probes.waiting_for.empty()) return {{}, probes.waiting_for};
  const auto* leader = plan.leader_member();
  std::erase_if(sources, [&](const Member* source) {
    return std::ranges::none_of(probes.answers, [&](const PeerStatus* peer) {
      const bool current = peer->lsn >= plan.cluster->status.optime &&
                           (leader == nullptr || peer->timeline >= leader->timeline);
      return peer->node == source->name && peer->reachable && peer->streaming && current;
    });
  });
  if (sources.empty()) return {leader_of(plan), {}};
  // Choose by this node's name, so that several new members do not all copy from the same source.
  return {at(plan, sources[std::hash<std::string>{}(plan.id.node.str()) % sources.size()]), {}};
}

bool creates_cluster(const Task& task) noexcept {
  return task.kind == TaskKind::bootstrap || (task.kind == TaskKind::clone && task.upstream.remote);
}

const Member* member_as_outside(const Plan& plan) {
  for (const auto& member : plan.cluster->members)
    if (const auto at = codec::parse_conn_url(member.conn_url);
        at && codec::to_text(*at) == plan.outside->endpoint())
      return &member;
  return nullptr;
}

Upstream remote_of(const StandbyCluster& standby) {
  return Upstream{.name = NodeName(standby.host),
                  .conn_url = standby.conninfo(),
                  .remote = true,
                  .slot = standby.primary_slot_name,
                  .discard = standby.discard};
}

Upstream upstream_of(const Plan& plan) {
  if (plan.cluster == nullptr) return {};
  // The leader of a standby cluster streams despite the tag nostream if it has no other way to get
  // the other site's WAL. It also streams once after a demotion: only the external server shows
  // whether this leader needs pg_rewind.
  const bool streams_site =
      plan.lock_mine && plan.standby != nullptr && !plan.standby->host.empty();
  const bool feeds_site =
      streams_site && (plan.standby->restore_command.empty() || plan.cluster->term.own_history);
  if (plan.id.tags.nostream && !feeds_site) return {};
  // Follow the external server only once the store says that our own timelines no longer count.
  // Before that, a replica that follows it could not be elected.
  if (plan.standby != nullptr && !plan.leader_other && plan.cluster->term.follows_outside) {
    auto outside = remote_of(*plan.standby);
    // The history of an archive can't be compared.
    outside.own_history = plan.cluster->term.own_history && !outside.conn_url.empty();
    return outside;
  }
  if (needs_leader_to_compare(plan)) return leader_of(plan);
  // A synchronous standby starts with the leader as its upstream. The member in its tag may be
  // promoted next, and would count this standby's confirmations before is_unmatched() has checked
  // its WAL.
  const bool runs = plan.node != nullptr && plan.node->running();
  if (!runs && plan.is_voter()) return leader_of(plan);
  if (const auto* source = source_of(*plan.cluster, plan.id.node, plan.id.tags))
    return at(plan, source);
  return leader_of(plan);
}

bool opens_circle(const ClusterView& cluster, const NodeName& node, const Tags& tags) {
  auto from = tags.replicatefrom;
  for (auto steps = cluster.members.size(); steps > 0; --steps) {
    if (from == node) return true;
    const auto* source = cluster.member(from);
    const bool ends = source == nullptr || source->tags.nostream ||
                      (cluster.leader && cluster.leader->holder == from);
    if (ends || from < node) return false;
    from = source->tags.replicatefrom;
  }
  return from == node;
}

void tell_circle(Plan& plan) {
  const bool opens = plan.leader_other && opens_circle(*plan.cluster, plan.id.node, plan.id.tags);
  if (opens && !plan.mem.circle_told)
    plan.emit(Warn{fmt::format(
        "The tags replicatefrom let members follow each other in a circle, in which no WAL would "
        "arrive. So this node follows the leader, and not {}. Correct the tags",
        plan.id.tags.replicatefrom.str())});
  plan.mem.circle_told = opens;
}

const Member* source_of(const ClusterView& cluster, const NodeName& node, const Tags& tags) {
  if (opens_circle(cluster, node, tags)) return nullptr;
  const auto* source = cluster.member(tags.replicatefrom);
  // A restart takes only seconds. To change to the leader and back can take longer, because a WAL
  // receiver reconnects only every five seconds.
  const bool runs =
      source != nullptr && (source->state == "running" || source->state == "restarting");
  return runs && source->own_history.empty() ? source : nullptr;
}

}  // namespace spilo::ha
