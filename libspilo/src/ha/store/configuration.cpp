// Which configuration applies if the store has none, or an outdated one.
#include "store/parts.hpp"

namespace spilo::ha {
namespace store {
namespace {

// Whether `stored` lets a commit wait for fewer standbys or zones than `known` does.
bool protects_less(const DynamicConfig& stored, const DynamicConfig& known) {
  if (!known.synchronous_mode) return false;
  if (known.synchronous_cross_site == CrossZone::remote_only &&
      stored.synchronous_cross_site != CrossZone::remote_only)
    return true;
  return !stored.synchronous_mode || stored.synchronous_node_count < known.synchronous_node_count ||
         (known.synchronous_mode_strict && !stored.synchronous_mode_strict);
}

// Whether `stored` would promote or demote this site, and `known` would not.
bool changes_role(const DynamicConfig& stored, const DynamicConfig& known, const Term& term) {
  return known.standby_cluster.has_value() == term.follows_outside &&
         stored.standby_cluster.has_value() != term.follows_outside;
}

}  // namespace

bool take_mode_from(const SyncState& sync, DynamicConfig& config) noexcept {
  if (config.synchronous_mode || sync.leader.empty()) return false;
  config.synchronous_mode = true;
  config.quorum_mode = sync.quorum > 0;
  return true;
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
    config.synchronous_cross_site = last->synchronous_cross_site;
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
  owned(u.memory).restored_config = outdated ? view.config_version : dcs::Version{};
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

}  // namespace store

const Timing& timing(const Identity& identity, const StoreFacts& facts) noexcept {
  return facts.cluster && facts.cluster->config ? facts.cluster->config->timing : identity.timing;
}

}  // namespace spilo::ha
