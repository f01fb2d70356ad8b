// Rules for a leader whose server hangs or does not finish its start.
#include "model/replication_defaults.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// A leader's server that hangs or does not finish its start.
struct Stall {
  TimePoint since;
  TimePoint over;  // from then on another member may lead without an operator's request
  bool hung;       // false: it starts
  bool asked;      // an operator has requested a failover to another member
};

bool has_running_server(const Member* member) {
  return member != nullptr && !member->imported() && member->state == "running";
}

Duration limit_of_stall(const Situation& s, bool starting) {
  // Without a task of the agent, PostgreSQL itself recovers from the crash of one of its processes.
  if (starting && !s.f.task) return s.node->disk_failed ? Duration{} : recovery_limit(s);

  auto limit = starting && s.task_running(TaskKind::start) ? recovery_limit(s) : response_limit(s);
  if (starting && s.task_running(TaskKind::restart))
    limit = std::max(limit, s.f.task->task.timeout);  // an operator can allow more time
  return std::max<Duration>(s.node->disk_failed ? Duration{} : limit, s.t.retry_timeout);
}

std::optional<Stall> stall_of_leader(const Situation& s) {
  const auto& node = *s.node;
  const bool disk_hangs = s.disk_hangs();
  const bool hung = node.process == NodeView::Process::hung || disk_hangs;
  const bool starting =
      node.process == NodeView::Process::starting && !node.has_started() && s.standby == nullptr;
  // On a failed file system the server can't commit or accept clients, but it ends itself only when
  // it writes WAL the next time.
  if (!(starting || hung) || !(s.is_initialized() || node.disk_failed)) return {};
  if (!s.lock_held && !s.lock_on_promises()) return {};
  // If the disk hangs, the orderly stop of a handover does not end.
  if (s.paused || (s.mem.handover && !disk_hangs)) return {};
  // Only a manual failover may end a server early. A switchover promises that no commit is lost.
  const auto& request = s.request;
  const bool asked = request.requested() && request.leader.empty() &&
                     request.version != s.mem.served_request && request.candidate != s.id.node;
  if (hung && !disk_hangs && !asked && s.f.task) return {};  // the task might end the hang
  const auto limit = limit_of_stall(s, starting);
  const auto since = disk_hangs ? s.mem.disk_waits_since : s.mem.hung_since;
  return Stall{.since = since, .over = since + limit, .hung = hung, .asked = asked};
}

// While this server hangs, the agent can't replace a lost synchronous standby, so all commits wait.
// A restart ends this, unless the disk hangs or has failed. If commits do not wait, leave the
// server alone: it may only be too busy to answer the agent.
bool restart_frees_commits(const Situation& s) {
  if (!s.synchronous || !s.lock_held || s.f.task) return false;
  if (s.node->disk_failed || s.mem.disk_waits_since != TimePoint{}) return false;
  const auto lost = std::ranges::count_if(s.cluster->sync.voters, [&](const NodeName& voter) {
    return !has_running_server(s.cluster->member(voter));
  });
  return lost > s.cluster->sync.quorum;
}

bool end_stalled_primary(Plan& plan, const Stall& stall, const PeerStatus& candidate) {
  if (plan.lock_on_promises()) lease::give_up_promises(plan.memory);
  plan.kill("another node is to lead");
  owned(plan.memory).handover.reset();
  server::give_up_server(plan, plan.memory);
  return plan.say(
      "PostgreSQL has not been ready for {:.0f}s, ending it {}; {} or another member can lead",
      in_seconds(plan.now - stall.since),
      stall.asked ? "for the requested failover" : "to fail over",
      candidate.node.str());
}

// A candidate that has lost the store can't take the lock. An agent reports this only after a ttl,
// and a Patroni node, which has no `home`, never does. A valid session of this node shows that the
// store works. Its renewals move `lease_end`, so a wait for the ttl would never end.
bool candidate_reaches_store(const Situation& s, const PeerStatus& candidate) {
  const bool renews = s.now < s.f.session_valid_until;
  const bool waited = renews || candidate.asked_at >= s.f.lease_end + s.t.ttl;
  return !candidate.home.empty() && waited && !candidate.read_failed;
}

}  // namespace

Duration recovery_limit(const Situation& s) {
  const auto standbys = std::ranges::count_if(s.cluster->members, [&](const Member& member) {
    return member.name != s.id.node && has_running_server(&member) &&
           may_be_synchronous(member.tags, s.config);
  });
  // The commits of the only standby would wait for this server: for its crash recovery, and then
  // for its rewind. So an early failover would make the outage longer.
  const bool successor_waits = s.synchronous && s.config.synchronous_mode_strict && standbys < 2;
  const auto least = successor_waits ? DynamicConfig().primary_start_timeout : Duration{};
  return std::max(s.config.primary_start_timeout, least);
}

Duration response_limit(const Situation& s) {
  return s.config.primary_response_timeout.value_or(s.config.primary_start_timeout);
}

bool makes_room(Plan& plan) {
  const auto stall = stall_of_leader(plan);
  if (!stall) return false;
  const auto [since, over, hung, asked] = *stall;
  // Even after a request a hung server gets retry_timeout: one slow answer is no reason to end it.
  const auto patience = !asked ? over : hung ? since + plan.t.retry_timeout : since;
  if (plan.waits_until(patience)) return false;
  // After a heartbeat without an observation the agent has not run, and the server may be ready.
  const bool stale = plan.now >= plan.node->observed_at + plan.t.loop_wait;
  // The disk may have worked again since the last observation.
  if (plan.disk_hangs() && plan.node->observed_at < patience) {
    if (!stale) plan.observe();
    return false;
  }
  // At each heartbeat, repeat the question to members that could not lead before.
  const auto round = times::round_start(since, plan.t.loop_wait, plan.now);
  plan.wake_at(round + plan.t.loop_wait);
  const auto required = data::least_to_lead(
      plan, std::max({plan.node->flushed, plan.cluster->status.optime, plan.mem.optime_heard}));
  auto found =
      data::find_candidate(plan, asked ? plan.request.candidate : NodeName(), required, round);
  if (asked && found.best == nullptr && plan.now >= over)
    found = data::find_candidate(plan, {}, required, round);
  if (stale) return false;
  if (found.best != nullptr) {
    if (plan.lock_on_promises() && !candidate_reaches_store(plan, *found.best)) return false;
    return end_stalled_primary(plan, *stall, *found.best);
  }
  if (!found.waiting_for.empty() || !hung || plan.now < over || !restart_frees_commits(plan))
    return false;
  plan.kill("it does not answer, and no other member can lead");
  server::restart_hang_timer(plan, plan.memory);
  return plan.say("PostgreSQL has not answered for {:.0f}s, ending it to start it again: {}",
                  in_seconds(plan.now - since),
                  found.problems);
}

}  // namespace spilo::ha::rules
