// The race rules for a replica that a person has promoted during a pause. Its agent may be down, so
// that only its PostgreSQL can tell.
#include "race.hpp"

namespace spilo::ha {
namespace {

// Whether these rules ask the server of `member`. The rule race-outlived asks the last leader.
bool is_checked(const Plan& plan, const NodeName& member) {
  if (plan.paused || plan.standby != nullptr || member == plan.id.node) return false;
  return (plan.unlocked || plan.lock_is_old()) && member != last_leader(*plan.cluster, plan.mem);
}

// Asks once a second, because no event reports the start or the end of a server without an agent.
void ask_for_role(Plan& plan, const NodeName& member, ServerOfPause& server) {
  const auto again = server.answered_at + 1s;
  if (server.answered_at != TimePoint{} && plan.now < again) return plan.wake_at(again);
  if (server.asked_at != TimePoint{}) return;
  server.asked_at = plan.now;
  plan.emit(AskLastPrimary{
      .conn_url = server.conn_url, .patience = 300ms, .member = member, .after_pause = true});
}

// Whether this node must learn the role of `member` from its server, because its agent has not
// reported since the pause. If this node is a primary, it does not wait, because it needs its lock.
bool needs_answer(const Plan& plan, const NodeName& member) {
  return !has_resumed(*plan.cluster, member) && !plan.node->accepts_writes();
}

// Whether the election must wait for the result of another question. One lost packet must not hide
// a primary, and an answer counts only for 5 s after its arrival.
bool is_unsettled(const Plan& plan, const NodeName& member, const ServerOfPause& server) {
  constexpr int silences_of_lost_machine = 3;
  if (server.answered_at == TimePoint{}) return true;
  if (!needs_answer(plan, member)) return false;
  return plan.now >= server.answered_at + 5s ||
         (server.silences > 0 && server.silences < silences_of_lost_machine);
}

// Whether a former primary may be restarting. Its agent restarts it as a standby, and only then
// reports its WAL position for the election.
bool may_be_restarting(const Plan& plan, const NodeName& member, const ServerOfPause& server) {
  const auto* key = plan.cluster->member(member);
  const bool back =
      has_resumed(*plan.cluster, member) && key->role == "replica" && key->state == "running";
  const auto seen_at =
      plan.node->accepts_writes() ? server.led_at : std::max(server.led_at, server.refused_at);
  return seen_at != TimePoint{} && plan.now < seen_at + times::silent_primary && !back;
}

}  // namespace

bool has_resumed(const ClusterView& cluster, const NodeName& member) {
  const auto* key = cluster.member(member);
  return key != nullptr && !key->pause;
}

void ask_servers_of_pause(Plan& plan) {
  if (plan.cluster == nullptr || plan.node == nullptr) return;
  for (auto& [member, server] : plan.mem.servers_of_pause)
    if (is_checked(plan, member) && (server.answered_at == TimePoint{} ||
                                     needs_answer(plan, member) || server.led_at != TimePoint{}))
      ask_for_role(plan, member, server);
}

bool race_after_pause(Plan& plan) {
  for (const auto& [member, server] : plan.mem.servers_of_pause)
    if (is_checked(plan, member) && is_unsettled(plan, member, server))
      return plan.ask("no node leads; asking the PostgreSQL of {} whether it accepts writes",
                      member.str());
  return false;
}

bool race_promoted_by_hand(Plan& plan) {
  for (const auto& [member, server] : plan.mem.servers_of_pause) {
    if (!is_checked(plan, member)) continue;
    if (server.leads())
      return plan.say(
          "not taking the lock: the PostgreSQL of {0} runs as a primary after the pause. To keep "
          "its commits, start the agent of {0}. If {0} does not take the lock then, run `spiloctl "
          "failover --candidate {0}`. To give up these commits, stop that server",
          member.str());
    if (plan.named_in_failover()) continue;
    if (!server.refusal.empty() && needs_answer(plan, member))
      return plan.say(
          "not taking the lock: the PostgreSQL of {0} may have been promoted during the pause, and "
          "does not tell its role ({1}). Start the agent of {0}. If that server is certainly no "
          "primary, you can run `spiloctl failover --candidate {2}`",
          member.str(),
          server.refusal,
          plan.id.node.str());
    if (!may_be_restarting(plan, member, server)) continue;
    return plan.say(
        "not taking the lock: the PostgreSQL of {} may have accepted writes after the pause, and "
        "may be restarting. This node waits for up to a minute. If that server is certainly "
        "stopped, you can give up its commits now: `spiloctl failover --candidate {}`",
        member.str(),
        plan.id.node.str());
  }
  return false;
}

}  // namespace spilo::ha
