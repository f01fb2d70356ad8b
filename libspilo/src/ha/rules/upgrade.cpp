// Rules that leave the node to a major upgrade, and take it back afterwards. The record of the
// upgrade tells why the data and their system identifier change: see model/upgrade.hpp.
#include "model/upgrade.hpp"

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

using upgrade::Phase;

bool yield_to_upgrade(Plan& plan, const upgrade::Record& record) {
  plan.emit(Exit{.status = upgrade::yields, .why = "upgrade", .end_session = false});
  if (!record.runs()) return plan.say("the cluster has changed its version without these data");
  return plan.say("{}", upgrade::describe(record, *plan.cluster));
}

// The leader keeps its lock, so that no replica is promoted.
bool stop_for_upgrade(Plan& plan, const upgrade::Record& record) {
  if (!plan.lock_mine || !plan.is_primary() || plan.f.task) return false;
  if (plan.paused && plan.node->running()) return false;
  if (plan.node->down()) return yield_to_upgrade(plan, record);
  if (plan.failed_task(TaskKind::stop) != nullptr)
    plan.kill("it did not stop for the upgrade");
  else
    plan.start(Task{.kind = TaskKind::stop,
                    .checkpoint_first = true,
                    .reason = "an upgrade",
                    .hold = HoldMode::upgrade});
  return plan.say("{}", upgrade::describe(record, *plan.cluster));
}

}  // namespace

bool upgrade_takes_node(Plan& plan) {
  if (plan.cluster->upgrade.is_null()) return false;
  const auto record = upgrade::parse_record(plan.cluster->upgrade);
  if (record.disowns(plan.node->system_id)) {
    if (!plan.writable) return yield_to_upgrade(plan, record);
    plan.kill("the cluster has changed its version");
    return plan.say("ending PostgreSQL at once: the cluster has changed to another version");
  }
  const bool leads = record.leader == plan.id.node;
  if (leads && record.phase() == Phase::stop) return stop_for_upgrade(plan, record);
  if (record.phase() == Phase::rollback_stop) return stop_for_upgrade(plan, record);
  if (!record.holds_replicas() || plan.writable) return false;
  // The new primary gets one attempt to start.
  const bool opens = leads && record.phase() == Phase::start && plan.lock_mine &&
                     plan.last_task(TaskKind::start) == nullptr;
  if (opens) return false;
  yield_to_upgrade(plan, record);
  const auto* failed = plan.failed_task(TaskKind::start);
  if (!leads || record.phase() != Phase::start) return true;
  return plan.say("the new primary has not started: {}",
                  failed != nullptr ? failed->failure->detail() : "this node has lost the lock");
}

// The lock has been this node's since before the upgrade, so the primary needs no election. After
// one, it would start as a replica, and lose the rows of its unlogged tables.
bool upgrade_returns_node(Plan& plan) {
  if (plan.cluster->upgrade.is_null() || !plan.lock_is_old()) return false;
  const auto record = upgrade::parse_record(plan.cluster->upgrade);
  if (record.leader != plan.id.node || record.grant != plan.cluster->term.number) return false;
  if (plan.restored || !plan.node->down() || !was_in_production(*plan.node)) return false;
  request_grant(plan, Rebound{});
  return plan.say("taking our lock again, to start the primary after the upgrade");
}

}  // namespace spilo::ha::rules
