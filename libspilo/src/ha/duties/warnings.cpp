// The warnings that a node publishes in its member key. `spiloctl list` shows them.
#include <fmt/ranges.h>

#include "duties/duties.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::ha::duties {
namespace {

// A replica usually copies a missing slot in seconds. So warn only in pause or after an attempt.
std::string missing_copies(const Situation& s) {
  if (!s.leader_other) return {};
  auto slots = slots_to_copy(s);
  std::erase_if(slots, [&](const std::string& name) {
    return !s.paused && !std::ranges::contains(s.mem.slots_tried, name);
  });
  if (slots.empty()) return {};
  return fmt::format(
      "this replica has no usable copy of logical slots [{}], so their readers would miss changes "
      "after its promotion. {}",
      fmt::join(slots, ", "),
      s.paused ? "It copies them after `spiloctl resume`" : "It will try to copy them again");
}

std::string delayed_copies(const Situation& s) {
  if (!s.node->delays_replay || s.cluster == nullptr || s.standby != nullptr) return {};
  if (copied_slots(s.config, s.cluster->status).empty() || !keeps_copies(s, s.id.node, s.id.tags))
    return {};
  return "this delayed replica keeps copies of logical slots, so its hot_standby_feedback holds "
         "back vacuum on the primary for the whole delay. Give it the tag nofailover";
}

// What keeps the consumers of this primary from getting their changes.
std::string stopped_consumers(const Situation& s) {
  if (!s.node->accepts_writes() || s.cluster == nullptr) return {};
  if (!s.mem.slots_withheld.empty())
    return fmt::format(
        "a failover has lost the logical slots [{}]. Create them on this primary, and "
        "resynchronise their consumers",
        fmt::join(s.mem.slots_withheld, ", "));
  // The agent's own list lacks a slot only for a moment, or while commits wait, too.
  if (holds_consumers(s.config, s.node->server_version / 10000, s.cluster->status) ||
      std::ranges::none_of(s.node->logical_slots, &LogicalSlot::failover))
    return {};
  auto missing = s.node->awaited_slots;
  std::erase_if(missing, [&](const std::string& name) { return s.node->slots.contains(name); });
  if (missing.empty()) return {};
  return fmt::format(
      "logical consumers wait, because this primary lacks the slots [{}] of "
      "synchronized_standby_slots. Correct this parameter",
      fmt::join(missing, ", "));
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
    warnings.push_back(delayed_copies(s));
    warnings.push_back(stopped_consumers(s));
    warnings.push_back(unprotected_commits(s));
  }
  std::erase(warnings, "");
  return fmt::format("{}", fmt::join(warnings, "; "));
}

}  // namespace spilo::ha::duties
