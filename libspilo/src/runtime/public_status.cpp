#include "public_status.hpp"

#include <algorithm>
#include <chrono>

#include "ha/writers/overlap.hpp"
#include "ha/writers/silence.hpp"
#include "spilo/expected.hpp"

namespace spilo {

std::shared_ptr<const PublicStatus> make_public_status(const ha::Machine& machine,
                                                       const ha::Decision& decision,
                                                       std::string progress,
                                                       std::uint64_t version) {
  const auto& identity = machine.identity();
  const auto& facts = machine.facts();
  const auto& memory = machine.memory();
  auto status = std::make_shared<PublicStatus>();
  status->identity = identity;
  status->identity.conn_url = ha::conn_url(identity, facts);
  status->node = facts.node;
  status->cluster = facts.cluster;
  status->store_answers = facts.store_answers;
  status->store_restored = memory.restored_at != TimePoint{};
  // One failed read is no reason to elect a member with less WAL.
  const auto last_read = facts.cluster ? facts.cluster->read_started : memory.started_at;
  status->read_failed = facts.read_failed_at != TimePoint{} &&
                        facts.now >= last_read + ha::timing(identity, facts).ttl;
  status->store_problem = facts.store_problem;
  status->store_answered_at = facts.store_answered_at;
  if (facts.store_answered_at != TimePoint{}) {
    const auto age = facts.now - facts.store_answered_at;
    status->store_last_seen =
        facts.wall - std::chrono::duration_cast<std::chrono::milliseconds>(age);
  }
  const bool granted = facts.cluster && facts.cluster->leader &&
                       facts.cluster->leader->holder == identity.node &&
                       facts.cluster->leader->version == facts.lock_granted;
  status->holds_lock = granted || ha::leads_on_promises(identity, facts, memory);
  if (status->holds_lock) {
    status->lock_valid_until = ha::safe_until(identity, facts, memory);
    status->exclusive_from = ha::writers::exclusive_from(memory);
    status->exclusive_until = ha::writers::exclusive_until(identity, facts, memory);
  }
  if (granted) status->token = facts.cluster->leader->version.era;
  // Failsafe mode is active if this leader relies on the promises of other members, or if this node
  // has given such a promise. It also counts as active as soon as the leader's store does not
  // answer, because the leader then asks for promises before its lease ends. A leader that has
  // stopped its server for lack of promises needs none any more, and must not keep the others from
  // taking the lock.
  const auto* cluster = facts.cluster ? &*facts.cluster : nullptr;
  const bool will_ask = status->holds_lock && memory.was_primary && !facts.store_problem.empty() &&
                        cluster->config && cluster->config->failsafe_mode && cluster->failsafe &&
                        cluster->failsafe->contains(identity.node);
  status->failsafe_active = will_ask || memory.failsafe_until > facts.now ||
                            std::ranges::any_of(memory.promises, [&](const auto& given) {
                              return given.second.until > facts.now;
                            });
  status->sync_problem = memory.sync_problem;
  status->disk_problem = ha::disk_problem(identity, facts, memory);
  status->watchdog_failed = !facts.guard_ready && facts.guard_lost_at != TimePoint{};
  status->ballot = ha::ballot(facts, memory);
  status->leader_probe = ha::writers::probe_result(facts, memory);
  status->hands_over = memory.handover.has_value();
  if (facts.task) {
    status->task = std::string(ha::to_text(facts.task->task.kind));
    if (!progress.empty()) status->task += ": " + progress;
  }
  status->copy = static_cast<std::uint64_t>(memory.last_copy);
  status->copy_problem = memory.last_copy_problem;
  status->state = ha::member_state(identity, facts, memory);
  status->role = ha::member_role(identity, facts, memory);
  const bool loading = memory.reload_due ||
                       (facts.task && facts.task->task.kind == ha::TaskKind::reload) ||
                       !facts.node_current();
  status->config_loaded = loading ? dcs::Version{} : memory.config_applied;
  status->rule = decision.rule;
  status->summary = decision.summary;
  status->outcome = decision.outcome;
  status->needs_operator = decision.needs_operator;
  status->stopping = facts.stop_requested;
  const auto& timing = ha::timing(identity, facts);
  const bool primary = facts.node && facts.node->accepts_writes();
  status->alive_until = decision.wake_at + (primary ? timing.ttl : 2 * timing.ttl);
  status->version = version;
  return status;
}

DecisionRecord make_record(const ha::Machine& machine,
                           std::string_view event,
                           const ha::Decision& decision,
                           std::uint64_t sequence) {
  const auto& facts = machine.facts();
  DecisionRecord record;
  record.sequence = sequence;
  record.wall = facts.wall;
  record.at = facts.now;
  record.node = machine.identity().node;
  record.rule = decision.rule;
  record.sentence = decision.summary;
  record.outcome = decision.outcome;
  record.event = event;
  auto inputs = json::Value::object();
  inputs.set("store_answers", facts.store_answers);
  if (!facts.store_problem.empty()) inputs.set("store_problem", facts.store_problem);
  if (facts.cluster) {
    inputs.set("leader", facts.cluster->leader ? facts.cluster->leader->holder.str() : "");
    if (facts.cluster->leader) inputs.set("token", facts.cluster->leader->version.era);
  }
  const auto safe = ha::safe_until(machine.identity(), facts, machine.memory());
  if (safe != TimePoint{})
    inputs.set("lease_left_ms",
               std::chrono::duration_cast<std::chrono::milliseconds>(safe - facts.now).count());
  if (facts.node) {
    inputs.set("role", ha::member_role(machine.identity(), facts, machine.memory()));
    inputs.set("state", ha::member_state(machine.identity(), facts, machine.memory()));
    inputs.set("timeline", static_cast<std::int64_t>(to_int(facts.node->timeline)));
    inputs.set("lsn", to_text(facts.node->last_lsn()));
  }
  if (facts.task) inputs.set("task", std::string(ha::to_text(facts.task->task.kind)));
  if (const auto& last = facts.last_task; last && last->failure && last->failure->reason())
    inputs.set("last_task_failure", to_text(*last->failure->reason()));
  record.inputs = std::move(inputs);
  return record;
}

}  // namespace spilo
