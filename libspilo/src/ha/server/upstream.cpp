// Which server a replica follows, and from which one an empty node copies its data.
#include "server/server.hpp"

namespace spilo::ha::server {
namespace {

Upstream at(const Situation& s, const Member* source) {
  if (source == nullptr || source->conn_url.empty()) return {};
  const auto moved = moved_address(s, source->name);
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

bool follows(const Situation& s, const Upstream& upstream) {
  return s.node->upstream == (upstream.remote ? s.standby->endpoint() : endpoint(upstream));
}

bool waits_in_vain(Inquiry& s) {
  if (!s.node->waits_for_primary || s.paused) return false;
  if (s.unlocked) return s.node->has_started();
  // While the leader still recovers, this replica goes on: it can take over if the leader does not
  // finish its recovery.
  const auto upstream = upstream_of(s);
  const auto* leader = s.leader_other ? s.leader_member() : nullptr;
  if (leader == nullptr || upstream.conn_url.empty()) return false;
  const auto since = s.mem.not_streaming_since;
  const bool gets_no_wal =
      !follows(s, upstream) || (since != TimePoint{} && s.now >= since + streaming_patience);
  return gets_no_wal && (leader->state == "running" || answers_as_primary(s, *leader));
}

bool has_passed_timeline_end(const Situation& s) {
  const auto& node = *s.node;
  const auto& history = s.cluster->history;
  if (s.standby != nullptr || !history) return false;
  if (leader_of(s).timeline <= node.timeline) return false;
  return is_past_timeline_end(*history, {node.timeline, node.replayed});
}

std::string moved_address(const Situation& s, const NodeName& leader) {
  const auto& term = s.cluster->term;
  const bool current = term.holder == leader && term.version == s.mem.address_heard_in;
  return current && s.mem.address_heard != term.conn_url ? s.mem.address_heard : "";
}

Upstream leader_of(const Situation& s) {
  return at(s, s.leader_other ? s.leader_member() : nullptr);
}

bool answers_as_primary(Inquiry& s, const Member& leader) {
  if (!s.synchronous || s.standby != nullptr) return false;
  probe(s, {&leader}, s.now - 1s);
  s.wake_at(s.now + 1s);
  const auto answer = s.f.peers.find(leader.name);
  if (answer == s.f.peers.end() || answer->second.in_recovery) return false;
  // An answer with an older timeline may be from an earlier term of this leader. But a primary that
  // has started without a promotion stays on that timeline, so a new answer counts, too.
  return answer->second.timeline >= s.cluster->term.reserved ||
         answer->second.asked_at >= s.cluster->read_started;
}

CopySource copy_source(Inquiry& s) {
  // `sync` says that this node has every acknowledged commit. This must still be true after the
  // copy. So copy from the leader, the only node that surely has every commit.
  if (s.is_voter()) return {leader_of(s), {}};
  const auto* failed = s.failed_task(TaskKind::clone);
  const auto refused = failed ? failed->task.upstream.name : NodeName();
  std::vector<const Member*> sources;
  for (const auto& member : s.cluster->members) {
    const bool offers =
        member.tags.clonefrom && member.state == "running" && !member.conn_url.empty();
    const bool other = member.name != s.id.node && member.name != s.cluster->leader->holder;
    if (offers && other && member.name != refused) sources.push_back(&member);
  }
  if (sources.empty()) return {leader_of(s), {}};
  const auto probes = probe(s, sources, s.now - 2s);
  if (!probes.waiting_for.empty()) return {{}, probes.waiting_for};
  const auto* leader = s.leader_member();
  std::erase_if(sources, [&](const Member* source) {
    return std::ranges::none_of(probes.answers, [&](const PeerStatus* peer) {
      const bool current = peer->lsn >= s.cluster->status.optime &&
                           (leader == nullptr || peer->timeline >= leader->timeline);
      return peer->node == source->name && peer->reachable && peer->streaming && current;
    });
  });
  if (sources.empty()) return {leader_of(s), {}};
  const auto is_far = [&](const Member* source) { return source->zone != s.id.zone; };
  if (!s.id.zone.empty() && !std::ranges::all_of(sources, is_far)) std::erase_if(sources, is_far);
  // Choose by this node's name, so that several new members do not all copy from the same source.
  return {at(s, sources[std::hash<std::string>{}(s.id.node.str()) % sources.size()]), {}};
}

Upstream upstream_of(const Situation& s) {
  if (s.cluster == nullptr) return {};
  // The leader of a standby cluster streams despite the tag nostream if it has no other way to get
  // the other site's WAL. It also streams once after a demotion: only the external server shows
  // whether this leader needs pg_rewind.
  const bool streams_site = s.lock_mine && s.standby != nullptr && !s.standby->host.empty();
  const bool feeds_site =
      streams_site && (s.standby->restore_command.empty() || s.cluster->term.own_history);
  if (s.id.tags.nostream && !feeds_site) return {};
  // Follow the external server only once the store says that our own timelines no longer count.
  // Before that, a replica that follows it could not be elected.
  if (s.standby != nullptr && !s.leader_other && s.cluster->term.follows_outside) {
    auto outside = site::remote_of(*s.standby);
    // The history of an archive can't be compared.
    outside.own_history = s.cluster->term.own_history && !outside.conn_url.empty();
    return outside;
  }
  if (store::needs_leader_to_compare(s)) return leader_of(s);
  // A synchronous standby starts with the leader as its upstream. The member in its tag may be
  // promoted next, and would count this standby's confirmations before is_unmatched() has checked
  // its WAL.
  const bool runs = s.node != nullptr && s.node->running();
  if (!runs && s.is_voter()) return leader_of(s);
  if (const auto* source = source_of(*s.cluster, s.id.node, s.id.tags)) return at(s, source);
  return leader_of(s);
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

const Member* source_of(const ClusterView& cluster, const NodeName& node, const Tags& tags) {
  if (opens_circle(cluster, node, tags)) return nullptr;
  const auto* source = cluster.member(tags.replicatefrom);
  // A restart takes only seconds. To change to the leader and back can take longer, because a WAL
  // receiver reconnects only every five seconds.
  const bool runs =
      source != nullptr && (source->state == "running" || source->state == "restarting");
  return runs && source->own_history.empty() ? source : nullptr;
}

}  // namespace spilo::ha::server
