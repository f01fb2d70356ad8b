// The rule that gives a replica copies of the logical slots.
#include <fmt/ranges.h>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// A copy of logical slots can restart the server, so repeated copies must be rare.
constexpr Duration copy_pause = 5min;

// Returns how many members restart for copies of logical slots before this one. The members take
// turns in the order of their names, so that they do not all restart at the same time.
int turn_of(const Situation& s) {
  return static_cast<int>(std::ranges::count_if(s.cluster->members, [&](const Member& member) {
    return member.name < s.id.node && member.name != s.cluster->leader->holder &&
           duties::keeps_copies(s, member.name, member.tags);
  }));
}

// Returns the time between the last attempt to copy these slots and the next one.
Duration pause_after_copy(const Situation& s, const std::vector<std::string>& slots) {
  const auto& failure = s.mem.slots_failure;
  if (!failure) return s.mem.copy_restarted ? copy_pause : 15s;
  if (failure->is(errc::unsupported)) return {};
  // The leader may have refused only one connection. So the pause is short at first, and doubles.
  if (!failure->is(errc::not_found))
    return std::clamp<Duration>(
        s.mem.copied_slots_at - s.mem.copies_missing_since, 15s, copy_pause);
  // This replica lacked the WAL of a slot. A new attempt will probably succeed once the slot's
  // reader has reached WAL that the replica has.
  const bool has_wal = std::ranges::any_of(slots, [&](const std::string& name) {
    const auto position = s.cluster->status.slots.find(name);
    return position != s.cluster->status.slots.end() && position->second > s.node->redo;
  });
  return has_wal ? 1min : copy_pause;
}

// Returns the slots that this replica must copy or take over.
std::vector<std::string> slots_to_install(const Situation& s) {
  auto out = duties::slots_to_copy(s);
  // The replica would give up such a copy at once.
  for (const auto& [name, restart] : s.cluster->status.slot_restarts)
    if (duties::crowds_disk(s, restart)) std::erase(out, name);
  // No session can advance or drop a copy of PostgreSQL. The restart hands it over to the agent.
  for (const auto& copy : s.node->logical_slots)
    if (copy.synced && (!duties::postgres_copies(s) || duties::crowds_disk(s, copy.restart)) &&
        !std::ranges::contains(out, copy.name))
      out.push_back(copy.name);
  return out;
}

// Returns how long the replica waits before its first attempt to copy these slots.
Duration first_delay(const Situation& s, const std::vector<std::string>& slots) {
  const auto& copies = s.node->logical_slots;
  // After a change of a slot's plugin or database, the leader needs a heartbeat to replace the slot
  // or to list it in `lost_slots`. An earlier attempt would only copy the old slot again.
  if (std::ranges::any_of(copies, [&](const LogicalSlot& copy) {
        return !copy.lost && std::ranges::contains(slots, copy.name);
      }))
    return 2 * s.t.loop_wait;
  // PostgreSQL needs no restart, but its copy is usable only after the consumer has advanced.
  const auto has_flag = [&](const std::string& name) {
    return std::ranges::contains(s.cluster->status.failover_slots, name);
  };
  if (duties::postgres_copies(s) && std::ranges::all_of(slots, has_flag)) return 30s;
  // The leader may be giving a new slot the flag `failover`, which the copy must have.
  return 1s;
}

// Whether the server module can't load these slots into the running server.
bool needs_restart(const Situation& s, const std::vector<std::string>& slots, bool tried) {
  const auto& failure = s.mem.slots_failure;
  return !s.node->has_module || (tried && failure && failure->is(errc::unsupported)) ||
         std::ranges::any_of(s.node->logical_slots, [&](const LogicalSlot& copy) {
           return copy.synced && std::ranges::contains(slots, copy.name);
         });
}

// Whether commits need this standby, because the others are down.
bool is_last_standby(const Situation& s) {
  int streaming = 0;
  for (const auto& member : s.cluster->members) {
    if (member.name == s.id.node || member.name == s.cluster->leader->holder) continue;
    if (!duties::keeps_copies(s, member.name, member.tags)) continue;
    if (member.replication_state == "streaming") ++streaming;
  }
  return s.synchronous && s.config.synchronous_mode_strict &&
         streaming < s.config.synchronous_node_count;
}

// Whether this replica may restart for copies that it could have made from `ready` on.
bool may_restart(Plan& plan, TimePoint ready) {
  constexpr Duration turn = 5s;
  // Wait while another member restarts, but only for a limited time: its recovery may take hours.
  const bool one_restarts = plan.now < ready + copy_pause &&
                            std::ranges::any_of(
                                plan.cluster->members,
                                [&](const Member& one) {
                                  return one.name != plan.id.node &&
                                         (one.state == "restarting" || one.state == "starting");
                                });
  if (one_restarts) owned(plan.memory).other_restarted_at = plan.now;
  // A server that lacks a library runs on, but may not start again.
  if (one_restarts || !plan.node->lacks.empty() || is_last_standby(plan)) return false;
  return !plan.waits_until(std::max(ready, plan.mem.other_restarted_at) + turn_of(plan) * turn);
}

}  // namespace

// PostgreSQL itself loads slots from their files only when it starts. So a replica restarts for its
// copies if the server module can't load them.
bool copy_slots(Plan& plan) {
  if (!plan.leader_other || plan.paused || !plan.node->running() || !plan.node->streaming)
    return false;
  if (plan.may_lead_next()) return false;
  auto missing = slots_to_install(plan);
  auto& since = owned(plan.memory).copies_missing_since;
  note_since(since, !missing.empty(), plan.now);
  if (missing.empty()) {
    // A dropped slot can be created again. The new one is copied without a pause.
    std::erase_if(owned(plan.memory).slots_tried,
                  [&](const auto& name) { return !plan.cluster->status.slots.contains(name); });
    return false;
  }
  const bool failed = std::ranges::all_of(missing, [&](const std::string& name) {
    return std::ranges::contains(plan.mem.slots_tried, name);
  });
  const auto again = failed && plan.mem.copied_slots_at != TimePoint{}
                         ? plan.mem.copied_slots_at + pause_after_copy(plan, missing)
                         : TimePoint{};
  const auto ready = std::max(since + first_delay(plan, missing), again);
  const bool restarts = needs_restart(plan, missing, failed);
  if (restarts ? !may_restart(plan, ready) : plan.waits_until(ready)) return false;
  if (restarts && sync::leave_sync(plan))
    return plan.say("restarting for a copy of logical slots once no commit waits for this standby");
  owned(plan.memory).copied_slots_at = plan.now;
  owned(plan.memory).copy_restarted = restarts;
  owned(plan.memory).slots_tried = missing;
  const auto names = fmt::format("{}", fmt::join(missing, ", "));
  plan.start(Task{.kind = restarts ? TaskKind::restart : TaskKind::reload,
                  .upstream = server::leader_of(plan),
                  .copy_slots = std::move(missing),
                  .reason = "logical slots are to be copied",
                  .hold = HoldMode::usual});
  return plan.say("Copying logical slots [{}] from the primary", names);
}

void note_lost_copies(Update& u, const NodeView& view) {
  if (!u.f.node) return;
  // A new run of the server may be able to load slots.
  const bool may_load = u.mem.slots_failure && u.mem.slots_failure->is(errc::unsupported) &&
                        u.f.node->postmaster_pid != view.postmaster_pid && !u.f.task;
  if (may_load || u.f.node->home != view.home || u.f.node->timeline < view.timeline)
    owned(u.memory).slots_tried.clear();
}

void note_copied_slots(Update& u, const FinishedTask& done) {
  if (!done.task.copy_slots.empty()) owned(u.memory).slots_failure = done.failure;
}

}  // namespace spilo::ha::rules
