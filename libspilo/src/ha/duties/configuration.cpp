// Applies the cluster's configuration, and writes it to a store that lacks it.
#include "duties/duties.hpp"
#include "model/keys.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::ha::duties {
namespace {

// Passes a changed configuration to the Postgres port.
void apply_cluster_config(Plan& plan) {
  const auto& cluster = *plan.cluster;
  const bool stored = cluster.config_version != dcs::Version{};
  if (plan.f.config_damaged && plan.mem.damage_told != cluster.config_version) {
    plan.emit(Warn{fmt::format(
        "The key `config` in the store can't be understood, so this node keeps its previous "
        "configuration. Replace the key: `spiloctl edit-config {} --replace FILE`",
        plan.id.scope.str())});
    owned(plan.memory).damage_told = cluster.config_version;
  }
  const bool refused = plan.mem.restored_config != dcs::Version{};
  if (refused && std::exchange(owned(plan.memory).damage_told, cluster.config_version) !=
                     cluster.config_version)
    plan.emit(Warn{store::old_config_problem(plan)});
  const bool changed = plan.mem.config_applied != cluster.config_version ||
                       plan.mem.unlisted_applied != cluster.status.unlisted_slots;
  if (cluster.config && stored && changed) {
    // The copies of unlisted slots need the same parameters, such as hot_standby_feedback.
    auto config = *cluster.config;
    config.logical_slots = copied_slots(config, cluster.status);
    plan.emit(Configure{std::move(config)});
    owned(plan.memory).unlisted_applied = cluster.status.unlisted_slots;
    owned(plan.memory).config_applied = cluster.config_version;
    owned(plan.memory).reload_due = true;
  }
  // Without a configuration the mode comes from `sync`: see local_config(). The Postgres port sets
  // synchronous_standby_names only if it knows this mode, too.
  if (!cluster.config && plan.config.synchronous_mode && plan.id.last_config.is_null() &&
      !std::exchange(owned(plan.memory).sync_assumed, true)) {
    auto assumed = parse_dynamic_config(plan.id.bootstrap_dcs).value_or(DynamicConfig{});
    assumed.synchronous_mode = true;
    assumed.quorum_mode = plan.config.quorum_mode;
    assumed.document = json::Value();  // it must not be saved as the cluster's configuration
    plan.emit(Configure{std::move(assumed)});
    owned(plan.memory).reload_due = true;
  }
}

void reload_server_when_due(Plan& plan) {
  if (plan.node->down() && !plan.f.task) {
    owned(plan.memory).reload_due = false;  // the next start reads everything
  } else if (plan.node->from_backup && !plan.node->streaming && !plan.node->accepts_writes()) {
    // Reload only after the recovery of a backup. A reload removes a person's restore_command, and
    // PostgreSQL would then end the recovery without the remaining WAL.
  } else if (plan.mem.reload_due && plan.node->running() && !plan.task_expected()) {
    // Reload only a running server: one that starts or hangs would miss the signal. Only one task
    // can run at a time. So if a task runs, or this decision starts one, reload later.
    owned(plan.memory).reload_due = false;
    const bool asked = std::exchange(owned(plan.memory).reload_asked, false);
    plan.start(Task{.kind = TaskKind::reload,
                    .force = asked,
                    .reason = asked ? "an operator asked" : "its configuration changed"});
  }
}

}  // namespace

void keep_config(Plan& plan) {
  apply_cluster_config(plan);
  reload_server_when_due(plan);
  const auto& cluster = *plan.cluster;
  const bool stored = cluster.config_version != dcs::Version{};
  // A new cluster starts with the configuration in its creator's file. If the store was emptied,
  // the cluster keeps the configuration that it had before.
  auto document = cluster.config ? cluster.config->document : plan.id.bootstrap_dcs;
  if (!plan.lock_held || !document.is_object()) return;
  // If the configuration does not mention failsafe mode, it is on for libspilo, but off for
  // Patroni's nodes. So store that it is on.
  const bool untold = document.find("failsafe_mode") == nullptr;
  const bool editable = cluster.config && cluster.unusable_config.is_null() &&
                        plan.f.store_answers && plan.mem.restored_config == dcs::Version{};
  // `discard` applies to one demotion, which is complete once this leader streams. Remove it then:
  // an external server that is restored later can differ from this cluster at the same position.
  auto* section = document.find("standby_cluster");
  const bool demoted =
      site::streams_from_outside(plan) && cluster.term.follows_outside && !cluster.term.own_history;
  const bool discarded = demoted && section != nullptr && section->find("discard") != nullptr;
  if (stored && !editable) return;
  if (discarded) section->erase("discard");
  if (untold) document.set("failsafe_mode", true);
  // If this node knows synchronous mode only from `sync`, its document would switch the mode off.
  const auto own = stored ? std::nullopt : parse_dynamic_config(document);
  if (plan.synchronous && own && !own->synchronous_mode)
    document.set("synchronous_mode", plan.config.quorum_mode ? "quorum" : "on");
  sync::add_defaults(plan, document);
  if (stored && document == cluster.config->document) return;
  write(plan, InFlight::config, keys::config, json::dump(document), cluster.config_version);
}

void request_reload(Writable<Memory> memory, bool asked) {
  owned(memory).reload_due = true;
  if (asked) owned(memory).reload_asked = true;
}

void forget_applied_config(Update& u) {
  owned(u.memory).config_applied = dcs::Version{};
}

}  // namespace spilo::ha::duties
