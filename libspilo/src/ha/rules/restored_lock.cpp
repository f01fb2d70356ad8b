// Rules for a leader key from an earlier lease, from a backup of the store, or from a person.
#include "rules/rules.hpp"

namespace spilo::ha::rules {

// Handles a leader key that names this node, although this run of the agent was not granted the
// lock, or its lease has expired since. Either the previous run got the lock, and its PostgreSQL is
// no longer a running primary. Or the store or this node's data were restored. The election tells
// these cases apart, so give the lock back.
bool lock_of_before(Plan& plan) {
  if (!plan.lock_is_old() || plan.writable || plan.paused) return false;
  // A standby leader accepts no writes, so it uses the lock at once.
  if (plan.standby != nullptr || !plan.is_initialized() || plan.busy(InFlight::acquire))
    return false;
  // The previous run may have begun a promotion, which only the deadline of its lease ends. But a
  // key of our present session never expires, and neither does an imported one.
  const bool of_last_run = plan.cluster->leader->session != plan.f.session && !plan.restored;
  if (of_last_run && !plan.is_primary())
    return plan.say(
        "the lock names this node, but was not granted to this run of the agent: waiting until it "
        "expires");
  // The guard first ends a server that still runs in a directory that was moved away.
  if (of_last_run && !plan.f.guard_ready)
    return plan.say("waiting for the guard: {}", plan.f.guard_problem);
  release(plan, Release::key_only);
  return plan.say("giving back a lock from before this agent's lease, to hold an election");
}

// Deletes a leader key that names another node, but is bound to this agent's session. A person has
// written that name. The key would never expire, because this agent renews the session.
bool lock_renamed(Plan& plan) {
  if (!plan.leader_other || plan.writable || plan.f.session.empty()) return false;
  const auto& held = *plan.cluster->leader;
  if (held.session != plan.f.session) return false;
  release(plan, Release::key_only);
  return plan.say(
      "deleting the key `leader`: a person has written the name {} into it. To change the leader, "
      "use `spiloctl switchover`",
      held.holder.str());
}

bool lock_imported(Plan& plan) {
  if (!plan.leader_other || !plan.restored || plan.writable) return false;
  return plan.cluster->leader->session.empty() && plan.now >= writers::lost_leases_end(plan) &&
         plan.alert(
             "the lock of {0} was imported from a backup, and never expires. Start {0}. If it is "
             "gone for good, delete the key `leader` in the store",
             plan.cluster->leader->holder.str());
}

// A restored store names the leader from the time of the backup. Wait up to one ttl before
// following it: if a newer leader still runs, that leader takes the lock again immediately.
bool leader_of_before(Plan& plan) {
  if (!plan.leader_other || !plan.restored || plan.writable) return false;
  // If the store does not answer at that time, the last read does not tell whether the old leader
  // has renewed its lease.
  const auto until = writers::lost_leases_end(plan);
  if (plan.cluster->read_started >= until || !plan.is_initialized()) return false;
  if (!plan.waits_until(until) && plan.f.read_failed_at == TimePoint{}) plan.read_store();
  if (plan.node->down() && !plan.paused && !plan.backing_off())
    plan.start(Task{.kind = TaskKind::start, .reason = "the store does not know which node leads"});
  return plan.say(
      "the store was restored from a backup and names {} as the leader: waiting for a new grant of "
      "the lock",
      plan.cluster->leader->holder.str());
}

}  // namespace spilo::ha::rules
