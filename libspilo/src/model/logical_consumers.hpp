// Which logical slots the replicas copy, and when the agent keeps their consumers behind the
// synchronous standbys (libspilo/manual/replication.md, "Logical slots").
#pragma once

#include <algorithm>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"

namespace spilo {

// Returns the name of the section that lists the slots. The nodes use only the first
// of these sections that is not empty.
inline const char* section_of_slots(const json::Value& document) {
  for (const char* key : {"permanent_replication_slots", "permanent_slots"}) {
    const auto* section = document.find(key);
    if (section != nullptr && section->is_object() && !section->as_object()->empty()) return key;
  }
  return "slots";
}

inline bool has_slot(const std::vector<LogicalSlot>& slots, std::string_view name) {
  return std::ranges::contains(slots, name, &LogicalSlot::name);
}

// An empty field of `matcher` matches any value.
inline bool slot_matches(const LogicalSlot& matcher, const LogicalSlot& slot) {
  const auto same = [](const std::string& wanted, const std::string& given) {
    return wanted.empty() || wanted == given;
  };
  return same(matcher.name, slot.name) && same(matcher.database, slot.database) &&
         same(matcher.plugin, slot.plugin);
}

inline bool is_ignored_slot(const DynamicConfig& config, const LogicalSlot& slot) {
  return std::ranges::any_of(config.ignored_logical_slots,
                             [&](const LogicalSlot& one) { return slot_matches(one, slot); });
}

// Whether a subscription uses this slot only for the first copy of one table. PostgreSQL names such
// a slot pg_SUBSCRIPTION_sync_TABLE_SYSTEM, with three numbers.
inline bool is_table_sync_slot(std::string_view name) {
  for (const std::string_view word : {"pg_", "_sync_", "_"}) {
    if (!name.starts_with(word)) return false;
    const auto end = std::min(name.find_first_not_of("0123456789", word.size()), name.size());
    if (end == word.size()) return false;
    name.remove_prefix(end);
  }
  return name.empty();
}

// Returns the listed logical slots, and the unlisted ones that the leader has published.
inline std::vector<LogicalSlot> copied_slots(const DynamicConfig& config,
                                             const ClusterStatus& status) {
  auto out = config.logical_slots;
  for (const auto& slot : status.unlisted_slots)
    if (!has_slot(config.logical_slots, slot.name)) out.push_back(slot);
  return out;
}

// In synchronized_standby_slots, the name of a slot that does not exist holds back all consumers.
inline constexpr std::string_view no_standby_slot = "__spilo_no_standby__";

// Whether the agent sets synchronized_standby_slots, and gives slots the flag `failover`.
// Without `use_slots` the members have no slots for which a consumer could wait. `has_unlisted`:
// the leader has a copied slot that `config` lacks.
inline bool holds_consumers(const DynamicConfig& config,
                            int major,
                            bool has_unlisted = false) noexcept {
  return major >= 17 && config.synchronous_mode && config.use_slots &&
         config.manage_synchronized_standby_slots.value_or(has_unlisted ||
                                                           !config.logical_slots.empty());
}

inline bool holds_consumers(const DynamicConfig& config,
                            int major,
                            const ClusterStatus& status) noexcept {
  return holds_consumers(config, major, !status.unlisted_slots.empty());
}

// Whether the server module lets a consumer get only the WAL that the standbys have confirmed.
// Without a synchronous mode, a user may have made the consumer itself a synchronous standby.
inline bool module_holds_consumers(const DynamicConfig& config) noexcept {
  return config.synchronous_mode && config.manage_synchronized_standby_slots.value_or(true);
}

// Older minor versions refuse a missing slot in synchronized_standby_slots, and their parallel
// queries then fail. `version` is as NodeView::server_version.
constexpr bool accepts_missing_slots(int version) noexcept {
  return version >= 180001 || (version >= 170007 && version < 180000);
}

}  // namespace spilo
