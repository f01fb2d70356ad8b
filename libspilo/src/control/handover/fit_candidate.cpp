#include "control/handover/fit_candidate.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/base/member_word.hpp"
#include "model/fitness.hpp"
#include "model/zone_candidate.hpp"

namespace spilo::control {
namespace {

bool may_be_promoted(const ClusterView& view,
                     const Member& member,
                     const std::string& zone,
                     const HandoverRequest& request) {
  if (!request.candidate.empty()) return member.name.str() == request.candidate;
  return !is_leader(member, view) && is_eligible(member.tags) &&
         (zone.empty() || member.zone == zone);
}

// Patroni takes the path for a health check, whose body lacks `unfit`.
void ask_for_fitness(Cluster& cluster, const std::vector<Member*>& members) {
  auto& caller = cluster.caller();
  const auto deadline = caller.in(std::chrono::seconds(2));
  std::vector<std::unique_ptr<Pending<Answer>>> calls;
  for (const auto* member : members)
    calls.push_back(
        caller.start(cluster.call(member->api_url, "GET", "/fitness", "", deadline, member->name)));

  for (std::size_t i = 0; i < members.size(); ++i) {
    const auto answer = calls[i]->get();
    const auto body = status_in(answer);
    if (const auto* unfit = body.find("unfit")) members[i]->unfit = lacks_in(unfit);
    // The key of a lost member stays for a ttl. Another member of its zone must go first. 421:
    // another node has its address now.
    const bool is_there = answer.has_value() && answer->status != 421;
    if (is_there || !reports_stream(*members[i])) continue;
    members[i]->state = "running";
    members[i]->replication_state.clear();
  }
}

}  // namespace

std::vector<std::string> examine_candidates(Cluster& cluster,
                                            ClusterView view,
                                            const std::string& zone,
                                            HandoverRequest& request) {
  std::vector<Member*> members;
  for (auto& member : view.members)
    if (may_be_promoted(view, member, zone, request)) members.push_back(&member);
  // A failover must not wait.
  if (request.switchover) ask_for_fitness(cluster, members);

  if (!zone.empty()) {
    const auto chosen = candidate_in_zone(view, zone);
    if (chosen.name.empty())
      throw Stop(Exit::error,
                 Reason::no_candidate,
                 fmt::format("Switchover is not possible: {}", chosen.refusal));
    request.candidate = chosen.name.str();
    std::erase_if(members, [&](const Member* member) { return member->name != chosen.name; });
  }

  const bool has_fit_one = std::ranges::any_of(members, [](const Member* member) {
    return member->unfit.empty() && reports_stream(*member);
  });
  std::vector<std::string> warnings;
  for (const auto* member : members)
    if (!member->unfit.empty())
      warnings.push_back(fmt::format(
          "{} lacks {}. {}",
          member->name.str(),
          list_of_lacks(member->unfit),
          has_fit_one ? "So it leads only if no other member can."
                      : "Applications that need this will fail while that member leads."));
  return warnings;
}

}  // namespace spilo::control
