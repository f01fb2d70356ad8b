// Records in `sync` which data and how much WAL each voter has, and checks this in an election. A
// name alone proves nothing: a node's data can be replaced by a copy or a snapshot.
#include "plan.hpp"

namespace spilo::ha {
namespace {

// Returns the data that `sync` must name for `voter` (see NodeView::home). For a standby that is
// new in `sync`, these are its present data, even if they are not complete yet: the standby will
// have every commit that it confirms from now on.
std::string home_of_voter(const Plan& plan, const NodeName& voter) {
  const auto& before = plan.cluster->sync;
  const auto* member = plan.cluster->member(voter);
  const auto seen = plan.mem.sync_homes.find(voter);
  if (seen != plan.mem.sync_homes.end() && member != nullptr &&
      same_data(seen->second, member->home))
    return seen->second;
  const auto known = before.names(voter) ? entry_of(before.homes, voter) : before.homes.find(voter);
  if (known != before.homes.end()) return known->second;
  const bool is_new = !before.names(voter) && before.leader != voter;
  return is_new && member != nullptr ? member->home : std::string();
}

// Returns the highest position up to which this log can equal the cluster's.
Lsn shared_part(const Plan& plan, const LogPosition& end) {
  const auto& history = plan.cluster->history;
  if (!history || history->empty() || end.timeline == TimelineId{}) return end.lsn;
  // If the last line is from the last leader's promotion, that leader skipped the numbers between.
  const auto& term = plan.cluster->term;
  const bool skipped =
      end.timeline < term.timeline && term.lsn != Lsn{} && history->back().switch_lsn >= term.lsn;
  if (end.timeline > history->back().timeline && !skipped) return end.lsn;
  // `history` lacks abandoned timelines, which branch from an earlier one. It can also lack its
  // oldest lines.
  const auto left = left_at(*history, std::max(end.timeline, history->front().timeline));
  return left == Lsn{} ? end.lsn : std::min(end.lsn, left);
}

// Returns a position that the log of `voter` must reach in an election. Zero: unknown.
// An elected voter keeps its position as the leader.
// A voter may be rewound to this node, so the position is limited to the end of our log.
Lsn position_of_voter(const Plan& plan, const NodeName& voter) {
  if (plan.id.plant.no_voter_positions) return {};
  const auto& before = plan.cluster->sync;
  auto position = plan.node->accepts_writes() ? reported_position(plan, voter) : Lsn{};
  const auto known = entry_of(before.replayed, voter);
  if ((before.names(voter) || before.leader == voter) && known != before.replayed.end())
    position = std::max(position, known->second);
  // Without an answer of our server, only its last checkpoint may be known.
  if (!plan.server_answers() || position <= plan.node->end_of_wal_files()) return position;
  // A replica's log can end with an incomplete record, which its promotion removes.
  return plan.node->accepts_writes() ? plan.node->flushed : plan.node->replayed;
}

}  // namespace

void describe_voters(const Plan& plan, SyncState& next) {
  const auto note = [&](const NodeName& node, const std::string& home) {
    if (auto data = home.substr(0, home.find('@')); !data.empty())
      next.homes[node] = std::move(data);
    if (const auto position = position_of_voter(plan, node); position != Lsn{})
      next.replayed[node] = position;
  };
  note(plan.id.node, plan.node->home);
  for (const auto& voter : next.voters) note(voter, home_of_voter(plan, voter));
}

void add_common_position(const Plan& plan, SyncState& next) {
  const auto complete = std::max(plan.node->replayed, position_of_voter(plan, plan.id.node));
  const auto common =
      std::min(plan.cluster->status.optime, shared_part(plan, {plan.node->timeline, complete}));
  if (common != Lsn{} && !plan.restored && !plan.id.plant.no_voter_positions)
    for (const auto& node : {plan.id.node, plan.cluster->sync.leader})
      if (node == plan.id.node || next.names(node))
        next.replayed[node] = std::max(next.replayed[node], common);
}

LogPosition end_of_own_files(const Plan& plan) {
  const auto& node = *plan.node;
  // The server reports the timeline of its replay. Until the replay has passed that timeline's end,
  // the later WAL files may be on the next timeline.
  const bool may_switch = node.own_log_end > node.last_lsn() &&
                          shared_part(plan, {node.timeline, node.last_lsn()}) == node.last_lsn();
  return {may_switch ? TimelineId{} : node.timeline, node.end_of_wal_files()};
}

bool has_its_commits(const Plan& plan,
                     const NodeName& node,
                     const std::string& home,
                     const LogPosition& end) {
  if (plan.id.plant.no_data_check) return true;
  auto replayed = plan.cluster->status.replayed;
  plan.mem.unrecorded.raise(replayed, plan.cluster->term.number);
  const auto reaches = [&](const std::map<NodeName, Lsn>& positions) {
    const auto before = entry_of(positions, node);
    // A snapshot from before a rewind can be longer than the log that it replaces.
    return before == positions.end() || shared_part(plan, end) >= before->second;
  };
  const auto& sync = plan.cluster->sync;
  return sync.means(node, home) && reaches(replayed) && reaches(sync.replayed);
}

bool has_all_commits(const Plan& plan, const NodeName& node) {
  if (!plan.synchronous || plan.id.plant.no_sync_check) return true;
  const auto& sync = plan.cluster->sync;
  if (sync.quorum > 0) return true;
  if (node == plan.id.node && plan.has_whole_log()) return true;
  if (!same_node(sync.leader, node) && !sync.names(node)) return false;
  // A query or a delay can hold up the replay of our own log for hours. A promotion ends both.
  if (node == plan.id.node)
    return has_its_commits(plan, node, plan.node->home, end_of_own_files(plan));
  const auto member = plan.f.known_members.find(node);
  return member == plan.f.known_members.end() || sync.means(node, member->second.home);
}

}  // namespace spilo::ha
