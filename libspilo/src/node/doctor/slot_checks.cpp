// The checks of a node's replication slots.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "doctor/checks.hpp"
#include "model/codec.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::doctor {
namespace {

// Whether the slot outlives a failover, or the configuration accepts its loss.
bool is_known_slot(const ClusterView& view, const LogicalSlot& slot) {
  const auto& config = *view.config;
  if (!slot.plugin.empty())
    return config.use_slots || has_slot(config.logical_slots, slot.name) ||
           is_ignored_slot(config, slot) || is_table_sync_slot(slot.name);

  for (const auto* names : {&config.permanent_slots,
                            &config.ignored_slots,
                            &config.slots_until_demotion,
                            &view.status.retain_slots})
    if (std::ranges::contains(*names, slot.name)) return true;
  return config.ignore_all_slots || std::ranges::any_of(view.members, [&](const Member& one) {
           return codec::slot_name(one.name) == slot.name;
         });
}

// Counts the slots that the leader has, and those that its agent will create.
std::size_t needed_slots(const ClusterView& view,
                         const NodeName& leader,
                         const pg::ServerFacts& server) {
  std::set<std::string> names;
  if (const auto& config = *view.config; config.use_slots) {
    names.insert(config.permanent_slots.begin(), config.permanent_slots.end());
    for (const auto& slot : config.logical_slots) names.insert(slot.name);
    for (const auto& member : view.members)
      if (!member.tags.nostream) names.insert(codec::slot_name(member.name));
    names.erase(codec::slot_name(leader));
  }
  for (const auto& slot : server.slots) names.insert(slot.name);
  return names.size();
}

}  // namespace

void check_slots(Findings& out,
                 const ClusterView& view,
                 const NodeName& leader,
                 const pg::ServerFacts& server) {
  for (const auto& slot : server.slots)
    if (!slot.failover && !is_known_slot(view, slot))
      out.add(check::unlisted_slot,
              fmt::format("A failover loses the replication slot {}.", slot.name),
              slot.plugin.empty()
                  ? "List it under `slots` with `spiloctl edit-config`, or under `ignore_slots` if "
                    "it may be lost."
                  : "Run `spiloctl edit-config -s postgresql.use_slots=true`.");

  const auto needed = needed_slots(view, leader, server);
  const auto limit = server.max_replication_slots;
  if (needed < limit) return;
  out.add(needed > limit ? check::too_few_slots : check::no_free_slot,
          fmt::format("max_replication_slots is {}, and the cluster needs {} slots. {}",
                      limit,
                      needed,
                      needed > limit ? "A replica or a consumer gets none."
                                     : "None is left for a further replica or for pg_basebackup."),
          fmt::format("Run `spiloctl edit-config -p max_replication_slots={}`, and then `spiloctl "
                      "restart --rolling --pending`.",
                      2 * needed));
}

json::Value logical_slots_json(const pg::ServerFacts& server) {
  auto out = json::Value::array();
  for (const auto& slot : server.slots) {
    if (slot.plugin.empty()) continue;
    auto row = json::Value::object();
    row.set("name", slot.name).set("failover", slot.failover).set("synced", slot.synced);
    out.push(row.set("lost", slot.lost));
  }
  return out;
}

}  // namespace spilo::doctor
