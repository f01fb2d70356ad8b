#include "control/handover/lost_commits.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/wal_padding.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

bool has_leader(const ClusterView& view) {
  return view.leader && !view.leader->holder.empty();
}

// The WAL position of a member, as the member reports it.
struct Position {
  NodeName node;
  TimelineId timeline{};
  Lsn end{};
  bool leads = false;
  auto rank() const { return std::pair(timeline, end); }
};

std::optional<Position> position_in(const NodeName& node, const Answer& answer) {
  const auto peer = codec::parse_peer_status(node, answer.body);
  if (!peer.reachable) return {};
  // The position of a restarted replica lacks the WAL that it has not replayed yet.
  Position out{node, peer.timeline, std::max(peer.lsn, peer.wal_end), !peer.in_recovery};
  const auto document = json::parse(answer.body);
  if (const auto* wal = out.leads && document ? document->find("xlog") : nullptr)
    out.end = Lsn{static_cast<std::uint64_t>(wal->get_int("location").value_or(0))};
  return out;
}

// Asks the members for their WAL positions. Returns the positions of those that answer.
std::vector<Position> ask_positions(Caller& caller,
                                    Cluster& cluster,
                                    const std::vector<const Member*>& members) {
  const TimePoint until = caller.in(2s);
  std::vector<std::unique_ptr<Pending<Answer>>> calls;
  for (const auto* member : members)
    calls.push_back(caller.start(cluster.call(member->api_url, "GET", "/patroni", "", until)));
  caller.run_until(
      [&] { return std::ranges::all_of(calls, [](const auto& call) { return call->done(); }); },
      until + 1s);
  std::vector<Position> positions;
  for (std::size_t i = 0; i < calls.size(); ++i) {
    if (!calls[i]->done()) continue;
    const auto answer = calls[i]->get();
    if (answer.has_error()) continue;
    if (auto position = position_in(members[i]->name, *answer))
      positions.push_back(std::move(*position));
  }
  return positions;
}

// The WAL positions of a candidate and of the other members that answer.
struct Compared {
  std::vector<Position> others;
  std::optional<Position> own;
};

// Asks the candidate last. Otherwise WAL that it receives between the two questions would seem to
// be missing.
Compared compare_positions(Caller& caller,
                           Cluster& cluster,
                           const ClusterView& view,
                           const NodeName& candidate) {
  std::vector<const Member*> others;
  for (const auto& member : view.members)
    if (member.name != candidate && !member.api_url.empty()) others.push_back(&member);
  Compared out{ask_positions(caller, cluster, others), {}};
  const auto own = ask_positions(caller, cluster, {view.member(candidate)});
  if (!own.empty()) out.own = own.front();
  return out;
}

// Describes what the candidate lacks of the WAL that another member has. Empty if it lacks nothing,
// or does not answer: then the request reports that.
std::string lost_with_others(const ClusterView& view, const Compared& positions) {
  if (!positions.own) return {};
  const auto& mine = *positions.own;
  const auto ahead = std::ranges::max_element(positions.others, {}, &Position::rank);
  if (ahead == positions.others.end() || ahead->rank() <= mine.rank()) return {};
  auto text = ahead->timeline > mine.timeline
                  ? fmt::format("{} is on an older timeline than {}, so it lacks commits",
                                mine.node.str(),
                                ahead->node.str())
                  : fmt::format(
                        "{} lacks the last {} bytes of WAL that {} has, and the commits in them "
                        "would be lost",
                        mine.node.str(),
                        to_int(ahead->end) - to_int(mine.end),
                        ahead->node.str());
  // The leader is to be replaced, so suggest only a standby as a better candidate.
  std::vector<Position> standbys;
  std::ranges::copy_if(positions.others, std::back_inserter(standbys), [&](const Position& one) {
    return !one.leads && is_eligible(view.member(one.node)->tags);
  });
  const auto better = std::ranges::max_element(standbys, {}, &Position::rank);
  if (better == standbys.end() || better->rank() <= mine.rank()) return text;
  // A timeline that a person has begun, or that a restored store has forgotten, can lack commits, too.
  const auto recorded = std::max({view.newest_timeline(), view.term.reserved, mine.timeline});
  return better->timeline > recorded
             ? fmt::format(
                   "{}. But the store has no record of the timeline of {}, so that member may "
                   "lack other commits",
                   text,
                   better->node.str())
             : fmt::format("{}. {} is the better candidate", text, better->node.str());
}

// With quorum commit each commit is on some of the standbys. So compare the WAL positions of all
// members to find out what the candidate lacks.
std::string lost_by_quorum(Caller& caller,
                           Cluster& cluster,
                           const ClusterView& view,
                           const NodeName& candidate) {
  const auto [positions, own] = compare_positions(caller, cluster, view, candidate);
  if (!own) return {};
  if (auto lost = lost_with_others(view, Compared{positions, own}); !lost.empty()) return lost;
  if (std::ranges::any_of(positions, &Position::leads)) return {};
  const auto votes = std::ranges::count_if(
      positions, [&](const Position& one) { return view.sync.names(one.node); });
  const int needed = view.sync.quorum + (view.sync.names(candidate) ? 0 : 1);
  if (votes >= needed) return {};
  return fmt::format(
      "{} may lack commits: only {} of the other synchronous standbys answer, and {} must answer "
      "to rule this out",
      candidate.str(),
      votes,
      needed);
}

// Without synchronous replication a candidate may lack WAL that the last leader has written. The
// store shows the leader's position only as of its last heartbeat, so another member can have more.
std::string lost_with_leader(Caller& caller,
                             Cluster& cluster,
                             const ClusterView& view,
                             const NodeName& candidate) {
  const auto* member = view.member(candidate);
  if (has_leader(view) || member == nullptr) return {};
  const auto positions = compare_positions(caller, cluster, view, candidate);
  if (auto lost = lost_with_others(view, positions); !lost.empty()) return lost;
  const Lsn has = std::max({member->receive_lsn,
                            member->replay_lsn,
                            member->xlog_location,
                            positions.own ? positions.own->end : Lsn{}});
  const auto lacks = wal_between(has, view.status.optime, view.status.padding);
  if (has == Lsn{} || lacks == 0) return {};
  return fmt::format(
      "{} lacks at least {} bytes of WAL that the last leader had written, and the commits in them "
      "would be lost",
      candidate.str(),
      lacks);
}

// Whether the member keeps its server down until an operator names it.
bool starts_if_named(Cluster& cluster, const Member& member) {
  if (member.state == "running") return false;
  auto& caller = cluster.caller();
  const auto answer =
      caller.wait(cluster.call(member.api_url, "GET", "/patroni", "", caller.in(2s)));
  return answer.has_value() && codec::parse_peer_status(member.name, answer->body).starts_if_named;
}

}  // namespace

std::string commits_lost_by_failover(Cluster& cluster,
                                     const ClusterView& view,
                                     const NodeName& candidate) {
  auto& caller = cluster.caller();
  const bool sync = view.config && view.config->synchronous_mode && !view.sync.leader.empty();
  // patronictl has no such question, so scripts that answer its questions do not expect it.
  const bool compat = caller.compat();
  const auto* member = view.member(candidate);
  if (!compat && !has_leader(view) && member != nullptr && starts_if_named(cluster, *member))
    return fmt::format(
        "{} has run without standby.signal, so its WAL position does not show which commits it "
        "has. Commits that it lacks would be lost",
        candidate.str());
  if (!sync) return compat ? std::string() : lost_with_leader(caller, cluster, view, candidate);
  // After a restore from a backup or a snapshot, a member may lack commits that it had before.
  const bool replaced =
      !has_leader(view) && member != nullptr && !view.sync.means(candidate, member->home);
  if (replaced && !compat) {
    auto lost = lost_with_leader(caller, cluster, view, candidate);
    return !lost.empty() ? lost
                         : fmt::format(
                               "The data of {} have been replaced: commits that they lack "
                               "would be lost",
                               candidate.str());
  }
  if (view.sync.leader == candidate) return {};
  if (view.config->quorum_mode) return lost_by_quorum(caller, cluster, view, candidate);
  if (view.sync.names(candidate)) return {};
  // If a new leader has failed before its promotion, `sync` names no standby, although the leader
  // before it still has every commit. So find out whether another member has more WAL.
  if (!compat && !has_leader(view))
    if (auto lost = lost_with_leader(caller, cluster, view, candidate); !lost.empty()) return lost;
  return fmt::format("{} is not synchronous: commits that it lacks would be lost", candidate.str());
}

}  // namespace spilo::control
