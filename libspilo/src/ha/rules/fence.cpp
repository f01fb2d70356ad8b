// The steps around an election in a synchronous mode: a voter revokes the lock of a leader that is
// gone or silent, the standbys fence themselves, and the winner fetches the WAL that it lacks.
#include "model/keys.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// Whether this standby can continue its WAL with that of another standby on its timeline.
bool may_fetch_wal(const Situation& s) {
  const auto& node = *s.node;
  const auto& term = s.cluster->term;
  if (!s.synchronous || s.paused || term.holder.empty() || !node.can_fence) return false;
  // PostgreSQL connects to an upstream only after it has replayed the WAL that it has.
  if (!s.server_answers() || node.replay_paused || node.delays_replay || s.id.tags.nostream)
    return false;
  // In these cases one timeline number can stand for two histories.
  if (term.follows_outside || s.mem.own_history || store::needs_leader_to_compare(s)) return false;
  // In these cases any further WAL is not the last leader's.
  return !data::has_whole_log(s) && !data::on_old_timeline(s);
}

// Returns the standby with the longest continuation of this server's WAL. Null: there is none.
const PeerStatus* furthest_standby(const Situation& s, const Probes& probes) {
  const PeerStatus* furthest = nullptr;
  for (const auto* peer : probes.answers) {
    if (!peer->reachable || !peer->in_recovery || peer->timeline != s.node->timeline) continue;
    const auto& member = s.f.known_members.at(peer->node);
    if (member.conn_url.empty() || !member.own_history.empty()) continue;
    const auto end = furthest != nullptr ? furthest->lsn : s.node->end_of_wal_files();
    if (peer->lsn > end && data::is_ahead(s, *peer)) furthest = peer;
  }
  return furthest;
}

void start_fence(Plan& plan, std::string reason) {
  plan.start(Task{
      .kind = TaskKind::follow, .reason = std::move(reason), .fences = plan.cluster->term.number});
}

bool has_fetched(const Situation& s) {
  const auto* last = s.last_task(TaskKind::follow);
  return last && last->task.fences == s.cluster->term.number && last->task.fetches_until != Lsn{};
}

}  // namespace

// A living leader takes its key again with a new grant, which ends the suspicion. The leader's
// member key stays until the next grant: without it, an agent would take the lease for expired.
bool revoke_lock(Plan& plan) {
  if (!plan.leader_other || !plan.is_voter() || !writers::may_revoke(plan)) return false;
  const auto& leader = *plan.cluster->leader;
  if (leader.holder != plan.cluster->term.holder) return false;
  if (plan.may_write_again())
    plan.emit_once(InFlight::revoke,
                   EraseKey{.kind = InFlight::revoke, .key = keys::leader, .at = leader.version});
  return plan.say(
      "revoking the lock of {}: {}", leader.holder.str(), writers::evidence_for_revocation(plan));
}

// A voter that must not lead fences itself, too. So this rule comes before those that exclude it.
bool fence_standby(Plan& plan) {
  if (!plan.unlocked || !plan.is_replica() || !data::owes_fence(plan)) return false;
  // A fence would block the commits of a leader that goes on. A later rule names the reason.
  if (plan.heeds(writers::rule_out(plan))) return false;
  const auto& term = plan.cluster->term;
  const auto* last = plan.last_task(TaskKind::follow);
  const bool tried = last != nullptr && last->task.fences == term.number;
  const bool pauses = tried && plan.waits_until(last->finished + 1s);
  if (pauses && (!last->failure || plan.named_in_failover())) return false;

  if (!pauses) start_fence(plan, "a standby stops receiving WAL before it votes");
  if (tried && last->failure)
    return plan.decline("this standby gives no vote, because it can't stop receiving WAL: {}",
                        last->failure->text());
  return plan.say(
      "fencing: stopping the WAL receiver, to confirm no further commit of {}, the leader of term "
      "{}",
      term.holder.str(),
      term.number);
}

// A gated leader answers for one answer lease after it has written WAL that the voters confirm. The
// winner of an election has all such WAL, so it waits as long after its own WAL has last grown. A
// fetch comes after this wait, and brings no confirmed WAL.
bool awaits_last_answers(Plan& plan) {
  const auto& sync = plan.cluster->sync;
  if (!sync.gated || sync.leader == plan.id.node || !data::elects_with_fence(plan)) return false;
  if (has_fetched(plan) || plan.id.plant.no_answer_lease) return false;
  // A winner that is no voter has no fence yet, so its WAL could still grow.
  const bool is_fenced = data::completed_fence(plan.f) == plan.cluster->term.number;
  if (!is_fenced && !plan.is_voter() && plan.node->can_fence) {
    const auto* failed = plan.failed_task(TaskKind::follow);
    if (failed == nullptr || !plan.waits_until(failed->finished + 1s))
      start_fence(plan, "a standby stops receiving WAL before it leads");
    return plan.say("fencing: stopping the WAL receiver before this node takes the lock");
  }
  const auto lease = times::answer_lease + times::clock_difference(times::answer_lease);
  // The leader may not know such a member, and may have renewed its lease until the votes.
  const auto fenced_at = is_fenced && !plan.is_voter() ? plan.f.last_task->finished : TimePoint{};
  return plan.waits_until(std::max(plan.f.wal_came_before, fenced_at) + lease) &&
         plan.mention("no node leads; waiting until {} can answer no client", sync.leader.str());
}

// A standby with more WAL than the new leader needs a rewind before it can confirm commits. No
// acknowledged commit is in that WAL, so one attempt is enough. It comes before the grant, which
// records where this server's WAL ends.
bool fetch_missing_wal(Plan& plan, const Probes& probes) {
  const auto grant = plan.cluster->term.number;
  if (has_fetched(plan) || plan.busy(InFlight::acquire)) return false;
  const auto* source = may_fetch_wal(plan) ? furthest_standby(plan, probes) : nullptr;
  if (source == nullptr) return false;

  plan.start(Task{.kind = TaskKind::follow,
                  .upstream = {.name = source->node,
                               .conn_url = plan.f.known_members.at(source->node).conn_url},
                  .reason = "another standby has more WAL",
                  .fences = grant,
                  .fetches_until = source->lsn});
  return plan.say("fetching WAL up to {} from {}, which would otherwise need a rewind",
                  spilo::to_text(source->lsn),
                  source->node.str());
}

// An agent that ends during a fetch leaves its stream behind, which confirms no commit. If the
// source leads now, is_unmatched() would take that stream for one whose history was compared.
bool end_abandoned_fetch(Plan& plan) {
  const auto& node = *plan.node;
  if (node.fenced_in == 0 || !streams_for_fetch(node)) return false;
  const auto* failed = plan.failed_task(TaskKind::follow);
  if (failed != nullptr && plan.waits_until(failed->finished + 1s))
    return plan.say("could not end an interrupted fetch of WAL: {}", failed->failure->text());

  plan.start(Task{.kind = TaskKind::follow,
                  .reason = "a fetch of WAL was interrupted",
                  .fences = node.fenced_in});
  return plan.say("fencing: ending the stream of an interrupted fetch of WAL");
}

// A standby whose vote was not needed can still stream from the old primary. It could then get WAL
// beyond the start of the new timeline after its position was checked: see is_unmatched().
bool leave_old_primary(Plan& plan) {
  const auto& term = plan.cluster->term;
  const auto& node = *plan.node;
  const bool replaced = term.number > 1 && node.timeline < data::timeline_of_holder(term);
  if (!plan.synchronous || plan.paused || !replaced) return false;
  const auto* last = plan.last_task(TaskKind::follow);
  if (!node.streaming || !node.can_fence || (last && last->task.fences != 0)) return false;
  plan.start(Task{.kind = TaskKind::follow,
                  .reason = "its upstream may send WAL that the new leader lacks",
                  .fences = term.number - 1});
  return plan.say("fencing: this standby still streams, and must stop before it follows {}",
                  term.holder.str());
}

}  // namespace spilo::ha::rules
