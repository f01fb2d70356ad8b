// Defines the order in which the rules are tried.
#include <array>
#include <vector>

#include "rules/rules.hpp"

namespace spilo::ha {
namespace {

// The rules that prevent a second primary come first. Then come an orderly stop, missing facts, the
// lock, running tasks and operators' requests. The last tables are about the life of the server in
// each role.
const std::array tables = {
    &rules::lease_rules,      // another node leads; the lease has expired, or nearly
    &rules::stop_rules,       // the agent was told to stop
    &rules::lock_rules,       // waiting for facts; the wrong cluster; taking our own lock again
    &rules::operator_rules,   // a task is running; restart and reinitialize
    &rules::bootstrap_rules,  // an empty data directory; a cluster that does not exist yet
    &rules::crash_rules,      // the server is down or hung
    &rules::primary_rules,    // holding the lock: switchover, keeping, promoting
    &rules::race_rules,       // no node holds it
    &rules::replica_rules,    // another node holds it
};

// Returns the first rule that decides.
const rules::RuleEntry& apply_rules(Plan& plan) {
  for (const auto& table : tables)
    for (const auto& rule : (*table)())
      if (rule.apply(plan)) return rule;
  static constexpr rules::RuleEntry waiting{"waiting", "", nullptr};
  plan.say("waiting for the next event");
  return waiting;
}

// The log shows such an outcome even if the same rule has made the previous decision.
bool concerns_operator(Outcome outcome) {
  return outcome == Outcome::lacks_candidate || outcome == Outcome::needs_leader ||
         outcome == Outcome::needs_operator;
}

}  // namespace

Decision decide(const Identity& identity, const Facts& facts, const Memory& memory) {
  Plan plan(identity, facts, memory);
  site::note_followed_server(plan, plan.memory);
  lease::note_told_pause(plan, plan.memory);
  duties::gather(plan);
  if (data::remember_cluster(plan, plan.memory)) duties::request_reload(plan.memory, false);
  duties::answer_failsafe(plan);
  rules::serve_requests(plan);
  duties::ask_failsafe(plan);
  sync::watch_standbys(plan);
  writers::ask_servers_of_pause(plan, plan.memory);
  writers::check_silence(plan, plan.memory);
  writers::check_suspicion(plan, plan.memory);
  sync::tell_reached(plan);

  const auto& rule = apply_rules(plan);

  rules::refuse_unserved(plan);
  duties::call_back(plan);
  duties::keep_books(plan);
  sync::keep_gate(plan);
  duties::publish(plan);
  if (plan.deadline && *plan.deadline != TimePoint{}) plan.wake_at(*plan.deadline);

  const bool overdue = plan.outcome == Outcome::needs_leader && election_is_overdue(plan);
  const auto outcome = overdue ? Outcome::needs_operator : plan.outcome;
  const bool logged = rule.logged == rules::Logged::each || concerns_operator(outcome);
  return Decision{.effects = std::move(plan.effects),
                  .memory = std::move(plan.next),
                  .wake_at = plan.wake,
                  .rule = rule.name,
                  .summary = std::move(plan.summary),
                  .needs_operator = outcome == Outcome::needs_operator,
                  .conclusion = logged ? plan.conclusion : std::string_view(),
                  .interim = plan.interim,
                  .outcome = outcome};
}

std::span<const NamedRule> all_rules() noexcept {
  static const auto all = [] {
    std::vector<NamedRule> named;
    for (const auto& table : tables)
      for (const auto& entry : (*table)()) named.push_back({entry.name, entry.sentence});
    return named;
  }();
  return all;
}

}  // namespace spilo::ha
