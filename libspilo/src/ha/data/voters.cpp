// The value of `sync` that names this node as the leader: the voters, their data and their
// positions. A name alone proves nothing, because the data of a node can be replaced by a copy or a
// snapshot.
#include "data/parts.hpp"
#include "model/replication_defaults.hpp"
#include "model/zones.hpp"

namespace spilo::ha::data {
namespace {

// Returns the data that `sync` must name for `voter` (see NodeView::home). For a standby that is
// new in `sync`, these are its present data, even if they are not complete yet: the standby will
// have every commit that it confirms from now on.
std::string home_of_voter(const Situation& s, const NodeName& voter) {
  const auto& before = s.cluster->sync;
  const auto* member = s.cluster->member(voter);
  const auto seen = s.mem.sync_homes.find(voter);
  if (seen != s.mem.sync_homes.end() && member != nullptr && same_data(seen->second, member->home))
    return seen->second;
  const auto known = before.names(voter) ? entry_of(before.homes, voter) : before.homes.find(voter);
  if (known != before.homes.end()) return known->second;
  const bool is_new = !before.names(voter) && before.leader != voter;
  return is_new && member != nullptr ? member->home : std::string();
}

// Returns a position that the log of `voter` must reach in an election. Zero: unknown.
// An elected voter keeps its position as the leader.
// A voter may be rewound to this node, so the position is limited to the end of our log.
Lsn position_of_voter(const Situation& s, const NodeName& voter) {
  if (s.id.plant.no_voter_positions) return {};
  const auto& before = s.cluster->sync;
  auto position = s.node->accepts_writes() ? reported_position(s, voter) : Lsn{};
  const auto known = entry_of(before.replayed, voter);
  if ((before.names(voter) || before.leader == voter) && known != before.replayed.end())
    position = std::max(position, known->second);
  // Without an answer of our server, only its last checkpoint may be known.
  if (!s.server_answers() || position <= s.node->end_of_wal_files()) return position;
  // A replica's log can end with an incomplete record, which its promotion removes.
  return s.node->accepts_writes() ? s.node->flushed : s.node->replayed;
}

void describe_voters(const Situation& s, SyncState& next) {
  const auto note = [&](const NodeName& node, const std::string& home) {
    if (auto data = home.substr(0, home.find('@')); !data.empty())
      next.homes[node] = std::move(data);
    if (const auto position = position_of_voter(s, node); position != Lsn{})
      next.replayed[node] = position;
  };
  note(s.id.node, s.node->home);
  for (const auto& voter : next.voters) note(voter, home_of_voter(s, voter));
}

void add_common_position(const Situation& s, SyncState& next) {
  const auto complete = std::max(s.node->replayed, position_of_voter(s, s.id.node));
  const auto common =
      std::min(s.cluster->status.optime, shared_part(s, {s.node->timeline, complete}));
  if (common != Lsn{} && !s.restored && !s.id.plant.no_voter_positions)
    for (const auto& node : {s.id.node, s.cluster->sync.leader})
      if (node == s.id.node || next.names(node))
        next.replayed[node] = std::max(next.replayed[node], common);
}

// A position that the log of this standby reaches even after a restart. Its replay can be far
// behind the commits that it has confirmed. But a restart removes an incomplete record.
Lsn kept_by(const WalSender& sender) {
  return may_end_in_record(sender.flush_lsn) ? sender.replay_lsn
                                             : std::max(sender.replay_lsn, sender.flush_lsn);
}

// Omits standbys until those of this zone can't confirm a commit alone. A new leader inherits such
// voters. The count stays, so what `sync` says about all voters stays true. A voter without a
// member key may be in any zone.
void require_second_zone(const Situation& s, SyncNames& names) {
  const ZoneRule zones(s.config, s.id.zone);
  if (!zones.requires_second_zone() || s.id.plant.keeps_local_voters) return;
  NodeSet kept;
  for (const auto& member : s.cluster->members)
    if (names.names.contains(member.name) && zones.is_remote(member)) kept.insert(member.name);
  // With fewer names than `count`, may_lack() could not rely on the count.
  for (const auto& name : names.names)
    if (!kept.empty() && count_of(kept) < names.count) kept.insert(name);
  names.names = std::move(kept);
}

}  // namespace

Lsn shared_part(const Situation& s, const LogPosition& end) {
  const auto& history = s.cluster->history;
  if (!history || history->empty() || end.timeline == TimelineId{}) return end.lsn;
  // If the last line is from the last leader's promotion, that leader skipped the numbers between.
  const auto& term = s.cluster->term;
  const bool skipped =
      end.timeline < term.timeline && term.lsn != Lsn{} && history->back().switch_lsn >= term.lsn;
  if (end.timeline > history->back().timeline && !skipped) return end.lsn;
  // `history` lacks abandoned timelines, which branch from an earlier one. It can also lack its
  // oldest lines.
  const auto left = left_at(*history, std::max(end.timeline, history->front().timeline));
  return left == Lsn{} ? end.lsn : std::min(end.lsn, left);
}

Lsn reported_position(const Situation& s, const NodeName& standby) {
  Lsn most{};
  for (const auto& sender : s.node->wal_senders)
    if (same_node(standby, NodeName(sender.application_name)) && sender.replay_lsn != Lsn{})
      most = std::max(most, kept_by(sender));
  return most;
}

int count_of(const NodeSet& set) {
  return static_cast<int>(set.size());
}

int may_lack(const NodeSet& voters, const SyncNames& names) {
  if (names.names.empty() && names.count > 0) return 0;  // then no commit is acknowledged
  const auto elsewhere =
      std::ranges::count_if(names.names, [&](const auto& name) { return !voters.contains(name); });
  const auto confirmed = std::min(names.count, count_of(names.names));
  return count_of(voters) - std::max(0, confirmed - static_cast<int>(elsewhere));
}

bool same_name(const NodeName& a, const std::string& b) {
  return same_node(a, NodeName(b));
}

SyncNames names_for(const Situation& s, const Voters& voters) {
  SyncNames out{.any = s.config.quorum_mode,
                .count = count_of(voters.names) - voters.quorum,
                .names = voters.names};
  if (s.config.synchronous_mode_strict) out.count = std::max(out.count, 1);
  require_second_zone(s, out);
  return out.count > 0 ? out : SyncNames{};
}

Voters voters_of(const SyncState& sync) {
  return {NodeSet(sync.voters.begin(), sync.voters.end()), sync.quorum};
}

bool wants_gate(const Situation& s) {
  return s.config.synchronous_mode && s.config.fast_failover && !s.paused && s.node->has_module &&
         s.node->gate_wait < times::longest_gate_wait;
}

SyncState led_by_us(const Situation& s, const Voters& voters) {
  SyncState next;
  next.leader = s.id.node;
  next.version = s.cluster->sync.version;
  if (voters.useful()) {
    next.voters.assign(voters.names.begin(), voters.names.end());
    next.quorum = voters.quorum;
    next.gated = wants_gate(s) && s.mem.gate_closed;
  }
  describe_voters(s, next);
  return next;
}

SyncState sync_after_us(const Situation& s) {
  // An operator has chosen data that the last leader lacked. That leader's standbys lack them, too.
  const auto& own = s.mem.own_history;
  if (own && !own->promoted_by_hand()) return led_by_us(s, {});
  const auto& before = s.cluster->sync;
  auto voters = voters_of(before);
  if (s.id.plant.last_leader_no_voter) voters.quorum = 0;
  // The last leader becomes a voter, and this node is no voter any more. So of any `quorum` + 1
  // voters, at least one still has every acknowledged commit.
  if (voters.quorum > 0) voters.names.insert(before.leader);
  // In strict mode every commit waits for a standby, so `sync` must name at least one standby. If
  // there is no other standby, name the last leader. It can then lead again if this node fails
  // before another standby has every acknowledged commit.
  voters.names.erase(s.id.node);
  if (voters.names.empty() && s.config.synchronous_mode_strict && !before.leader.empty() &&
      before.leader != s.id.node)
    voters = {{before.leader}, 0};
  std::erase_if(voters.names, [&](const auto& name) {
    const auto* member = s.cluster->member(name);
    return member != nullptr && !before.means(name, member->home);
  });
  auto next = led_by_us(s, voters);
  add_common_position(s, next);
  return next;
}

bool awaits_record(const Situation& s) {
  return s.mem.bootstrapped_here && s.cluster != nullptr && !s.cluster_is_recorded();
}

// Clients can connect before the store has recorded the cluster. If the creator is lost then, another
// node creates a second cluster. So no commit is acknowledged yet.
SyncNames names_of_new_cluster(const Situation& s) {
  auto document = s.id.bootstrap_dcs;
  if (s.id.knows(Feature::replication_defaults) && s.outside == nullptr && document.is_object())
    add_replication_defaults(document);
  const auto config = s.cluster->config ? s.cluster->config : parse_dynamic_config(document);
  return {.count = config && config->synchronous_mode ? 1 : 0};
}

SyncNames first_sync_names(const Situation& s) {
  if (awaits_record(s) && s.standby == nullptr) return names_of_new_cluster(s);
  if (s.cluster == nullptr || !s.config.synchronous_mode) return {};
  const auto& sync = s.cluster->sync;
  const auto voters = voters_of(same_name(sync.leader, s.id.node.str()) ? sync : SyncState{});
  // Keep the standbys that commits wait for now, if possible. A write of `sync` that relies on them
  // might be on its way.
  const auto& before = s.mem.sync_in_force;
  return before.count > 0 && may_lack(voters.names, before) <= voters.quorum ? before
                                                                             : names_for(s, voters);
}

}  // namespace spilo::ha::data
