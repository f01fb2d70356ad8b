#include "model/writes.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace spilo {
namespace {

bool runs_as(const LiveRole& member, std::string_view role) {
  const auto own = member.status.get_string("role");
  return member.status.get_string("state") == "running" &&
         (own == "master" ? "primary" : own) == role;
}

Writes writes_of(const LiveRole& primary) {
  const auto* own = primary.status.find("spilo");
  for (const char* key : {"sync_problem", "disk_problem"})
    if (own != nullptr && own->find(key) != nullptr)
      return {Writes::State::may_wait, &primary, own->get_string(key)};
  return {Writes::State::go_on, &primary, ""};
}

}  // namespace

Writes judge_writes(const ClusterView& view, const std::vector<LiveRole>& live) {
  for (const auto& member : live) {
    if (member.leads && runs_as(member, "primary")) return writes_of(member);
    if (member.leads && runs_as(member, "standby_leader"))
      return {Writes::State::standby, &member, ""};
  }
  std::vector<std::string> doubts;
  // A node that has never read the store knows neither the configuration nor the other members.
  if (!view.config) doubts.emplace_back("the node does not know the other members");
  for (const auto& member : live) {
    if (member.status.is_null())
      doubts.push_back(member.name + " does not answer");
    else if (member.status.get_string("state") == "unknown")
      doubts.push_back(fmt::format("the server of {} does not answer its agent", member.name));
    else if (runs_as(member, "primary"))
      doubts.push_back(member.name + " runs as a primary without the lock");
  }
  if (doubts.empty()) return {Writes::State::stopped, nullptr, ""};
  return {Writes::State::unknown, nullptr, fmt::format("{}", fmt::join(doubts, "; "))};
}

}  // namespace spilo
