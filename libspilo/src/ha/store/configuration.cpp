// Which configuration applies if the store has none, or an outdated one.
#include "store/parts.hpp"

namespace spilo::ha {
namespace store {
namespace {

// Whether `stored` lets a commit wait for fewer standbys than `known` does.
bool protects_less(const DynamicConfig& stored, const DynamicConfig& known) {
  if (!known.synchronous_mode) return false;
  return !stored.synchronous_mode || stored.synchronous_node_count < known.synchronous_node_count ||
         (known.synchronous_mode_strict && !stored.synchronous_mode_strict);
}

// Whether `stored` would promote or demote this site, and `known` would not.
bool changes_role(const DynamicConfig& stored, const DynamicConfig& known, const Term& term) {
  return known.standby_cluster.has_value() == term.follows_outside &&
         stored.standby_cluster.has_value() != term.follows_outside;
}

// Returns the configuration that was saved with data which appear after the start of the agent, for
// example when a volume is mounted late. It may be the only sign that this site follows another
// one. Data without this node's own notes may be a copy, with the configuration of another site.
// Their configuration counts only if the store has none, and does not cancel a planned standby
// cluster.
std::optional<json::Value> config_of_late_data(const Update& u, const NodeView& view) {
  constexpr auto initialized = NodeView::DataDir::initialized;
  const bool appeared =
      u.f.node && u.f.node->data_dir != initialized && view.data_dir == initialized;
  const bool first_notes = u.mem.remembered.newest_grant == 0 && view.remembered.newest_grant != 0;
  const bool made_here = u.f.task || u.mem.bootstrapped_here || u.mem.just_copied;
  const bool no_config = u.f.cluster && u.f.cluster->config_version == dcs::Version{};
  const bool brought = appeared && no_config && !made_here && !view.from_backup;
  if ((!first_notes && !brought) || u.id.plant.no_mount_check) return {};
  const auto document = json::parse(view.saved_config);
  // A reload right after the mount sets `last_config`, but not `bootstrap_dcs`.
  if (document.has_error() || (!appeared && *document == u.id.last_config)) return {};
  const auto saved = parse_dynamic_config(*document);
  const bool planned_standby = u.id.bootstrap_dcs.find("standby_cluster") != nullptr;
  if (!saved || (!first_notes && planned_standby && !saved->standby_cluster)) return {};
  return *document;
}

}  // namespace

bool take_mode_from(const SyncState& sync, DynamicConfig& config) noexcept {
  if (config.synchronous_mode || sync.leader.empty()) return false;
  config.synchronous_mode = true;
  config.quorum_mode = sync.quorum > 0;
  return true;
}

void use_late_config(Update& u) {
  if (u.mem.late_config.is_null()) return;
  if (u.id.last_config.is_null()) u.identity.last_config = u.mem.late_config;
  // If the agent read a configuration at its start, keep that one: it is not older.
  if (!std::exchange(u.identity.new_to_stores, false)) return;
  u.identity.bootstrap_dcs = u.mem.late_config;
  if (const auto saved = parse_dynamic_config(u.mem.late_config)) u.identity.timing = saved->timing;
}

bool was_paused(const Situation& s) {
  return (s.cluster == nullptr || !s.cluster->config) && paused_when_last_seen(s);
}

DynamicConfig local_config(const Identity& identity, const StoreFacts& facts) {
  DynamicConfig config;
  config.timing = identity.timing;
  const bool stored = facts.cluster && facts.cluster->config;
  if (!stored && identity.bootstrap_dcs.find("standby_cluster") != nullptr)
    if (auto remembered = parse_dynamic_config(identity.bootstrap_dcs))
      config.standby_cluster = std::move(remembered->standby_cluster);
  // Even the first commit after a loss of the store must wait for a standby.
  if (const auto last = stored ? std::nullopt : parse_dynamic_config(identity.last_config)) {
    config.synchronous_mode = last->synchronous_mode;
    config.quorum_mode = last->quorum_mode;
    config.synchronous_mode_strict = last->synchronous_mode_strict;
    config.synchronous_node_count = last->synchronous_node_count;
  }
  if (!stored && facts.cluster) take_mode_from(facts.cluster->sync, config);
  return config;
}

bool is_paused(const StoreFacts& facts) noexcept {
  return facts.cluster && facts.cluster->config && facts.cluster->config->pause;
}

bool paused_when_last_seen(const Situation& s) {
  const auto remembered = parse_dynamic_config(s.id.bootstrap_dcs);
  return remembered && remembered->pause;
}

void refuse_old_config(Update& u, ClusterView& view, const std::optional<DynamicConfig>& known) {
  const bool outdated =
      view.config && known && !u.id.plant.no_config_check &&
      (protects_less(*view.config, *known) || changes_role(*view.config, *known, view.term));
  u.memory.restored_config = outdated ? view.config_version : dcs::Version{};
  if (outdated) view.config = known;
}

std::string old_config_problem(const Situation& s) {
  if (s.mem.restored_config == dcs::Version{}) return {};
  return fmt::format(
      "the store was restored from a backup with another `standby_cluster` or a weaker synchronous "
      "mode. This node keeps its last configuration, ignores the stored one, and takes no free "
      "lock. Check that only one site would have a primary, and write that configuration back: "
      "`spiloctl edit-config {} --replace DATA_DIR/patroni.dynamic.json`",
      s.id.scope.str());
}

bool note_late_data(Update& u, const NodeView& view) {
  const auto document = config_of_late_data(u, view);
  if (!document) return false;
  u.identity.last_config = u.memory.late_config = *document;
  use_late_config(u);
  if (!u.f.cluster) return true;
  auto saved = parse_dynamic_config(*document);
  auto& known = u.facts.cluster->config;
  const bool emptied = !u.f.cluster->term.has_grant();
  // This agent read `known` before the store was emptied, perhaps from a restored backup.
  const bool lacks_demotion = known && u.f.cluster->config_version == dcs::Version{} &&
                              !known->standby_cluster && saved->standby_cluster;
  if (emptied ? !lacks_demotion : known.has_value()) return true;
  take_mode_from(u.f.cluster->sync, *saved);
  known = std::move(saved);
  return true;
}

}  // namespace store

const Timing& timing(const Identity& identity, const StoreFacts& facts) noexcept {
  return facts.cluster && facts.cluster->config ? facts.cluster->config->timing : identity.timing;
}

}  // namespace spilo::ha
