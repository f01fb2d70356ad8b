// The checks of what the consumers of logical slots can rely on.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "doctor/checks.hpp"
#include "model/codec.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::doctor {
namespace {

// Returns the slots of the members that may be elected, and for which no consumer waits.
std::vector<std::string> unawaited_slots(const ClusterView& view, const NodeView& leader) {
  std::vector<std::string> out;
  if (view.config->synchronous_mode) {
    for (const auto& voter : view.sync.voters) out.push_back(codec::slot_name(voter));
  } else {
    for (const auto& member : view.members)
      if (!member.tags.nofailover && view.leader && member.name != view.leader->holder)
        out.push_back(codec::slot_name(member.name));
  }
  std::erase_if(out, [&](const std::string& name) {
    return std::ranges::contains(leader.awaited_slots, name);
  });
  return out;
}

const char* how_to_hold_consumers(const ClusterView& view, int major) {
  const auto& config = *view.config;
  if (holds_consumers(config, major, view.status))
    return "Remove synchronized_standby_slots from postgresql.auto.conf and from the server's "
           "command line, and run `spiloctl reload`.";
  if (!config.synchronous_mode)
    return "Run `spiloctl edit-config -s synchronous_mode=quorum -s "
           "manage_synchronized_standby_slots=true`.";
  return "Run `spiloctl edit-config -s manage_synchronized_standby_slots=true -s "
         "postgresql.use_slots=true`.";
}

void check_lost_slots(Findings& out, const ClusterView& view, const NodeView& leader) {
  for (const auto& listed : copied_slots(*view.config, view.status)) {
    const auto here = std::ranges::find(leader.logical_slots, listed.name, &LogicalSlot::name);
    const bool missing = here == leader.logical_slots.end();
    if (missing ? !view.status.lost_slots.contains(listed.name) : !here->lost) continue;
    out.add(check::slot_lost,
            fmt::format("The logical slot {} {}, so its consumer has lost changes.",
                        listed.name,
                        missing ? "was lost in a failover" : "is invalidated"),
            fmt::format("{} the slot on the primary, and resynchronise the consumer's data.",
                        missing ? "Create" : "Drop"));
  }
}

}  // namespace

void check_plugins(Findings& out, const DynamicConfig& config, const pg::ServerFacts& server) {
  if (!server.admitted_plugins) return;
  for (const auto& slot : config.logical_slots)
    if (!std::ranges::contains(*server.admitted_plugins, slot.plugin))
      out.add(
          check::slot_plugin,
          fmt::format("output_plugin_libraries lacks {}, so this server refuses the consumer of "
                      "the logical slot {}.",
                      slot.plugin,
                      slot.name),
          "Add the plugin to this parameter. Or remove the parameter, and the agent sets it.");
}

void check_consumers(Findings& out, const ClusterView& view, const NodeView& leader) {
  const auto& config = *view.config;
  check_lost_slots(out, view, leader);
  // The slots that are meant to survive a failover.
  const auto copied = copied_slots(config, view.status);
  auto slots = leader.logical_slots;
  std::erase_if(slots, [&](const LogicalSlot& slot) {
    return slot.lost || !(has_slot(copied, slot.name) || slot.failover);
  });
  if (slots.empty()) return;

  const int major = leader.server_version / 10000;
  if (major < 17 && leader.has_module && module_holds_consumers(config)) return;
  if (major < 17)
    return out.add(
        check::consumer_version,
        fmt::format("PostgreSQL {} does not keep a logical consumer behind the standbys. "
                    "After a failover the consumer can have lost rows, and skip others.",
                    major),
        "Use a synchronous mode and the server module, and do not set "
        "manage_synchronized_standby_slots to false.");

  if (const auto lacking = unawaited_slots(view, leader); !lacking.empty())
    out.add(check::consumer_ahead,
            fmt::format("synchronized_standby_slots lacks {}. So a logical consumer can get ahead "
                        "of the next leader, and then skips changes.",
                        fmt::join(lacking, ", ")),
            how_to_hold_consumers(view, major));
  for (const auto& name : leader.awaited_slots)
    if (name != no_standby_slot && !leader.slots.contains(name))
      out.add(
          check::consumer_stalled,
          fmt::format("Logical consumers get no changes, because synchronized_standby_slots has "
                      "{}, and the primary has no such physical slot.",
                      name),
          "Correct this parameter, or create the slot.");
  if (!holds_consumers(config, major, view.status)) return;

  for (const auto& slot : slots)
    if (!slot.failover)
      out.add(check::consumer_ahead,
              fmt::format("The logical slot {} lacks the flag failover. So its consumer can get "
                          "ahead of the next leader, and then skips changes.",
                          slot.name),
              "Stop the consumer until pg_replication_slots shows the flag. The agent can set it "
              "only while the slot is inactive.");
  if (!accepts_missing_slots(leader.server_version))
    out.add(check::consumer_version,
            "This minor version of PostgreSQL can't hold a logical consumer back for a standby "
            "whose slot is missing.",
            "Update to PostgreSQL 17.7, 18.1 or later.");
}

}  // namespace spilo::doctor
