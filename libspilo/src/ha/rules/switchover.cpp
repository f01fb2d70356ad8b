// The beginning of a handover: the leader finds a candidate, and stops its server.
#include "model/keys.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

bool refuse(Plan& plan, std::string why, Outcome outcome = Outcome::routine) {
  write(plan, InFlight::failover, keys::failover, "{}", plan.cluster->failover.version);
  return plan.say_as(outcome, "switchover refused: {}", why);
}

// The time until the scheduled switchover. Negative: its time has passed. Zero: it has no schedule.
Duration until_switchover(const Situation& s) {
  const auto& at = s.cluster->failover.scheduled_at;
  return at ? Duration(*at - s.f.wall) : Duration{};
}

// Names the next leader in a message. Without a named candidate, an election chooses it.
std::string next_leader(const Situation& s, const PeerStatus& fit) {
  return fit.node.str() + (s.request.candidate.empty() ? " or another member" : "");
}

// When the switchover was to begin: when this node saw the request, or at its scheduled time.
TimePoint due_since(const Situation& s) {
  const auto& at = s.cluster->failover.scheduled_at;
  const auto seen = s.mem.request_seen_at;
  return at ? std::max<TimePoint>(seen, s.now - (s.f.wall - *at)) : seen;
}

// Hands a standby cluster over. It may be promoted immediately afterwards, and the external server
// may be gone by then. So the next leader must have everything that this server has received.
bool hand_standby_over(Plan& plan) {
  // Use only a WAL position that was observed after the request and after its scheduled time.
  const auto begun = due_since(plan);
  if (plan.node->observed_at < begun) {
    plan.observe();
    return plan.mention(
        "switchover: reading PostgreSQL's WAL position before giving the lock away");
  }
  const auto candidates = data::find_candidate(plan,
                                               plan.cluster->failover.candidate,
                                               plan.node->end_of_wal_files(),
                                               plan.node->observed_at);
  if (candidates.best != nullptr) {
    if (waits_for_store(plan, candidates.best->node)) return true;
    release(plan, Release::plain);
    return plan.say("switchover: giving the lock of the standby leader away, {} can lead",
                    next_leader(plan, *candidates.best));
  }
  const auto patience = begun + times::lasting_problem(plan.t.loop_wait);
  if (candidates.waiting_for.empty() && plan.now >= patience)
    return refuse(plan, candidates.problems, Outcome::lacks_candidate);
  // Observe PostgreSQL again after a while. After each observation, the members are asked again.
  if (!plan.waits_until(plan.node->observed_at + times::observe_changes) &&
      candidates.waiting_for.empty())
    plan.observe();
  return plan.say(
      "switchover: waiting for a member that has received everything: {}",
      candidates.waiting_for.empty() ? candidates.problems : candidates.waiting_for.str());
}

// Returns why the candidate can't receive the end of this server's log now. Empty if it can. This
// server must not be stopped before: it would have to start again as the primary.
std::string cannot_receive(const Situation& s, const PeerStatus& candidate) {
  if (candidate.busy)
    return fmt::format("the server of {} is being restarted or copied", candidate.node.str());
  // A manual failover permits a candidate that lacks the end of the log.
  if (s.cluster->failover.leader.empty()) return {};
  // Patroni's nodes do not all tell whether they stream. Their `home` is empty.
  const auto* member = s.cluster->member(candidate.node);
  const bool restores = member != nullptr && member->replication_state == "in archive recovery";
  if (candidate.streaming || restores || candidate.home.empty()) return {};
  return fmt::format("{} receives no WAL: check the server that it follows, and its own log",
                     candidate.node.str());
}

// Returns true if the candidate runs Patroni, and would not take the lock yet.
bool waits_for_promise(Plan& plan, const PeerStatus& candidate) {
  const auto bound = plan.mem.patroni_bound_until;
  if (!candidate.home.empty() || !plan.waits_until(bound)) return false;
  return plan.say(
      "switchover: {} runs Patroni, and keeps its failsafe promise to this leader for another "
      "{:.1f}s",
      candidate.node.str(),
      in_seconds(bound - plan.now));
}

}  // namespace

bool waits_for_store(Plan& plan, const NodeName& candidate) {
  // If the network drops large packets, only reads fail, and each renewal clears `store_problem`.
  if (plan.f.read_failed_at != TimePoint{})
    return plan.say("not handing the lock over to {}: this node can't read the store{}{}",
                    candidate.str(),
                    plan.f.store_problem.empty() ? "" : ": ",
                    plan.f.store_problem);
  // A slow read can take retry_timeout.
  if (plan.now >= plan.cluster->read_started + plan.t.retry_timeout + 1s) {
    plan.read_store();
    return plan.mention("reading the store before handing the lock over to {}", candidate.str());
  }
  // The grant of the lock counts as a write, unless the first write of the member key hangs.
  const bool hangs = plan.busy(InFlight::publish) && plan.now >= plan.f.lock_changed_at + 1s;
  const bool just_locked = plan.mem.published_at == TimePoint{} && !hangs;
  const bool published =
      plan.mem.published_session == plan.f.session && plan.now < plan.mem.published_at + 1s;
  if (plan.f.store_answers && (just_locked || published)) return false;
  plan.must_publish = true;
  // Each read clears `store_problem`, so the message omits it. warn_if_refused() logs the error.
  return plan.mention("waiting until the store takes a write, before handing the lock over to {}",
                      candidate.str());
}

void hand_over(Plan& plan, const NodeName& named, HoldMode hold) {
  owned(plan.memory).handover = Handover{.candidate = named, .started = plan.now};
  Task stop{
      .kind = TaskKind::stop,
      .checkpoint_first = true,
      .reason = "the lock is handed over to " + (named.empty() ? "another member" : named.str()),
      .hold = hold};
  for (const auto* member : other_members(plan))
    if (named.empty() ? is_eligible(member->tags) : member->name == named)
      stop.candidates.push_back(member->conn_url);
  plan.start(std::move(stop));
}

bool switchover(Plan& plan) {
  const auto& request = plan.cluster->failover;
  const bool leads = plan.node->accepts_writes() || (plan.leads_standby && plan.node->running());
  if (!plan.lock_held || !leads || !request.requested() || plan.mem.handover) return false;
  if (request.version == plan.mem.served_request) return false;  // fulfilled by our grant
  const auto left = until_switchover(plan);
  if (request.scheduled_at && plan.paused) return false;
  if (left > Duration{}) {
    plan.wake_at(plan.now + left);
    return false;
  }
  if (request.scheduled_at && -left > times::late_schedule(plan.t.loop_wait))
    return refuse(plan, fmt::format("it was scheduled for {:.0f}s ago", in_seconds(-left)));
  if (!request.leader.empty() && request.leader != plan.id.node)
    return refuse(plan, fmt::format("{} does not lead, this node does", request.leader.str()));
  if (request.candidate == plan.id.node) return refuse(plan, "this node is the leader already");
  if (request.candidate.empty() && plan.paused)
    return refuse(plan, "paused, and no candidate is named");

  const auto since = std::max(due_since(plan), plan.mem.started_at);
  // Ask a Patroni node only once during its promise, because one slow answer ends the switchover.
  if (plan.now < plan.mem.patroni_bound_until && !plan.leads_standby && !plan.disk_hangs()) {
    const auto first = data::find_candidate(plan, request.candidate, Lsn{}, since);
    if (first.best != nullptr && waits_for_promise(plan, *first.best)) return true;
  }
  // The candidate can fail while the switchover waits, so ask it again in each round.
  const auto round = times::round_start(since, times::least_round, plan.now);
  const auto candidates = data::find_candidate(
      plan, request.candidate, data::least_to_lead(plan, plan.node->last_lsn()), round);
  const auto& name = candidates.best != nullptr ? candidates.best->node : candidates.waiting_for;
  if (name.empty()) return refuse(plan, candidates.problems, Outcome::lacks_candidate);
  // While the store fails or hangs, do not log the steps of each round.
  const bool store_in_doubt = plan.f.read_failed_at != TimePoint{} ||
                              plan.mem.published_session.empty() || plan.busy(InFlight::publish);
  if (store_in_doubt && waits_for_store(plan, name)) return true;
  if (candidates.best == nullptr)
    return plan.mention("switchover: asking {} whether it can lead", name.str());
  // The orderly stop would hang. A manual failover is left to the rule makes-room, except in pause.
  if (plan.disk_hangs() && (plan.paused || !request.leader.empty()))
    return refuse(plan,
                  fmt::format("{}. {}`spiloctl failover --candidate {}` does not wait for the disk",
                              plan.disk_problem(),
                              plan.paused ? "Resume the cluster first. Then " : "",
                              candidates.best->node.str()));
  if (plan.disk_hangs())
    return plan.say("manual failover: PostgreSQL is ended soon. {}", plan.disk_problem());
  // There is nothing to stop in a standby cluster, because no client can write here.
  if (plan.leads_standby) return hand_standby_over(plan);
  if (auto why = cannot_receive(plan, *candidates.best); !why.empty()) {
    if (plan.now >= since + times::lasting_problem(plan.t.loop_wait))
      return refuse(plan, std::move(why), Outcome::lacks_candidate);
    ask_again(plan, candidates.best->node, times::observe_changes);
    return plan.say("switchover: waiting for the candidate: {}", why);
  }
  if (waits_for_promise(plan, *candidates.best) || waits_for_store(plan, name)) return true;
  hand_over(plan,
            request.candidate,
            hold_mode(request.no_terminate, request.spare_ddl, request.terminate));
  return plan.say("{}: demoting myself, {} can lead",
                  request.leader.empty() ? "manual failover" : "switchover",
                  next_leader(plan, *candidates.best));
}

// Ends a handover if PostgreSQL still runs, and this node still holds the lock.
bool handover_failed(Plan& plan) {
  if (!plan.mem.handover || !plan.lock_held || plan.node->down()) return false;
  const auto& last = plan.f.last_task;
  owned(plan.memory).handover.reset();
  auto why = last && last->failure ? "PostgreSQL did not stop: " + last->failure->text()
                                   : std::string("PostgreSQL is running again");
  if (!plan.request.requested()) return plan.say("not handing the lock over: {}", why);
  // Otherwise the switchover would begin again before the store has deleted the request.
  plan.settle_request(plan.request.version);
  return refuse(plan, std::move(why));
}

}  // namespace spilo::ha::rules
