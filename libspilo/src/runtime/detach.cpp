#include "detach.hpp"

#include <algorithm>
#include <string>

#include "model/upgrade.hpp"

namespace spilo {
namespace {

bool changes_something(ha::InFlight call) noexcept {
  using enum ha::InFlight;
  return call != read_cluster && call != observe && call != ask_last_primary && call != ask_outside;
}

// Empty: there is no obstacle.
std::string passing_obstacle(const ha::Machine& machine, const PublicStatus& status) {
  const auto& facts = machine.facts();
  if (!facts.store_answers || !facts.cluster || facts.read_failed_at != TimePoint{})
    return "the store does not answer, and the next agent needs it";
  if (status.failsafe_active) return "the leader relies on failsafe promises";
  if (facts.task) return "a task runs: " + status.task;

  const auto& request = facts.cluster->failover;
  if (status.hands_over || (request.requested() && !request.scheduled_at))
    return "a switchover is under way";
  if (upgrade::parse_record(facts.cluster->upgrade).runs()) return "a major upgrade is under way";
  if (!facts.node_current() || !facts.requests.empty() ||
      std::ranges::any_of(facts.in_flight, changes_something))
    return "the agent is busy: " + status.summary;

  // The guard would kill a primary that starts, and the next agent would not keep its lock.
  const auto deadline = ha::guard_deadline(machine.identity(), facts, machine.memory());
  if (deadline == TimePoint{}) return {};
  if (!deadline || !ha::holds_lock(machine.identity(), facts) || !facts.node->accepts_writes())
    return "the server is not a running primary with the lock: " + status.summary;
  return facts.guard_ready ? "" : "the guard does not run: " + facts.guard_problem;
}

}  // namespace

Result<void> check_detach(const ha::Machine& machine, const PublicStatus& status) {
  if (machine.facts().stop_requested) return Error(errc::conflict, "the agent is stopping");
  if (machine.memory().scheduled_restart)
    return Error(errc::conflict,
                 "the next agent would not know the scheduled restart; flush it first, and "
                 "schedule it again afterwards");

  auto obstacle = passing_obstacle(machine, status);
  if (obstacle.empty()) return {};
  return Error(errc::unavailable, std::move(obstacle));
}

}  // namespace spilo
