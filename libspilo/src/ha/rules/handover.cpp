// The end of a handover: the stopped primary releases the lock once a candidate has its log.
#include "model/keys.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// Before the lock is released, this function records in `sync` that the candidate has every commit.
// With quorum commit, the candidate would otherwise have to ask other voters. A libspilo node could
// also learn this from Term::end, but a Patroni node does not know that field.
bool note_candidate(Plan& plan, const PeerStatus& candidate, Lsn required, TimePoint since) {
  const auto& sync = plan.cluster->sync;
  const bool known = sync.quorum == 0 && sync.names(candidate.node);
  if (!plan.synchronous || known || !data::log_is_complete(plan)) return false;
  const auto probes = probe(plan, other_members(plan), since);
  // Wait only briefly for the answers of the other members: a suspended machine never answers, and
  // clients can't write until there is a new primary.
  if (plan.waits_until(since + times::better_candidate) && !probes.waiting_for.empty())
    return plan.mention("{} has everything; asking {} whether it has everything, too",
                        candidate.node.str(),
                        probes.waiting_for.str());
  SyncState next;
  next.leader = plan.id.node;
  const auto note = [&](const NodeName& node, const std::string& home) {
    if (!home.empty()) next.homes[node] = home.substr(0, home.find('@'));
  };
  note(plan.id.node, plan.node->home);
  for (const auto* peer : probes.answers) {
    if (peer->node != candidate.node &&
        !(sync.names(peer->node) && data::cannot_lead(plan, *peer, required).empty()))
      continue;
    next.voters.push_back(peer->node);
    note(peer->node, peer->home);
  }
  write(plan, InFlight::sync, keys::sync, codec::dump_sync(next), sync.version);
  return plan.mention("handing the lock over: noting that {} has everything", candidate.node.str());
}

// Gives up the handover. The operator's request counts as served, so it is deleted, not repeated.
void call_off(Plan& plan) {
  owned(plan.memory).handover.reset();
  if (plan.request.requested()) plan.settle_request(plan.request.version);
}

// Whether no member can take over, not even with the lag of maximum_lag_on_failover.
bool finds_nobody(Plan& plan, TimePoint since) {
  // A round of questions is longer than the time limit of one question. Otherwise an unreachable
  // member would always seem about to answer.
  const auto round = times::round_start(since, times::least_round, plan.now);
  const auto required = data::least_to_lead(plan, plan.node->checkpoint_end);
  const auto candidates = data::find_candidate(plan, plan.mem.handover->candidate, required, round);
  return candidates.best == nullptr && candidates.waiting_for.empty();
}

// Returns the time at which the named candidate last received WAL, as far as its answers show.
TimePoint last_received(Plan& plan) {
  auto& handover = *owned(plan.memory).handover;
  const auto candidate = plan.f.peers.find(handover.candidate);
  if (candidate != plan.f.peers.end() && candidate->second.lsn > handover.received) {
    handover.received = candidate->second.lsn;
    handover.received_at = candidate->second.asked_at;
  }
  return handover.received_at;
}

// On a full disk, the checkpoint of the handover can crash PostgreSQL. After a restart the server
// might refuse all logins, and could not hand over any more. So release the lock if no commit is
// lost by that.
bool release_after_crash(Plan& plan, TimePoint since) {
  const auto& handover = *plan.mem.handover;
  const auto end = plan.node->flushed;
  if (!handover.disk_full || plan.paused || end == Lsn{}) return false;
  // The election finds a synchronous standby with every acknowledged commit.
  const auto required = plan.synchronous ? data::least_to_lead(plan, end) : end;
  const auto candidates = data::find_candidate(plan, handover.candidate, required, since);
  if (candidates.best == nullptr)
    return !candidates.waiting_for.empty() &&
           plan.mention("asking {} whether it has everything", candidates.waiting_for.str());
  release_with_status(plan);
  return plan.say("handing the lock over: PostgreSQL has crashed on its full disk, and {} can lead",
                  candidates.best->node.str());
}

// No candidate has the whole log, so a handover would lose commits. This server goes on as the
// primary, unless its lock has expired or a release without an answer may have taken effect.
bool resume_after_handover(Plan& plan, const std::string& problems) {
  // `sync` might already name the candidate as the only complete standby. This server could then
  // acknowledge commits that only other standbys have, and the candidate could lead without them.
  const bool sync_known =
      !plan.synchronous || (!plan.busy(InFlight::sync) && plan.may_write_again());
  if (lease::may_open_for_writes(plan) && !sync_known)
    return plan.say(
        "the hand-over failed; reading the synchronous standbys from the store before starting as "
        "the primary again");
  call_off(plan);
  if (!lease::may_open_for_writes(plan)) return false;
  plan.start(Task{.kind = TaskKind::start, .as_primary = true, .reason = "the hand-over failed"});
  return plan.say("hand-over failed, starting as the primary again: {}", problems);
}

}  // namespace

// The server was stopped for a handover. Releases the lock once the candidate has the whole log.
bool handover_release(Plan& plan) {
  if (!plan.mem.handover || !plan.lock_mine || !plan.node->down()) return false;
  const auto& handover = *plan.mem.handover;
  if (handover.unconfirmed) {
    // Do not wait for a standby to receive the end of this log: no standby confirms WAL. The last
    // commits on this server had to wait for a standby, so they were never acknowledged.
    release(plan, Release::plain);
    return plan.say("giving the lock away: no standby confirmed commits here");
  }
  const auto required = plan.node->checkpoint_end;
  const auto since = plan.f.last_task ? plan.f.last_task->finished : plan.now;
  // If the server did not shut down in order, it may not have sent the end of its log.
  if (required == Lsn{}) {
    if (release_after_crash(plan, since)) return true;
    call_off(plan);
    return false;
  }
  auto candidates = data::find_candidate(plan, handover.candidate, required, since);
  // A pause may have begun during the handover. In a pause only a named candidate takes the lock.
  const bool for_nobody = plan.paused && handover.candidate.empty();
  if (for_nobody)
    candidates = data::Candidates{.problems = "the cluster is paused, and no candidate was named"};
  const auto patience = for_nobody ? plan.now : since + times::receive_rest(plan.t.loop_wait);
  if (candidates.best != nullptr) {
    if (plan.now < patience && note_candidate(plan, *candidates.best, required, since)) {
      plan.wake_at(patience);
      return true;
    }
    release_with_status(plan);
    return plan.mention("handing the lock over: {} has everything up to {}",
                        candidates.best->node.str(),
                        spilo::to_text(required));
  }
  if (!candidates.waiting_for.empty())
    return plan.mention("asking {} whether it has everything", candidates.waiting_for.str());
  if (plan.waits_until(patience)) {
    ask_again(plan, handover.candidate, 50ms);
    return plan.mention("waiting for the candidate to receive everything: {}", candidates.problems);
  }
  // A failover request that names no leader permits a candidate that lacks some commits.
  const auto& request = plan.request;
  if (request.requested() && request.leader.empty() && request.candidate == handover.candidate) {
    candidates =
        data::find_candidate(plan, handover.candidate, data::least_to_lead(plan, required), since);
    if (candidates.best != nullptr) {
      release_with_status(plan);
      return plan.say("handing the lock over, as requested: {} lacks {} bytes",
                      candidates.best->node.str(),
                      to_int(required) - std::min(to_int(candidates.best->lsn), to_int(required)));
    }
  }
  return resume_after_handover(plan, candidates.problems);
}

// After a server has shut down, the last archive_command or a slow replica can keep its process
// running for long. A candidate that has the whole log need not wait for the end of this process.
bool release_shut_down(Plan& plan) {
  if (plan.node == nullptr || !plan.node->has_shut_down() || !plan.task_running(TaskKind::stop))
    return false;
  const auto since = plan.mem.shut_down_at;
  const auto& handover = plan.mem.handover;
  if (handover && handover->unconfirmed && plan.lock_mine) {
    plan.kill("it has shut down, but still waits for standbys that do not answer");
    return plan.say(
        "ending PostgreSQL: it has shut down, but still waits for standbys that do not answer");
  }
  // In a pause only a named candidate takes the lock, so release it only if there is one.
  const bool for_others =
      handover ? !plan.paused || !handover->candidate.empty() : plan.f.stop_requested;
  if (plan.lock_mine && for_others) {
    const auto round = times::round_start(since, 1s, plan.now);
    const auto named = handover ? handover->candidate : NodeName();
    const auto required = plan.node->checkpoint_end;
    const auto candidates = data::find_candidate(plan, named, required, round);
    plan.wake_at(round + 1s);
    if (candidates.best != nullptr) {
      if (plan.now < since + 3s && note_candidate(plan, *candidates.best, required, round))
        return true;
      release_with_status(plan);
      return plan.say(
          "handing the lock over: {} has everything up to {}. PostgreSQL has shut down here, and "
          "only archives or sends its last WAL",
          candidates.best->node.str(),
          spilo::to_text(required));
    }
  }
  // A server that has shut down gets 60 s to send the rest of its log to replicas that lag. Then it
  // is killed or its lock is released, so that the cluster gets a primary again. The remaining WAL
  // is archived when the server comes back. If this server can go on as the primary, the limit is
  // only 10 s. This is so in a switchover, or if no member can take over.
  const bool may_go_on = handover && plan.lock_mine && plan.f.guard_ready && !plan.f.stop_requested;
  const bool goes_on = may_go_on && (!plan.request.leader.empty() || finds_nobody(plan, since));
  const auto& outside = plan.f.task->task.upstream;
  const bool demotes = outside.remote;
  auto needed = std::max(since, plan.mem.released_at) + (goes_on ? 10s : 60s);
  // The candidate of a manual failover may lack some commits. So do not wait for a candidate that
  // receives nothing.
  if (may_go_on && plan.request.requested())
    needed = std::min(needed, std::max(since, last_received(plan)) + 10s);
  // If the other site gets WAL only from the archive, it needs everything that is archived now.
  if (demotes && outside.conn_url.empty()) return false;
  if (plan.waits_until(needed)) return false;
  constexpr auto archives = "it has shut down, but still waits for its archiver";
  if (demotes) {
    // The task goes on: it asks the external server whether it has the whole log.
    plan.kill(archives, false);
    return plan.say("ending PostgreSQL: {}", archives);
  }
  if (plan.f.stop_requested && !plan.lock_mine) return false;
  if (plan.f.stop_requested) {
    release_with_status(plan);
    return plan.say(
        "giving the lock away: PostgreSQL has shut down, and only archives or sends its last WAL");
  }
  plan.kill(archives);
  return plan.say("ending PostgreSQL: {}", archives);
}

void end_handover(Update& u) {
  owned(u.memory).handover.reset();
}

}  // namespace spilo::ha::rules
