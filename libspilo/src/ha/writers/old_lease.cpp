// Which node has led last, and how long its lease may still last.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Whether the last leader's session lives, and its agent has not reported the loss of the lock. An
// agent that can't read the store misses a deleted leader key, and still renews its lease.
bool may_renew_lease(const Situation& s) {
  const auto* key = s.cluster->member(last_leader(s));
  if (key == nullptr || key->imported() || s.cluster->term.released_by(key->name)) return false;
  if (key->role == "primary" || key->role == "promoted") return true;
  // A restored member key has the role from the backup. An idle leader does not write it again.
  if (!s.restored || key->name == s.id.node) return false;
  // A replacement without data, or at another address, could never deny that it leads. Such a
  // replacement has another session than the leader.
  return key->session == s.mem.last_leader_session ||
         (key->role != "uninitialized" && key_of_last_leader(s) != nullptr);
}

// Notes what the holder of the lock reports about its lease.
void note_reported_lease(Update& u, const ClusterView& view, const LeaderKey* before) {
  const auto& holder = view.leader->holder;
  const auto* told = view.member(holder);
  const auto* earlier = before != nullptr ? u.f.cluster->member(holder) : nullptr;
  if (before == nullptr || before->holder != holder) u.memory.lease_told = TimePoint{};
  // Use the rest of the lease that the leader reports only if the report is new: the age of an
  // old one is unknown.
  if (told != nullptr && earlier != nullptr && *told != *earlier && told->lease_left > Duration{})
    u.memory.lease_told = u.now + told->lease_left;
  if (told != nullptr) u.memory.leader_keyless_since = TimePoint{};
  if (told == nullptr && earlier != nullptr) u.memory.leader_keyless_since = u.now;
  // A restore, or a person's key without a session, may have replaced the leader's key. The leader
  // can still renew its lease, so key_was_deleted() must check its member key once this key is
  // gone.
  const bool overwritten =
      (view.leader->session.empty() || u.restored()) && last_leader(view, u.mem) != u.id.node;
  u.memory.lease_may_last = overwritten ? u.now : TimePoint{};
}

// Estimates how long the previous leader can still rely on its lease. A leader key that was not
// released ends with its session, and so with the lease. But if an operator deletes the key or ends
// the session, the leader might not notice that before its lease expires.
void note_lost_key(Update& u, const ClusterView& view, const LeaderKey* before) {
  // This node has never read the leader key of the last grant, for example because its agent has
  // just started. If the leader's member key still calls it a primary, its session lives.
  const auto& term = view.term;
  const bool seen = u.f.cluster && term.number <= u.f.cluster->term.number;
  const auto* unseen = seen || term.holder == u.id.node ? nullptr : view.member(term.holder);
  if (unseen != nullptr && !term.released &&
      (unseen->role == "primary" || unseen->role == "promoted")) {
    const auto ttl = view.config ? view.config->timing.ttl : timing(u.id, u.f).ttl;
    u.memory.lease_may_last = u.now + std::max(ttl, term.ttl);
    return;
  }
  constexpr Duration slack = 500ms;
  const bool early = u.now + slack < u.mem.lease_told;
  if (before == nullptr) {
    // There was no leader key at the previous read, either. If the last leader's member key is gone
    // now, its session may have expired. But an expired session removes both keys at once. If the
    // member key vanishes much later, a person may have deleted it, too.
    const bool together = u.now < u.mem.unlocked_since + slack;
    if (view.member(last_leader(view, u.mem)) == nullptr && !early && together)
      u.memory.lease_may_last = TimePoint{};
    return;
  }
  const auto* owner = view.member(before->holder);
  const bool session_lives =
      owner != nullptr && !before->session.empty() && owner->session == before->session;
  const auto keyless = std::exchange(u.memory.leader_keyless_since, TimePoint{});
  const bool apart = keyless != TimePoint{} && u.now >= keyless + slack;
  const bool expired = !session_lives && !early && !apart;
  if (before->holder == u.id.node || term.released_by(before->holder) || expired) return;
  u.memory.lease_may_last =
      u.now + std::max({timing(u.id, u.f).ttl, term.ttl, u.mem.lease_told - u.now});
}

}  // namespace

bool key_was_deleted(Inquiry& s) {
  const auto until = s.mem.lease_may_last;
  if (s.id.plant.no_expiry_wait) return false;
  if (!s.unlocked || until == TimePoint{} || s.standby != nullptr) return false;
  const auto* denial = agents_denial(s);
  if (s.now >= until) {
    // An agent reports failed reads only after a ttl, so an earlier answer does not show them.
    const bool gave_up = denial != nullptr &&
                         (denial->reachable || (!denial->read_failed && denial->asked_at >= until));
    if (!may_renew_lease(s) || gave_up || s.id.plant.no_renewal_check) return false;
    s.wake_at(round_began(s) + round_of(s));
    s.interim = awaits_next_denial(s);
    return s.say(
        "not taking the lock: the lock of {} was deleted, but its session still lives, and that "
        "node may still be a primary. If this lasts, that node may be unable to read the store. "
        "Then stop its agent",
        last_leader(s).str());
  }
  const bool standby = (denial != nullptr && denial->reachable) ||
                       s.f.last_primary_denied_at >= s.mem.unlocked_since;
  // A server that is being promoted still answers that it is a standby.
  const auto last = s.f.known_members.find(last_leader(s));
  const bool promoted = last != s.f.known_members.end() && last->second.role == "promoted";
  if (standby && !promoted) return false;
  // A Patroni leader deletes its key in an orderly stop, too, and does not note this in `term`. So
  // for such a leader it is enough that its server was not found.
  const bool answered = last_primary_asked(s) && !s.busy(InFlight::ask_last_primary);
  const bool runs_patroni = s.cluster->term.holder != last_leader(s);
  if (runs_patroni && answered && !s.f.last_primary_instead.empty()) return false;
  s.wake_at(until);
  if (runs_patroni && !answered)
    return s.ask("no node leads; asking the last leader's PostgreSQL whether it takes writes");
  s.interim = awaits_next_denial(s);
  return s.say(
      "not taking the lock: the lock of {} was deleted before its lease expired, by its agent or "
      "by a person. {} does not run as a standby and may still lead for {:.1f}s. Deleting keys "
      "does not speed up a failover. Use `spiloctl failover --candidate {}`: it takes effect as "
      "soon as that is safe",
      last_leader(s).str(),
      last_leader(s).str(),
      in_seconds(until - s.now),
      s.id.node.str());
}

TimePoint lost_leases_end(const Situation& s) {
  const auto emptied_at = store::store_is_blank(s) ? s.mem.unlocked_since : TimePoint{};
  const auto reset_at = std::max(emptied_at, s.mem.restored_at);
  return reset_at == TimePoint{} ? reset_at : reset_at + s.longest_lease();
}

bool may_have_lost_lease(Inquiry& s) {
  // The leader of a standby cluster accepts no writes, so it can take the lock immediately.
  if (!s.unlocked || s.standby != nullptr || s.mem.bootstrapped_here) return false;
  const auto until = lost_leases_end(s);
  if (!s.waits_until(until)) return false;
  return s.say("not taking the lock yet: the store {}. An old lease may last for another {:.1f}s",
               s.restored ? "was restored from a backup" : "has no record of a leader",
               in_seconds(until - s.now));
}

void note_new_session(Update& u) {
  if (!u.f.session.empty() || u.now >= u.f.lease_end || !u.f.cluster) return;
  const auto& view = *u.f.cluster;
  const auto ttl = std::max(timing(u.id, u.f).ttl, view.term.ttl);
  u.memory.lease_told = u.now + ttl;  // for a leader key that vanishes later: see note_lost_key()
  const auto& last = last_leader(view, u.mem);
  if (!view.leader && !last.empty() && last != u.id.node && !view.term.released_by(last))
    u.memory.lease_may_last = std::max(u.mem.lease_may_last, u.mem.unlocked_since + ttl);
}

void note_lease(Update& u, const ClusterView& view) {
  const auto* before = u.f.cluster && u.f.cluster->leader ? &*u.f.cluster->leader : nullptr;
  view.leader ? note_reported_lease(u, view, before) : note_lost_key(u, view, before);
  if (!u.f.cluster || view.term.number <= u.f.cluster->term.number) return;
  const auto& holder = view.term.holder;
  // Another node has led since our previous read, and is gone again. This agent did not see that
  // leader, because it was suspended or cut off from the store.
  if (!view.leader && !holder.empty() && holder != u.id.node) u.memory.last_leader = holder;
  // A new grant has our name. If another machine got it, only `term` tells where that machine is.
  if (holder == u.id.node && !u.restored()) u.memory.last_leader = NodeName();
}

void note_forgotten_leader(Update& u, const NodeName& leader) {
  if (u.mem.last_leader.empty() && leader != u.id.node) u.memory.last_leader = leader;
}

void forget_leader_session(Update& u) {
  u.memory.last_leader_session = SessionId{};
}

void note_leader(Update& u, const ClusterView& view) {
  // After a restore from a backup, the leader key may name an old leader. Then keep the later
  // leader that this node remembers.
  const bool other = view.leader && view.leader->holder != u.id.node;
  if (other && !u.restored() && !store::names_no_leader(u, view)) {
    u.memory.last_leader = view.leader->holder;
    u.memory.last_leader_session = view.leader->session;
  }
  std::erase_if(u.memory.promises, [&](const auto& given) {
    const auto& [leader, promise] = given;
    const bool replaced = view.term.number > promise.term && view.term.holder != leader;
    return u.now >= promise.until || (replaced && view.read_started >= promise.given);
  });
}

void note_grant(Update& u) {
  u.memory.last_leader = NodeName();
  u.memory.promises.clear();
}

}  // namespace spilo::ha::writers
