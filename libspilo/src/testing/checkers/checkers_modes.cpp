// The checkers for the modes that an operator switches on: the pause, and the standby cluster.
#include <fmt/format.h>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "testing/checkers/checkers.hpp"

namespace spilo::testing {

// ---- PauseChecker -------------------------------------------------------------------------------

void PauseChecker::after_step(NodeId node,
                              const ha::Machine& machine,
                              const ha::Decision& decision) {
  const auto& name = truth_.world.name(node);
  const auto& facts = machine.facts();
  // The agent saves the configuration with a reload, and reloads only a server that answers. Until then
  // its next run learns of the pause only from the store.
  if (!facts.cluster && unsaved_.contains(name)) paused_.erase(name);
  if (!facts.cluster) return;
  unsaved_.erase(name);
  if (facts.node && !facts.node->running() && !facts.node->saved_config.contains(R"("pause":true)"))
    unsaved_.insert(name);
  const auto& config = facts.cluster->config;
  // After a loss of the store, a node without data may create a new cluster, which is not paused. Its
  // leader writes the configuration shortly after the grant of the lock.
  const bool another_cluster = truth_.store_was_emptied && facts.cluster->leader;
  if (!config && !another_cluster) return;
  if (!config || !config->pause) {
    paused_.erase(name);
    store_failed_.erase(name);
    if (ha::guard_deadline(machine.identity(), facts, machine.memory()))
      truth_.unfenced.erase(name);
    return;
  }
  // The lease applies until the store has recorded the pause. Without its lock, a leader can't record it.
  const bool named =
      facts.cluster->status.paused.str() == name && !machine.memory().pause_withdrawn;
  const bool has_lock = facts.cluster->leader || named;
  if (has_lock || !machine.memory().was_primary) paused_.insert(name);
  // A leader whose calls to the store fail can't record the pause either. After a failed write it needs
  // a new read, so a later call that succeeds is not enough.
  const bool recorded = machine.memory().pause_told || named;
  if (!facts.store_answers || facts.read_failed_at != TimePoint{}) store_failed_[name] = facts.now;
  const auto failed = store_failed_.find(name);
  const bool lately = failed != store_failed_.end() &&
                      facts.now < failed->second + ha::timing(machine.identity(), facts).ttl;
  // A restarted agent must first bind the lock to its session. The old lease can end before that.
  const bool rebinds =
      facts.cluster->term.holder.str() == name && !machine.memory().was_primary &&
      facts.now < machine.memory().started_at + ha::timing(machine.identity(), facts).ttl;
  const bool keeps_lease = !recorded && (rebinds || (machine.memory().was_primary && lately));
  if (keeps_lease) paused_.erase(name);
  truth_.unfenced.insert(name);
  const bool primary = facts.node && facts.node->accepts_writes() && !keeps_lease;
  for (const auto& effect : decision.effects) {
    const auto* start = std::get_if<ha::StartTask>(&effect);
    if (primary && start != nullptr && start->task.kind == ha::TaskKind::stop &&
        !decision.memory.handover)
      truth_.world.violation(
          fmt::format("pause: {} stops its primary, because {}", name, start->task.reason));
  }
}

void PauseChecker::fenced(SimServer& server) {
  // If the server began to shut down before the pause, it is allowed to end during the pause.
  const bool stopping = server.process() == NodeView::Process::stopping;
  // If a server's data directory was moved away, its guard does not learn of a later pause. So the
  // guard is allowed to end this server.
  if (server.out_of_sight()) return;
  if (paused_.contains(server.name()) && !server.in_recovery() && !stopping)
    truth_.world.violation(fmt::format("pause: the primary of {} is ended at once", server.name()));
}

void PauseChecker::promotion_began(SimServer& server) {
  // If the store was emptied, a new agent can't know that the cluster was paused.
  if (truth_.store_was_emptied && !truth_.dcs.peek(truth_.scope, keys::config)) return;
  if (server.running() && paused_.contains(server.name()) && !named_.contains(server.member()))
    truth_.world.violation(
        fmt::format("pause: {} is promoted, and no operator named it", server.name()));
}

void PauseChecker::became_writable(SimServer& server) {
  // An operator who names a leader declares that the last leader is gone. A store that was emptied
  // or restored may not show the pause.
  if (truth_.named.contains(server.member()) || !truth_.promises_hold() ||
      truth_.store_was_emptied || truth_.store_was_set_back)
    return;
  for (const auto* other : truth_.servers->all())
    if (other->member() != server.member() && other->writable() && paused_.contains(other->name()))
      truth_.world.violation(fmt::format(
          "pause: {} becomes writable beside {}, which does not know that the pause is over",
          server.name(),
          other->name()));
}

// ---- StandbyChecker -----------------------------------------------------------------------------

void StandbyChecker::configured(bool standby, Duration until_known) {
  if (!standby) since_.reset();
  if (!standby) informed_.clear();
  if (standby && !since_) since_ = truth_.world.now() + until_known;
}

void StandbyChecker::after_step(const SimServer& server, const ha::Machine& machine) {
  const auto& view = machine.facts().cluster;
  const auto& data = server.directory();
  if (!since_ || !view || !view->term.follows_outside || informed_.contains(data.copy)) return;
  const auto term = truth_.dcs.peek(truth_.scope, keys::term);
  const auto config = truth_.dcs.peek(truth_.scope, keys::config);
  if (term && config && term->version == view->term.version &&
      data.memory.newest_grant == view->term.number && data.memory.config == config->version &&
      !data.memory.led_itself && data.config.find("standby_cluster") != nullptr)
    informed_.insert(data.copy);
}

void StandbyChecker::promotion_began(SimServer& server) {
  // The cluster becomes a standby cluster only when its primary has carried out the new
  // configuration and recorded this in the key `term`. Until then a promotion is allowed.
  const auto term = truth_.dcs.peek(truth_.scope, keys::term);
  const bool follows = term && codec::parse_term(term->value).follows_outside;
  // A restored store can lack the order. Then only a member that has read the demotion knows of it.
  const auto config = truth_.dcs.peek(truth_.scope, keys::config);
  const bool ordered = !config || config->value.contains("standby_cluster");
  if (since_ && truth_.world.now() > *since_ && server.in_recovery() && follows && ordered)
    truth_.world.violation(fmt::format("standby cluster: {} is promoted", server.name()));
  if (!(follows && ordered) && informed_.contains(server.data().copy))
    truth_.world.violation(fmt::format(
        "standby cluster: {} is promoted, although it has read the demotion", server.name()));
}

}  // namespace spilo::testing
