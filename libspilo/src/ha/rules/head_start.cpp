// How long a node leaves the free lock to members with more WAL. Such a member can answer and still
// never lead, for example because its disk is full. The wait only chooses the best candidate:
// data::prove_complete() protects the commits, as it does if that member is silent.
#include "rules/rules.hpp"

namespace spilo::ha::rules {

bool gives_head_start(Plan& plan, std::ptrdiff_t rivals) {
  const LogPosition after{plan.cluster->newest_timeline(), plan.cluster->status.optime};
  const auto known = plan.mem.head_start;
  if (known.since == TimePoint{} || known.after != after)
    owned(plan.memory).head_start = {plan.now, after};

  // A store that has failed this node's request may have failed those of the rivals, too.
  const auto refused_at = plan.f.lock_problem.empty() ? TimePoint{} : plan.f.lock_changed_at;
  const auto since = std::max(plan.mem.head_start.since, refused_at);

  // A rival may have to wait for a ttl after its start, and then for another member's replay. Each
  // rival gets its own turn, so that the second best member goes before the third.
  const auto turn = plan.t.ttl + times::own_log;
  const auto least = plan.mem.compared_since + rivals * times::candidate(plan.t.loop_wait);
  return plan.waits_until(std::max(since + rivals * turn, least));
}

void restart_head_start(Plan& plan) {
  owned(plan.memory).head_start = {};
}

}  // namespace spilo::ha::rules
