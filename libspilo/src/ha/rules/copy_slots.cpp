// The rule that gives a replica copies of the logical slots.
#include <fmt/ranges.h>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// Each copy of logical slots restarts the server, so copies must be rare.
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
  if (!failure) return copy_pause;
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

// Returns the slots for which this replica restarts.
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
  // or to list it in `lost_slots`. An earlier restart would only copy the old slot again.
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

}  // namespace

// PostgreSQL loads slots from their files only when it starts. So a replica restarts to get copies
// of the leader's logical slots.
bool copy_slots(Plan& plan) {
  constexpr Duration turn = 5s;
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
  const auto at = std::max(since + first_delay(plan, missing) + turn_of(plan) * turn, again);
  // Wait while another member restarts, but only for a limited time: its recovery may take hours.
  const bool one_restarts =
      plan.now < since + copy_pause &&
      std::ranges::any_of(
          plan.cluster->members,
          [](const Member& one) { return one.state == "restarting" || one.state == "starting"; });
  if (plan.waits_until(at) || one_restarts) return false;
  if (sync::leave_sync(plan))
    return plan.say("restarting for a copy of logical slots once no commit waits for this standby");
  owned(plan.memory).copied_slots_at = plan.now;
  owned(plan.memory).slots_tried = missing;
  const auto names = fmt::format("{}", fmt::join(missing, ", "));
  plan.start(Task{.kind = TaskKind::restart,
                  .upstream = server::leader_of(plan),
                  .copy_slots = std::move(missing),
                  .reason = "logical slots are to be copied",
                  .hold = HoldMode::usual});
  return plan.say("Copying logical slots [{}] from the primary", names);
}

void note_lost_copies(Update& u, const NodeView& view) {
  if (u.f.node && (u.f.node->home != view.home || u.f.node->timeline < view.timeline))
    owned(u.memory).slots_tried.clear();
}

void note_copied_slots(Update& u, const FinishedTask& done) {
  if (!done.task.copy_slots.empty()) owned(u.memory).slots_failure = done.failure;
}

}  // namespace spilo::ha::rules
