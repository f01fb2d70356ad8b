// Rules for a leader key that might come from a backup of the store.
#include "rules/rules.hpp"

namespace spilo::ha {
namespace {

// A standby leader gets its lock without the checks for a primary that a restored store has
// forgotten. So this lock does not permit a promotion.
bool leaves_promotion_to_election(Plan& plan) {
  if (!plan.restored || !plan.lock_mine || plan.lock_is_old() || plan.writable) return false;
  const auto& held = *plan.cluster->leader;
  if (plan.outside != nullptr || !plan.cluster->term.follows_outside ||
      held.version != plan.mem.restored_leader)
    return false;
  release(plan, Release::key_only);
  return plan.say(
      "giving the lock away: the store was restored from a backup, and this site may have been "
      "promoted since");
}

// Returns true if a member's answer shows that this node must not lead with its old lock now.
bool member_outdates_old_lock(Plan& plan, const Probes& probes) {
  for (const auto* peer : probes.answers) {
    // This member's server was down. Once it runs, a new answer shows how new its data are.
    if (!told_its_data(*peer)) ask_again(plan, peer->node, times::observe_recovery);
    if (runs_as_primary(*peer) || timeline_of_data(plan, *peer) > plan.node->timeline)
      return plan.say("the lock names this node, but {} has led or followed another leader since",
                      peer->node.str());
    // A primary sends only WAL that it has flushed. So if a replica has more WAL than this former
    // primary, the primary's data were replaced by older ones.
    const auto end = plan.node->last_lsn();
    if (!peer->reachable || peer->timeline != plan.node->timeline || end == Lsn{} ||
        peer->lsn <= end)
      continue;
    if (plan.is_primary())
      return give_lock_up(plan,
                          fmt::format("the data of this node end at {}, but {} has received WAL "
                                      "from it up to {}, so they come from a backup or a snapshot",
                                      spilo::to_text(end),
                                      peer->node.str(),
                                      spilo::to_text(peer->lsn)));
    // Before a replica has replayed its own WAL, it does not know how much it has.
    if (plan.node->replays_own_log)
      return plan.say(
          "the lock names this node: waiting until its server has replayed its WAL, because {} may "
          "have more",
          peer->node.str());
    // A replica may only lag. So it can still lead if that member can't.
    return leave_lock_to_election(plan, peer->node.str() + " has more WAL than this replica");
  }
  return false;
}

// In a restored store, waits until each member has told how new its data are. If that lasts, the
// lock from the backup is given back, and the race for the free lock decides.
bool old_lock_awaits_members(Plan& plan, const Probes& probes, TimePoint since) {
  // An agent whose server is down does not tell this.
  for (const auto* peer : probes.answers)
    if (!told_its_data(*peer))
      return plan.say("the restored store names this node, but {} may have newer data",
                      peer->node.str());
  // The backup has no key of a member that was down at that time, or has joined since.
  const auto missing = data::members_to_hear(plan, since);
  return !missing.empty() &&
         plan.say("the restored store names this node, but {} may have newer data", missing);
}

}  // namespace

// Handles a leader key that names this node, although this run of the agent was not granted the
// lock, or its lease has expired since. Either the previous run got the lock, and its PostgreSQL is
// no longer a running primary. Or the store was restored, and another node leads now.
bool lock_of_before(Plan& plan) {
  if (leaves_promotion_to_election(plan)) return true;
  if (!plan.lock_is_old() || plan.writable || plan.paused) return false;
  // A standby leader accepts no writes, so it uses the lock at once. But this node may have got the
  // tag `nofailover` since the backup.
  if (plan.standby != nullptr && !(plan.restored && plan.id.tags.nofailover)) return false;
  if (!plan.is_initialized() || plan.busy(InFlight::acquire)) return false;
  const auto& held = *plan.cluster->leader;
  // The time from which on another node may have led without our knowledge. Older answers of the
  // other members prove nothing: one of them may have taken the lock after it had answered.
  const auto since = std::max({plan.mem.started_at, plan.mem.restored_at, plan.mem.released_at});
  // A leader that the store has forgotten may still have a lease, or rely on this node's promise.
  auto expired = since + plan.longest_lease();
  for (const auto& [leader, promise] : plan.mem.promises)
    expired = std::max(expired, promise.until);
  const bool bound = held.session == plan.f.session;
  if ((bound || plan.restored) && plan.now >= expired) {
    // The leader key is bound to the agent's present session, although this run was not granted the
    // lock. This happens only after a restore of the store, or if a member was silent after our
    // lease had expired. Release the lock: it would never expire, because the agent keeps renewing
    // that session. In a restored store, also release a lock that is bound to an earlier session,
    // and which Consul keeps for another ttl. Another node has newer data if it has led since the
    // backup. The race for a free lock takes this into account.
    release(plan, Release::key_only);
    return plan.say(
        "giving back a lock that may be outdated: the store may have been restored from a backup");
  }
  plan.wake_at(expired);
  // In a restored store, a replica needs an election. It may have missed the demotion of this site,
  // or have got the tag `nofailover` since the backup.
  if (!plan.is_primary() && (!bound || plan.restored))
    return plan.say(
        "the lock names this node, but was not granted to this run of the agent: waiting until it "
        "expires");
  // The files of a stopped standby show only its last restartpoint, not the end of its WAL. So they
  // can't prove that its data are older.
  if (plan.is_primary() || plan.node->has_started())
    if (const auto old = data::older_than_led(plan); !old.empty()) return give_lock_up(plan, old);
  if (plan.heeds(writers::judge(Danger::unasked_after_pause, plan)) ||
      plan.heeds(writers::judge(Danger::promoted_by_hand, plan)))
    return true;
  // This server was a primary before. Ask the other members whether another node has led since.
  const auto others = other_members(plan);
  const auto probes = probe(plan, others, since);
  // Keep what a member on a newer timeline knows of a restore: its agent may stop again.
  for (const auto* peer : probes.answers)
    if (timeline_of_data(plan, *peer) > plan.node->timeline)
      store::note_newer_sync(plan, plan.memory, *peer);
  if (store::doubts_sync(plan, plan.memory) || member_outdates_old_lock(plan, probes)) return true;
  if (!probes.waiting_for.empty())
    return plan.say("the lock names this node; asking {} whether another node has led since",
                    probes.waiting_for.str());
  if (plan.restored && old_lock_awaits_members(plan, probes, since)) return true;
  // `status` lacks the commits since the last heartbeat, so only the members can show that the data
  // are older. In synchronous mode, release the lock if a standby does not report in time.
  const auto starts = std::ranges::find_if(probes.answers, [&](const PeerStatus* peer) {
    const bool counts = !plan.synchronous || plan.cluster->sync.names(peer->node);
    return counts && !told_its_data(*peer) && (peer->starting || peer->has_more);
  });
  if (plan.is_primary() && starts != probes.answers.end() && plan.standby == nullptr) {
    const auto why = (*starts)->node.str() + " has not told its WAL position yet";
    if (plan.waits_until(since + times::own_log / 2))
      return plan.say("the lock names this node, but {}", why);
    // An asynchronous election could lose commits that only this node has.
    if (plan.synchronous) {
      return leave_lock_to_election(plan, why);
    }
  }
  // A member whose question has no answer yet is not in `probes`, but it may lead, too.
  const auto silent = std::ranges::find_if(
      others, [&](const Member* member) { return !probes.has_answer_of(member->name); });
  return silent != others.end() && plan.now < expired &&
         plan.say(
             "the lock names this node, but was not granted to this run of the agent, and {} has "
             "not confirmed that no other node leads: waiting for {:.1f}s",
             (*silent)->name.str(),
             in_seconds(expired - plan.now));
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
  return plan.cluster->leader->session.empty() &&
         plan.now >= plan.mem.restored_at + plan.longest_lease() &&
         plan.say(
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
  const auto until = plan.mem.restored_at + plan.longest_lease();
  if (plan.cluster->read_started >= until || !plan.is_initialized()) return false;
  if (!plan.waits_until(until) && plan.f.read_failed_at == TimePoint{}) plan.read_store();
  if (plan.node->down() && !plan.paused && !plan.backing_off())
    plan.start(Task{.kind = TaskKind::start, .reason = "the store does not know which node leads"});
  return plan.say(
      "the store was restored from a backup and names {} as the leader: waiting for a new grant of "
      "the lock",
      plan.cluster->leader->holder.str());
}

}  // namespace spilo::ha
