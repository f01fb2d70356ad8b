#include "control/wait/condition.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>

#include "model/upgrade.hpp"

namespace spilo::control {
namespace {

using rolling::Server;

std::optional<Shortfall> shortfall_of_state(const WaitCondition& condition,
                                            const ClusterView& view,
                                            const json::Value& status) {
  const auto& name = condition.member;
  const auto left = std::ranges::find(view.left, NodeName(name), &Member::name);
  const bool has_left = left != view.left.end();
  if (status.is_null() && !has_left)
    return Shortfall{Reason::member_unavailable, name + " does not answer"};

  // An agent that has stopped cleanly leaves its last state in the store.
  const auto state = status.is_null() ? left->state : status.get_string("state");
  const auto shown = status.get_string("replication_state", state);
  if (condition.state == state || condition.state == shown) return std::nullopt;
  return Shortfall{Reason::condition_unmet, fmt::format("{} is in the state '{}'", name, shown)};
}

std::optional<Shortfall> shortfall_of_health(const WaitCondition& condition,
                                             const ClusterView& view,
                                             const rolling::Observation& now) {
  if (upgrade::parse_record(view.upgrade).runs())
    return Shortfall{Reason::upgrade_running, "a major upgrade is running"};
  if (view.config && view.config->pause) return Shortfall{Reason::paused, "the cluster is paused"};
  if (view.failover.requested() && !view.failover.scheduled_at)
    return Shortfall{Reason::busy, "a change of the leader is under way"};

  std::vector<std::string> problems;
  for (const auto& server : now.servers)
    if (!server.problem.empty()) problems.push_back(server.problem);
  if (std::ssize(now.servers) < condition.members)
    problems.push_back(
        fmt::format("the cluster has {} of {} members", now.servers.size(), condition.members));

  // Until the leader has chosen a synchronous standby, no member could replace it.
  const auto may_succeed = [&](const Server& one) {
    return one.can_lead && one.name != now.leader;
  };
  const auto confirms = [&](const Server& one) {
    return one.synchronous && one.name != now.leader;
  };
  if (problems.empty() && now.synchronous_mode && std::ranges::any_of(now.servers, may_succeed) &&
      std::ranges::none_of(now.servers, confirms))
    problems.emplace_back("no replica is a synchronous standby");

  if (problems.empty()) return std::nullopt;
  return Shortfall{Reason::degraded, fmt::format("{}", fmt::join(problems, "; "))};
}

}  // namespace

void check_condition(const WaitCondition& condition) {
  constexpr std::array<std::string_view, 7> states = {"running",
                                                      "streaming",
                                                      "in archive recovery",
                                                      "stopped",
                                                      "starting",
                                                      "restarting",
                                                      "creating replica"};
  if (condition.members < 0) throw Stop(Exit::usage, "The number of members must not be negative.");
  if (condition.leader + !condition.member.empty() + (condition.members > 0) > 1)
    throw Stop(Exit::usage, "Wait for only one of these: the leader, a member, or all members.");
  if (condition.state.empty()) return;
  if (condition.member.empty())
    throw Stop(Exit::usage, "A state applies to one member. Name that member.");
  if (!std::ranges::contains(states, condition.state))
    throw Stop(Exit::usage,
               fmt::format("There is no wait for the state '{}'. Choose one of: {}.",
                           condition.state,
                           fmt::join(states, ", ")));
}

std::optional<Shortfall> shortfall_of(const WaitCondition& condition,
                                      const ClusterView& view,
                                      const rolling::Statuses& statuses,
                                      Lsn mark) {
  const NodeName member(condition.member);
  if (!member.empty() && view.member(member) == nullptr &&
      !std::ranges::contains(view.left, member, &Member::name))
    return Shortfall{Reason::no_member, "the cluster has no member " + condition.member};
  if (!condition.state.empty())
    return shortfall_of_state(condition, view, statuses.at(condition.member));

  const auto now = rolling::observe(view, statuses, mark);
  const auto leader = std::ranges::find(now.servers, now.leader, &Server::name);
  if (leader == now.servers.end()) return Shortfall{Reason::no_leader, "no member leads"};
  if (!leader->problem.empty())
    return Shortfall{Reason::no_leader, "the leader " + leader->problem};
  if (condition.leader) return std::nullopt;
  if (member.empty()) return shortfall_of_health(condition, view, now);

  const auto& problem = std::ranges::find(now.servers, condition.member, &Server::name)->problem;
  if (problem.empty()) return std::nullopt;
  return Shortfall{Reason::degraded, problem};
}

}  // namespace spilo::control
