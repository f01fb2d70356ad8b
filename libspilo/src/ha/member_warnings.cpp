// The warnings that a node publishes in its member key. `spiloctl list` shows them.
#include <fmt/ranges.h>

#include "plan.hpp"

namespace spilo::ha {
namespace {

// A replica usually copies a missing slot in seconds. So warn only in pause or after an attempt.
std::string missing_copies(const Plan& plan) {
  if (!plan.leader_other) return {};
  auto slots = slots_to_copy(plan);
  std::erase_if(slots, [&](const std::string& name) {
    return !plan.paused && std::ranges::count(plan.mem.slots_tried, name) == 0;
  });
  if (slots.empty()) return {};
  return fmt::format(
      "this replica has no usable copy of logical slots [{}], so their readers would miss changes "
      "after its promotion. {}",
      fmt::join(slots, ", "),
      plan.paused ? "It copies them after `spiloctl resume`" : "It will try to copy them again");
}

std::string unprotected_commits(const Plan& plan) {
  const auto& level = plan.node->synchronous_commit;
  if (!plan.config.synchronous_mode || (level != "local" && level != "off")) return {};
  return fmt::format(
      "synchronous_mode does not protect this server's commits while synchronous_commit is {}. Set "
      "it to on or remote_apply",
      level);
}

}  // namespace

std::string member_warnings(const Plan& plan) {
  std::vector<std::string> warnings;
  if (plan.node != nullptr && plan.node->disk_full) warnings.emplace_back("its disk is full");
  if (plan.node != nullptr) warnings.push_back(plan.node->configuration_problem);
  warnings.push_back(plan.id.certificate_problem);
  if (plan.node != nullptr && plan.server_answers()) {
    warnings.push_back(missing_copies(plan));
    warnings.push_back(unprotected_commits(plan));
  }
  std::erase(warnings, "");
  return fmt::format("{}", fmt::join(warnings, "; "));
}

}  // namespace spilo::ha
