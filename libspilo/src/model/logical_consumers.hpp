// Where slots are listed, and when the agent keeps their consumers behind the synchronous standbys
// (libspilo/manual/replication.md, "Logical slots").
#pragma once

#include <string_view>

#include "model/dynamic_config.hpp"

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

// In synchronized_standby_slots, the name of a slot that does not exist holds back all consumers.
inline constexpr std::string_view no_standby_slot = "__spilo_no_standby__";

// Whether the agent sets synchronized_standby_slots, and gives the listed slots the flag `failover`.
// Without `use_slots` the members have no slots for which a consumer could wait.
inline bool holds_consumers(const DynamicConfig& config, int major) noexcept {
  return major >= 17 && config.synchronous_mode && config.use_slots &&
         config.manage_synchronized_standby_slots.value_or(!config.logical_slots.empty());
}

// Older minor versions refuse a missing slot in synchronized_standby_slots, and their parallel
// queries then fail. `version` is as NodeView::server_version.
constexpr bool accepts_missing_slots(int version) noexcept {
  return version >= 180001 || (version >= 170007 && version < 180000);
}

}  // namespace spilo
