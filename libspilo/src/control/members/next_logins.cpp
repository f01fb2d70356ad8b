#include "control/members/next_logins.hpp"

#include <fmt/format.h>

#include "control/base/member_word.hpp"
#include "model/eligibility.hpp"
#include "model/zone_candidate.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

using LoginAnswers = std::map<NodeName, json::Value>;

// A replica without a stream has nothing to lose, and a stop may be its cure.
LoginAnswers ask_for_logins(Cluster& cluster,
                            const ClusterView& view,
                            std::vector<Member> members) {
  std::erase_if(members,
                [&](const Member& one) { return !is_leader(one, view) && !reports_stream(one); });
  return ask_current_agents(cluster, std::move(members), "/logins", 2500ms);
}

std::string refusal_at(const LoginAnswers& answers, const std::string& server) {
  for (const auto& [name, answer] : answers)
    if (const auto* refused = answer.find("refused"); refused != nullptr && refused->find(server))
      return fmt::format(
          "{} could not follow {} afterwards: {}", name.str(), server, refused->get_string(server));
  return {};
}

std::string obstacle_at(const LoginAnswers& answers, const NodeName& leader, const NodeName& next) {
  if (auto refusal = refusal_at(answers, next.str()); !refusal.empty()) return refusal;
  if (!answers.contains(leader) || !answers.contains(next)) return {};

  const auto& own = answers.at(next);
  if (const auto role = own.get_string("other_password"); !role.empty())
    return fmt::format(
        "the file of {} has another password for the role {}, which would lock the routers out. "
        "Give all nodes and routers the same one, and reload them",
        next.str(),
        role);
  const auto routers = answers.at(leader).get_int("routers").value_or(0);
  if (const auto there = own.get_int("routers").value_or(routers); there < routers)
    return fmt::format(
        "only {} of {} routers can log in to {}. The routers' logs tell why. Correct that, name "
        "another candidate, or stop these routers",
        there,
        routers,
        next.str());
  const bool lacks_module = own.find("module") != nullptr && !own.get_bool("module");
  if (routers > 0 && lacks_module && answers.at(leader).get_bool("module"))
    return fmt::format(
        "PostgreSQL on {} runs without the server module, so the routers would close all sessions. "
        "`spiloctl doctor` names the cure. Apply it, name another candidate, or stop the routers",
        next.str());
  return {};
}

// A router connects again, and a reload takes effect, only after a moment.
std::string lasting(Caller& caller, const std::function<std::string()>& obstacle) {
  for (const TimePoint until = caller.in(4s);;) {
    auto found = obstacle();
    const TimePoint next = caller.clock().now() + 500ms;
    if (found.empty() || next >= until) return found;
    caller.run_until([] { return false; }, next);
  }
}

}  // namespace

std::string logins_lost_by_switchover(Cluster& cluster,
                                      const ClusterView& view,
                                      const std::string& candidate) {
  return lasting(cluster.caller(), [&] {
    const auto answers = ask_for_logins(cluster, view, view.members);
    for (const auto& member : view.members) {
      const bool may_lead = candidate.empty() ? !is_leader(member, view) && is_eligible(member.tags)
                                              : member.name.str() == candidate;
      if (!may_lead) continue;
      auto obstacle = obstacle_at(answers, NodeName(holder(view)), member.name);
      if (!obstacle.empty()) return obstacle;
    }
    return std::string();
  });
}

std::string logins_lost_by_restart(Cluster& cluster,
                                   const ClusterView& view,
                                   const Member& member) {
  const auto asked = is_leader(member, view) ? view.members : std::vector{member};
  return lasting(cluster.caller(),
                 [&] { return refusal_at(ask_for_logins(cluster, view, asked), holder(view)); });
}

}  // namespace spilo::control
