// The warnings that a node publishes in its member key. `spiloctl list` shows them.
#include <fmt/ranges.h>

#include "duties/duties.hpp"

namespace spilo::ha {
namespace {

// A replica usually copies a missing slot in seconds. So warn only in pause or after an attempt.
std::string missing_copies(const Situation& s) {
  if (!s.leader_other) return {};
  auto slots = slots_to_copy(s);
  std::erase_if(slots, [&](const std::string& name) {
    return !s.paused && std::ranges::count(s.mem.slots_tried, name) == 0;
  });
  if (slots.empty()) return {};
  return fmt::format(
      "this replica has no usable copy of logical slots [{}], so their readers would miss changes "
      "after its promotion. {}",
      fmt::join(slots, ", "),
      s.paused ? "It copies them after `spiloctl resume`" : "It will try to copy them again");
}

std::string unprotected_commits(const Situation& s) {
  const auto& level = s.node->synchronous_commit;
  if (!s.config.synchronous_mode || (level != "local" && level != "off")) return {};
  return fmt::format(
      "synchronous_mode does not protect this server's commits while synchronous_commit is {}. Set "
      "it to on or remote_apply",
      level);
}

}  // namespace

std::string member_warnings(const Situation& s) {
  std::vector<std::string> warnings;
  if (s.node != nullptr && s.node->disk_full) warnings.emplace_back("its disk is full");
  if (s.node != nullptr) warnings.push_back(s.node->configuration_problem);
  warnings.push_back(store::old_config_problem(s));
  warnings.push_back(s.id.certificate_problem);
  if (s.node != nullptr && s.server_answers()) {
    warnings.push_back(s.node->archive_problem);
    warnings.push_back(missing_copies(s));
    warnings.push_back(unprotected_commits(s));
  }
  std::erase(warnings, "");
  return fmt::format("{}", fmt::join(warnings, "; "));
}

}  // namespace spilo::ha
