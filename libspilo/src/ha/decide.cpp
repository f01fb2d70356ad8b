// Defines the order in which the rules are tried.
#include <array>
#include <vector>

#include "plan.hpp"

namespace spilo::ha {
namespace {

// The rules that prevent a second primary come first. Then come an orderly stop, missing facts, the
// lock, running tasks and operators' requests. The last tables are about the life of the server in
// each role.
const std::array tables = {
    &lease_rules,      // another node leads; the lease has expired, or nearly
    &stop_rules,       // the agent was told to stop
    &lock_rules,       // waiting for facts; the wrong cluster; taking our own lock again
    &operator_rules,   // a task is running; restart and reinitialize
    &bootstrap_rules,  // an empty data directory; a cluster that does not exist yet
    &crash_rules,      // the server is down or hung
    &primary_rules,    // holding the lock: switchover, keeping, promoting
    &race_rules,       // no node holds it
    &replica_rules,    // another node holds it
};

}  // namespace

Decision decide(const Identity& identity, const Facts& facts, const Memory& memory) {
  Plan plan(identity, facts, memory);
  if (plan.standby != nullptr) {
    plan.mem.outside = *plan.standby;
    plan.mem.unpromoted = true;
  }
  plan.mem.pause_told = plan.paused && plan.writable && !memory.pause_withdrawn &&
                        (memory.pause_told || plan.cluster->status.paused == identity.node);
  gather(plan);
  remember_cluster(plan);
  configure_late_data(plan);
  answer_failsafe(plan);
  serve_requests(plan);
  ask_failsafe(plan);
  watch_standbys(plan);
  ask_servers_of_pause(plan);
  tell_reached(plan);

  bool decided = false;
  bool varies = false;
  for (const auto& table : tables) {
    for (const auto& entry : (*table)()) {
      if (!entry.apply(plan)) continue;
      plan.rule = entry.name;
      plan.needs_operator = entry.outcome == Outcome::needs_operator;
      varies = entry.outcome == Outcome::varies;
      decided = true;
      break;
    }
    if (decided) break;
  }
  if (!decided) {
    plan.rule = "waiting";
    plan.summary = "waiting for the next event";
  }

  // An operator's request is answered when its task ends. If no task runs or starts for it, answer
  // it now. Otherwise it would wait for ever.
  if (plan.mem.serving && !plan.task_expected()) {
    plan.reply(plan.mem.serving->id, 503, plan.summary);
    plan.mem.serving.reset();
  }

  call_back(plan);
  keep_books(plan);
  outvote_strangers(plan);
  publish(plan);
  if (plan.deadline && *plan.deadline != TimePoint{}) plan.wake_at(*plan.deadline);
  // The log must show advice for an operator, even if the same rule has made the previous decision.
  const bool advises = plan.conclusion.find("`spiloctl ") != std::string_view::npos;
  return Decision{.effects = std::move(plan.effects),
                  .memory = std::move(plan.mem),
                  .wake_at = plan.wake,
                  .rule = plan.rule,
                  .summary = std::move(plan.summary),
                  .needs_operator = plan.needs_operator,
                  .conclusion = varies || advises ? plan.conclusion : std::string_view(),
                  .interim = plan.interim};
}

std::span<const NamedRule> rules() noexcept {
  static const auto all = [] {
    std::vector<NamedRule> named;
    for (const auto& table : tables)
      for (const auto& entry : (*table)()) named.push_back({entry.name, entry.sentence});
    return named;
  }();
  return all;
}

}  // namespace spilo::ha
