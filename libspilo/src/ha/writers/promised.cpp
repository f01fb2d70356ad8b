// A leader that may lead without the store, on the promises of this node or of other members.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Whether the last leader might still lead without the store, because the members listed in
// `failsafe` have promised not to take the lock.
bool failsafe_counts(const Situation& s) {
  return failsafe_is_kept(s) && !s.cluster->term.released;
}

// Whether the last leader is gone, and its lock was revoked while its session lives. The election
// then skips the rest of that leader's lease, up to a ttl from now, and relies on the fence. A
// promise from before this agent's start ends earlier, so it adds no time to that lease.
bool revocation_covers_promises(const Situation& s) {
  return !s.restored && may_revoke(s) && key_of_revoked_leader(s) != nullptr &&
         s.forgotten_promises_end() <= s.mem.lease_may_last;
}

// Returns the node that has led after `question.leader`. Empty: this node knows of none.
NodeName successor(const Situation& s, const FailsafeQuestion& question) {
  if (s.cluster == nullptr || s.restored) return {};
  const auto& term = s.cluster->term;
  // The sender was granted the lock after our last read of the store, so we know of no later
  // leader.
  if (question.term > term.number) return {};
  // Another node was granted the lock after the sender. The sender might not know this, for example
  // because its machine was suspended.
  if (question.term != 0 && question.term < term.number && term.holder != question.leader)
    return term.holder.empty() ? s.mem.last_leader : term.holder;
  // Patroni's leaders do not write the key `term`, so consider the last leader that this node has
  // seen, too.
  const auto& last = s.leader_other ? s.cluster->leader->holder : s.mem.last_leader;
  return last == question.leader ? NodeName() : last;
}

}  // namespace

bool overrides_failsafe(const Situation& s) {
  const auto& request = s.request;
  // A request from the time when a leader held the lock does not say that its server is stopped.
  const bool says_stopped = request.leader.empty() && request.led_by.empty();
  return failsafe_counts(s) && says_stopped && !request.candidate.empty() &&
         !s.cluster->failsafe->contains(request.candidate);
}

// In failsafe mode, a leader that does not reach the store relies on the promises of the members
// listed in `failsafe`. A node that is not listed was never asked for a promise, and an agent that
// has just started may have forgotten its own. Such a node waits until every listed member has
// answered that it does not lead.
bool may_lead_elsewhere(Inquiry& s) {
  if (!s.unlocked || s.standby != nullptr || !(s.is_replica() || data::can_resume(s))) return false;
  // A node that must not lead asks, too, if its fence would block such a leader.
  if ((s.id.tags.nofailover && !data::owes_fence(s)) || !failsafe_counts(s)) return false;
  const bool listed = s.cluster->failsafe->contains(s.id.node);
  if (overrides_failsafe(s) && s.request.candidate == s.id.node) return false;
  const auto remembers = s.forgotten_promises_end();
  if (listed && s.now >= remembers) return false;

  auto others = listed_in_failsafe(s);
  if (listed && revocation_covers_promises(s))
    std::erase_if(others, [&](const Member& member) { return member.name == last_leader(s); });
  const auto probes = probe_now(s, others);
  // Name a member that stays silent, rather than one whose next answer is on its way.
  std::ranges::stable_partition(others, [&](const Member& member) {
    const auto last = s.f.peers.find(member.name);
    return last == s.f.peers.end() || !last->second.answered;
  });
  const auto* silent = silent_one(others, probes);
  if (silent == nullptr) return false;
  if (listed) s.wake_at(remembers);
  if (listed && is_suspicious(s))
    return s.ask("no node leads; checking whether {} is gone", last_leader(s).str());
  return s.say_as(
      listed ? Outcome::declines_lock : Outcome::needs_leader,
      "not taking the lock: {} has not confirmed that it no longer leads. {}",
      silent->name.str(),
      listed
          ? std::string("This agent has just started or was cut off from the store, and does not "
                        "know yet whether that member leads")
          : fmt::format(
                "This node is not listed in failsafe, so the leader does not need its promise. If "
                "{} is certainly stopped, let this node lead: `spiloctl failover --candidate {}`",
                silent->name.str(),
                s.id.node.str()));
}

TimePoint last_promise_over(const Situation& s) {
  return std::max({s.mem.unlocked_since, s.mem.named_since, s.mem.promise_reported_at}) +
         s.longest_lease();
}

bool named_beside_leader(Inquiry& s, Writable<Memory> memory) {
  const bool unlisted = overrides_failsafe(s);
  if (!unlisted && (!s.paused || s.cluster->term.released)) return false;
  const auto others = unlisted ? listed_in_failsafe(s) : std::vector<Member>();
  const auto probes = unlisted ? probe_now(s, others) : probe(s, other_members(s), round_began(s));
  for (const auto* peer : probes.answers)
    if (runs_as_primary(*peer))
      return s.advise(
          "named to lead, but {} answers that it runs as the primary: it leads without the "
          "lock. Stop it first",
          peer->node.str());
  // The leader relies on a promise even after the member that gave it has failed or restarted.
  const auto promised = std::ranges::find_if(probes.answers, &PeerStatus::promised);
  if (promised != probes.answers.end()) note_reported_promise(memory, s.now);
  if (!probes.waiting_for.empty())
    return s.say("named to lead; asking {} whether it still leads", probes.waiting_for.str());
  const auto* silent = silent_one(others, probes);
  if (silent == nullptr) return false;
  // The operator may be wrong: perhaps only this node does not reach the leader.
  if (promised != probes.answers.end())
    return s.advise(
        "named to lead, but a leader that does not reach the store relies on the failsafe "
        "promise of {}. This leader is probably {}, which does not answer here. Stop it first",
        (*promised)->node.str(),
        silent->name.str());
  const auto over = last_promise_over(s);
  if (!s.waits_until(over)) return false;
  return s.say("named to lead; {} does not answer, and may lead without the store for {:.1f}s",
               silent->name.str(),
               in_seconds(over - s.now));
}

const NodeName* promised_leader(const Situation& s) {
  if (s.id.plant.no_promise_check) return nullptr;
  const auto& term = s.cluster->term;
  for (const auto& [leader, promise] : s.mem.promises) {
    // Once the leader has released the lock, our promise to it no longer applies. But ignore a
    // release that is older than the promise: a store that was restored from a backup can show an
    // old release again. If the leader has taken the lock again since our last read, our own
    // request for the lock fails, because it requires `term` to be unchanged.
    const bool released = term.released_by(leader) && term.number >= promise.term;
    if (s.now < promise.until && !released) return &leader;
  }
  return nullptr;
}

void note_address(Update& u, const FailsafeQuestion& question) {
  const auto& term = u.f.cluster->term;
  if (u.f.node && u.f.node->streaming) return;
  if (question.leader != term.holder || question.term < term.number) return;
  owned(u.memory).address_heard = question.conn_url;
  owned(u.memory).address_heard_in = term.version;
}

void note_reported_promise(Writable<Memory> memory, TimePoint now) {
  owned(memory).promise_reported_at = now;
}

std::string give_promise(const Situation& s,
                         Writable<Memory> memory,
                         const FailsafeQuestion& question) {
  // This node can't promise to leave the lock alone if it leads or is just taking the lock. If it
  // has not read the store for long, the lock still seems to be its own. A question from a later
  // grant shows that it is not.
  const bool lock_mine =
      s.lock_mine && !s.lock_is_old() &&
      (question.term <= s.cluster->term.number || s.now < safe_until(s.id, s.f, s.mem));
  if (s.writable || lock_mine || s.busy(InFlight::acquire)) return "Running as a leader";
  if (const auto next = successor(s, question); !next.empty()) return next.str() + " has led since";
  if (data::has_left_grant(s, question.term)) return "This standby has voted for a new leader";
  auto& promise = owned(memory).promises[question.leader];
  promise.given = s.now;
  // The leader relies on the ttl in its question, which can be longer than the one that this node
  // has read. So promise for the longer of the two. A new promise never shortens an earlier one.
  // A Patroni leader sends no ttl, and relies on its own.
  const auto asked_for = question.ttl > Duration{} ? question.ttl : s.patroni_ttl();
  promise.until = std::max(promise.until, s.now + std::max(s.t.ttl, asked_for));
  // The leader can have a newer grant than this node has read.
  promise.term = std::max(question.term, s.cluster != nullptr ? s.cluster->term.number : 0);
  promise.conn_url = question.conn_url;
  return {};
}

bool keeps_promise(Inquiry& s) {
  const auto* leader = s.unlocked ? promised_leader(s) : nullptr;
  if (leader == nullptr) return false;
  const auto until = s.mem.promises.at(*leader).until;
  s.wake_at(until);
  return s.decline(
      "not taking the lock: {} leads without the store, and this node has promised not to take the "
      "lock for another {:.1f}s",
      leader->str(),
      in_seconds(until - s.now));
}

}  // namespace spilo::ha::writers
