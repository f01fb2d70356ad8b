// Collects the owners' answers that every rule needs.
#include "act/plan.hpp"

#include "lease/lease.hpp"

namespace spilo::ha {

Situation survey(const Identity& id,
                 const Facts& f,
                 const Memory& mem,
                 const DynamicConfig& local) {
  const auto* cluster = f.cluster ? &*f.cluster : nullptr;
  const auto& config = cluster != nullptr && cluster->config ? *cluster->config : local;
  const auto* standby = site::standby_in_force(config, f);
  const bool locked = cluster != nullptr && cluster->leader;
  const bool has_our_name = lease::lock_has_our_name(id, f);
  const bool mine = has_our_name && !lease::lock_of_namesake(id, f, mem);
  const bool restored = mem.restored_at != TimePoint{};
  const bool has_sync = cluster != nullptr && !cluster->sync.leader.empty();
  const bool replica = f.node && f.node->role == NodeView::Role::replica;
  return {.id = id,
          .f = f,
          .mem = mem,
          .t = timing(id, f),
          .lease_length = lease::length_of_lease(id, f),
          .now = f.now,
          .cluster = cluster,
          .node = f.node ? &*f.node : nullptr,
          .config = config,
          .outside = config.standby_cluster ? &*config.standby_cluster : nullptr,
          .standby = standby,
          .paused = store::is_paused(f),
          .request = store::request_in_force(f, mem),
          .lock_mine = mine,
          .lock_held = holds_lock(id, f),
          .leader_other = locked && !mine,
          .namesake = !mine && (has_our_name || lease::key_of_namesake(id, f, mem)),
          .unlocked = cluster != nullptr && !locked,
          .restored = restored,
          .synchronous = has_sync && config.synchronous_mode && standby == nullptr && !restored,
          .writable = server::may_be_writable(f),
          .leads_standby = standby != nullptr && mine && replica,
          .deadline = guard_deadline(id, f, mem)};
}

Plan::Plan(const Identity& identity, const Facts& known, const Memory& before)
    : Draft{before, store::local_config(identity, known)},
      Inquiry(survey(identity, known, next, local)) {
  wake = now + t.loop_wait;
}

}  // namespace spilo::ha
