#include "settings/consumer_settings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <set>

#include "core/comma_list.hpp"
#include "model/codec.hpp"
#include "model/logical_consumers.hpp"
#include "model/spelling.hpp"
#include "settings/conf_lines.hpp"

namespace spilo::pg {
namespace {

std::set<std::string> further_plugins(const DynamicConfig& dynamic) {
  std::set<std::string> out;
  // Only an operator's configuration can admit a library.
  for (const auto& slot : dynamic.logical_slots)
    if (!slot.unlisted && slot.plugin != "pgoutput" && slot.plugin != "test_decoding")
      out.insert(slot.plugin);
  return out;
}

// Whether this version has output_plugin_libraries, which came with minor releases.
bool restricts_plugins(int version) {
  for (const int first : {140024, 150019, 160015, 170011})
    if (version / 10000 == first / 10000) return version >= first;
  return version >= 180006;
}

bool has_apply_delay(const Settings& settings) {
  return std::ranges::any_of(settings.recovery, [](const Assignment& one) {
    return one.first == "recovery_min_apply_delay" && std::strtod(one.second.c_str(), nullptr) > 0;
  });
}

}  // namespace

// Without the feedback, vacuum on the primary would remove catalogue rows that a copy still needs.
void set_feedback(Settings& out,
                  std::map<std::string, std::string>& parameters,
                  const PgOptions& options,
                  const DynamicConfig& dynamic) {
  if (dynamic.logical_slots.empty() || options.nostream) return;
  if (!options.nofailover) {
    parameters["hot_standby_feedback"] = "on";
  } else if (!has_apply_delay(out) && out.target.empty()) {
    // This node keeps no copies. But a replica that streams from it may, and the feedback of that
    // replica reaches the primary only through this node's.
    parameters.emplace("hot_standby_feedback", "on");
  }
}

void limit_awaited_slots(Settings& out,
                         std::map<std::string, std::string>& parameters,
                         const PgOptions& options,
                         const DynamicConfig& dynamic,
                         int major) {
  const auto given = parameters.find(awaited_parameter);
  if (given == parameters.end()) return;
  // All nodes can share one list, but no node has a slot of its own name.
  auto slots = split_list(lower_case(given->second), " \t\"");
  const bool had_own = std::erase(slots, codec::slot_name(options.name)) > 0;
  if (!holds_consumers(dynamic, major)) {
    if (had_own) given->second = fmt::format("{}", fmt::join(slots, ","));
    return;
  }

  // The agent knows only the members. A slot that the user keeps can belong to another site.
  const auto replaced = std::erase_if(slots, [&](const std::string& name) {
    return !dynamic.ignore_all_slots && !std::ranges::contains(dynamic.permanent_slots, name) &&
           !std::ranges::contains(dynamic.ignored_slots, name);
  });
  if (replaced > 0)
    out.warnings.emplace_back(
        "postgresql.parameters.synchronized_standby_slots is replaced by the slots of the "
        "synchronous standbys. Only the slots under `slots` or `ignore_slots` stay in this list. "
        "To keep your own list, set manage_synchronized_standby_slots to false");
  out.awaited = std::move(slots);
}

// PostgreSQL waits for all of these slots. So the WAL that a consumer gets is confirmed at least as
// often as an acknowledged commit, and each step of ha/sync/steps.cpp protects it in the same way.
// This holds only if both parameters always change in the same write of the file.
std::string awaited_slots(const Settings& settings, const SyncNames& names, int version) {
  std::set<std::string> slots(settings.awaited.begin(), settings.awaited.end());
  for (const auto& name : names.names) slots.insert(codec::slot_name(name));
  if (std::ssize(names.names) < names.count && accepts_missing_slots(version))
    slots.emplace(no_standby_slot);
  return fmt::format("{}", fmt::join(slots, ","));
}

bool has_further_plugins(const DynamicConfig& dynamic) {
  return !further_plugins(dynamic).empty();
}

void admit_plugins(Settings& settings,
                   const DynamicConfig& dynamic,
                   int version,
                   const std::filesystem::path& included) {
  const std::string name = "output_plugin_libraries";
  if (!has_further_plugins(dynamic) || !restricts_plugins(version) ||
      settings.parameter(name) != nullptr ||
      std::ranges::contains(read_conf_lines(included).lines, name, &ConfLines::Line::name))
    return;
  std::string plugins = "pgoutput, test_decoding";
  for (const auto& plugin : further_plugins(dynamic)) plugins += ", " + sql_identifier(plugin);
  settings.parameters.emplace_back(name, std::move(plugins));
}

}  // namespace spilo::pg
