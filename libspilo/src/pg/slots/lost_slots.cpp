#include "slots/lost_slots.hpp"

namespace spilo::pg {

void LostSlots::look(const LogicalSlot& slot,
                     const std::string& reason,
                     const std::string& reader,
                     bool is_copy) {
  if (!reader.empty()) readers_[slot.name] = reader;
  if (!slot.lost) reported_.erase(slot.name);
  if (!slot.lost || !reported_.insert(slot.name).second) return;
  if (is_copy)
    return log_.warning(
        "the copy of logical slot {} was invalidated ({}): it is copied again", slot.name, reason);
  const auto known = readers_.find(slot.name);
  log_.error(
      "PostgreSQL has invalidated logical slot {} of database {} ({}): its reader, {}, has lost "
      "all changes after {}. Copy that reader's data anew, and drop the slot with "
      "pg_drop_replication_slot: if it is configured, it is made again",
      slot.name,
      slot.database,
      reason,
      known != readers_.end() ? known->second : "which has not been seen by this agent",
      to_text(slot.confirmed));
}

}  // namespace spilo::pg
