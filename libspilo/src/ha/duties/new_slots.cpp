// When a new logical slot may give its first data. A failover loses a slot without a copy, and a
// consumer that creates the slot again skips changes.
#include "duties/duties.hpp"

namespace spilo::ha::duties {

bool release_new_slots(Plan& plan) {
  const auto& node = *plan.node;
  if (!std::ranges::any_of(node.logical_slots, &LogicalSlot::is_new)) return false;
  if (node.observed_at <= plan.mem.new_slots_at || plan.busy(InFlight::slots)) return false;

  SlotPlan next{.drop_others = false, .drop_retired = false};
  bool has_keepers = false;
  for (const auto& [name, member] : plan.f.known_members) {
    if (name == plan.id.node || !keeps_copies(plan, name, member.tags)) continue;
    has_keepers = true;
    const auto* present = plan.cluster->member(name);
    if (present != nullptr && present->replication_state == "streaming")
      next.new_slots.replicas.push_back(present->conn_url);
  }
  const auto copied = logical_positions(plan, &LogicalSlot::confirmed);
  for (const auto& slot : node.logical_slots) {
    const bool is_being_created = slot.confirmed == Lsn{};
    if (!slot.is_new || is_being_created) continue;
    if (node.accepts_writes() && has_keepers && copied.contains(slot.name))
      next.new_slots.copied.push_back(slot);
    else
      next.new_slots.released.push_back(slot.name);
  }
  if (next.new_slots.copied.empty() && next.new_slots.released.empty()) return false;
  owned(plan.memory).new_slots_at = node.observed_at;
  plan.emit(SyncSlots{std::move(next)});
  return true;
}

}  // namespace spilo::ha::duties
