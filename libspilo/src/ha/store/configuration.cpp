// Which configuration applies if the store has none, or an outdated one.
#include "store/parts.hpp"

namespace spilo::ha {
namespace store {
namespace {

// Returns this node's saved configuration, with the store's settings for synchronous replication
// where those are stricter. This node may have been down while they were changed.
std::optional<DynamicConfig> with_mode_of(const ClusterView& view, json::Value saved) {
  auto config = parse_dynamic_config(saved);
  if (!config || !view.config || !view.config->synchronous_mode) return config;
  const auto take = [&](const char* key) {
    if (const auto* value = view.config->document.find(key)) saved.set(key, *value);
  };
  if (!config->synchronous_mode) take("synchronous_mode");
  if (view.config->synchronous_mode_strict) take("synchronous_mode_strict");
  if (view.config->synchronous_node_count > config->synchronous_node_count)
    take("synchronous_node_count");
  return parse_dynamic_config(saved);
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

void keep_configuration(Update& u, ClusterView& view, bool restored_now) {
  const auto& before = *u.f.cluster;
  const auto config = config_before_restore(u);
  // An operator may have changed the configuration since the restore.
  const bool changed = !restored_now && view.config_version != before.config_version;
  // The change may also be from a member that missed the start of synchronous mode or the demotion
  // of this site, and has written its own configuration back. So keep the stricter settings.
  if (changed && view.config && u.mem.restored_config != dcs::Version{}) {
    auto document = view.config->document;
    // A Patroni leader requests no new grant, so `standby_cluster` could never be removed.
    const bool follows = config && view.term.follows_outside && !led_by_patroni(u, view);
    const auto* order = follows ? config->document.find("standby_cluster") : nullptr;
    if (order != nullptr && !view.config->standby_cluster) document.set("standby_cluster", *order);
    auto stricter = with_mode_of(before, std::move(document));
    if (stricter && stricter->document != view.config->document) {
      view.config = std::move(stricter);
      u.memory.restored_config = view.config_version;
    }
  }
  if (changed || !config || u.id.plant.no_config_check) return;
  if (view.config && view.config->standby_cluster && !config->standby_cluster)
    u.memory.repeats_promotion = true;
  // Another member has reported the restore in `sync`. This node may have missed that synchronous
  // mode was switched on.
  const bool may_be_old = !before.config || (restored_now && view.sync.restored);
  view.config = may_be_old ? with_mode_of(view, config->document) : config;
  view.unusable_config = json::Value();
}

void recall_configuration(Update& u, const DynamicConfig& last) {
  auto& view = *u.facts.cluster;
  const bool promoted_since = u.f.node->remembered.led_itself && view.term.follows_outside;
  const bool has_order = view.config && view.config->standby_cluster;
  if (has_order && !promoted_since) return;
  if (promoted_since) u.facts.led_itself = true;
  auto document = last.document;
  if (const auto* order = has_order ? view.config->document.find("standby_cluster") : nullptr)
    document.set("standby_cluster", *order);
  view.config = with_mode_of(view, std::move(document));
  view.term.follows_outside = last.standby_cluster && u.f.node->role == NodeView::Role::replica;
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
