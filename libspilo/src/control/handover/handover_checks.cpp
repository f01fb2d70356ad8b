#include "control/handover/handover_checks.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "control/base/member_word.hpp"
#include "control/handover/lost_commits.hpp"
#include "control/handover/lost_slots.hpp"
#include "model/eligibility.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {

namespace {

std::vector<std::string> candidates_of(const ClusterView& view) {
  std::vector<std::string> names;
  for (const auto& member : view.members)
    if (!is_leader(member, view) && is_eligible(member.tags)) names.push_back(member.name.str());
  std::ranges::sort(names);
  return names;
}

}  // namespace

void require_no_upgrade(const ClusterView& view) {
  if (const auto why = upgrade::obstacle_of_handover(view); !why.empty())
    throw Stop(Exit::error, Reason::upgrade_running, why);
}

void require_leader(Cluster& cluster, const ClusterView& view) {
  if (!leader_without_lock(cluster, view).empty())
    throw Stop(Exit::error,
               Reason::no_leader,
               "This cluster has no leader",
               " in the store, but its primary still runs. Repeat the switchover when the agent of "
               "that primary holds the lock again. `spiloctl why` tells more.");
  if (holder(view).empty())
    throw Stop(Exit::error,
               Reason::no_leader,
               "This cluster has no leader",
               ". To promote a member nevertheless, use `spiloctl failover --candidate NAME`.");
}

void require_leader_is(const Cluster& cluster, const ClusterView& view, const std::string& name) {
  const auto current = holder(view);
  if (name != current)
    throw Stop(Exit::error,
               Reason::leader_mismatch,
               fmt::format("Member {} is not the leader of cluster {}", name, cluster.name()),
               fmt::format(": {} is.", current.empty() ? "no member" : current));
}

std::vector<std::string> require_candidates(const ClusterView& view,
                                            const HandoverRequest& request) {
  auto names = candidates_of(view);
  const bool leads = !request.candidate.empty() && request.candidate == request.leader;
  if (names.empty())
    throw Stop(
        Exit::error,
        leads ? Reason::already_leader : Reason::no_candidate,
        fmt::format("No candidates found to {} to", request.action()),
        ". Every other member is missing or tagged nofailover. To use one, remove the tag from "
        "its file and run `spiloctl reload`.");
  return names;
}

std::string quoted_list(const std::vector<std::string>& names) {
  std::vector<std::string> quoted;
  for (const auto& name : names) quoted.push_back("'" + name + "'");
  return fmt::format("[{}]", fmt::join(quoted, ", "));
}

void check_candidate(Cluster& cluster, const ClusterView& view, const HandoverRequest& request) {
  const auto names = require_candidates(view, request);
  if (request.candidate.empty()) {
    if (!request.switchover)
      throw Stop(Exit::error, "Failover could be performed only to a specific candidate");
    // With --compat let the node refuse the request, because scripts know the text of Patroni's
    // refusal.
    if (view.config && view.config->pause && !cluster.caller().compat())
      throw Stop(Exit::error,
                 Reason::paused,
                 "Switchover is possible only to a specific candidate in a paused state");
    return;
  }
  if (request.candidate == request.leader)
    throw Stop(
        Exit::error,
        Reason::already_leader,
        fmt::format(
            "Member {} is already the leader of cluster {}", request.candidate, cluster.name()));
  if (!std::ranges::contains(names, request.candidate))
    throw Stop(Exit::error,
               Reason::no_candidate,
               fmt::format("Member {} does not exist in cluster {} or is tagged as nofailover",
                           request.candidate,
                           cluster.name()),
               fmt::format(". Candidates are {}.", quoted_list(names)));
}

void check_time(const Caller& caller,
                const ClusterView& view,
                WallTime at,
                const std::string& text) {
  if (view.config && view.config->pause)
    throw Stop(Exit::error, Reason::paused, "Can't schedule switchover in the paused state");
  if (at <= caller.clock().wall_now() && !caller.compat())
    throw Stop(Exit::error, fmt::format("Cannot schedule switchover in the past ({})", text));
}

Losses losses_of(Cluster& cluster, const ClusterView& view, const HandoverRequest& request) {
  Losses out;
  out.slots = slots_lost_by_handover(
      cluster,
      view,
      request.candidate.empty() ? candidates_of(view) : std::vector{request.candidate});
  if (!request.switchover)
    out.commits = commits_lost_by_failover(cluster, view, NodeName(request.candidate));
  return out;
}

std::string undone_by_failback(const ClusterView& view, const HandoverRequest& request) {
  const auto& config = view.config;
  if (!config || config->failback_after == Duration{} || config->standby_cluster) return {};

  // Without a named candidate, assume that the best one takes over.
  const Member* best = nullptr;
  const Member* next = nullptr;
  const auto keep_better = [&](const Member*& kept, const Member& member) {
    if (kept == nullptr || preference_of(member, *config) > preference_of(*kept, *config))
      kept = &member;
  };
  for (const auto& member : view.members) {
    if (!is_eligible(member.tags)) continue;
    keep_better(best, member);
    if (request.candidate.empty() ? !is_leader(member, view)
                                  : member.name.str() == request.candidate)
      keep_better(next, member);
  }
  if (next == nullptr || preference_of(*next, *config) == preference_of(*best, *config)) return {};
  return fmt::format(
      "failback will undo this {}, because {} is preferred. To keep the new leader, change "
      "preferred_sites or failover_priority, or run `spiloctl edit-config -s failback_after=0`.",
      request.action(),
      best->name.str());
}

std::vector<std::string> sessions_lost_by_switchover(Cluster& cluster, const ClusterView& view) {
  const auto* leader = view.member(NodeName(holder(view)));
  if (leader == nullptr) return {};
  // Patroni takes the path for a health check, whose body lacks these keys.
  auto& caller = cluster.caller();
  const auto deadline = caller.in(std::chrono::seconds(15));
  const auto answer =
      caller.wait(cluster.call(leader->api_url, "GET", "/sessions", "", deadline, leader->name));
  const auto survey = status_in(answer);
  if (survey.is_null())
    return {"the routers' sessions were not checked: " +
            (answer.has_value() ? brief(*answer) : answer.error().text())};

  std::vector<std::string> out;
  if (const auto* list = survey.find("unmovable"); list != nullptr && list->is_array())
    for (const auto& session : *list->as_array())
      if (session.is_string())
        out.push_back("the switchover may close the session with " + *session.as_string());
  if (!out.empty())
    out.back() += "\nWith --no-terminate, the switchover gives up instead of closing a session.";
  if (survey.find("complete") != nullptr && !survey.get_bool("complete"))
    out.emplace_back("a router has not answered, so its sessions were not checked");
  return out;
}

}  // namespace spilo::control
