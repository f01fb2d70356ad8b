// A node's data can appear after the start of its agent, for example when a volume is mounted late.
// The agent then loads their saved configuration, as it does at its start. That configuration may be
// the only sign that this site follows another one.
#include "add_event.hpp"

namespace spilo::ha {

// Data without this node's own notes may be a copy, with the configuration of another site. The saved
// configuration of such data counts only if the store has no configuration. It does not cancel a planned
// standby cluster, as in prefer_planned_standby().
void AddEvent::note_late_data(const NodeView& view) {
  constexpr auto initialized = NodeView::DataDir::initialized;
  const bool appeared = f_.node && f_.node->data_dir != initialized && view.data_dir == initialized;
  const bool first_notes = m_.remembered.newest_grant == 0 && view.remembered.newest_grant != 0;
  const bool made_here = f_.task || m_.bootstrapped_here || m_.just_copied;
  const bool no_config = f_.cluster && f_.cluster->config_version == dcs::Version{};
  const bool brought = appeared && no_config && !made_here && !view.from_backup;
  if ((!first_notes && !brought) || id_.plant.no_mount_check) return;
  const auto document = json::parse(view.saved_config);
  // A reload right after the mount sets `last_config`, but not `bootstrap_dcs`.
  if (document.has_error() || (!appeared && *document == id_.last_config)) return;
  auto saved = parse_dynamic_config(*document);
  if (!saved) return;
  const bool planned_standby = id_.bootstrap_dcs.find("standby_cluster") != nullptr;
  if (!first_notes && planned_standby && !saved->standby_cluster) return;
  id_.last_config = m_.late_config = *document;
  m_.late_config_due = true;
  use_late_config();
  if (!f_.cluster) return;
  auto& known = f_.cluster->config;
  const bool emptied = !f_.cluster->term.has_grant();
  const bool damaged = !known && !emptied;
  // This agent read `known` before the store was emptied, perhaps from a restored backup.
  const bool lacks_demotion =
      known && emptied && no_config && !known->standby_cluster && saved->standby_cluster;
  if (!damaged && !lacks_demotion) return;
  take_mode_from(f_.cluster->sync, *saved);
  known = std::move(saved);
}

void AddEvent::use_late_config() {
  if (m_.late_config.is_null()) return;
  if (id_.last_config.is_null()) id_.last_config = m_.late_config;
  // If the agent read a configuration at its start, keep that one: it is not older.
  if (!std::exchange(id_.new_to_stores, false)) return;
  id_.bootstrap_dcs = m_.late_config;
  if (const auto saved = parse_dynamic_config(m_.late_config)) id_.timing = saved->timing;
}

void configure_late_data(Plan& plan) {
  if (plan.cluster == nullptr || !std::exchange(plan.mem.late_config_due, false)) return;
  auto config =
      plan.cluster->config ? plan.cluster->config : parse_dynamic_config(plan.mem.late_config);
  if (!config) return;
  take_mode_from(plan.cluster->sync, *config);
  plan.emit(Configure{std::move(*config)});
}

}  // namespace spilo::ha
