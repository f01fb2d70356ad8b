// Which node has led last, and how long its lease may still last.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Notes what the holder of the lock reports about its lease.
void note_reported_lease(Update& u, const ClusterView& view, const LeaderKey* before) {
  const auto& holder = view.leader->holder;
  const auto* told = view.member(holder);
  const auto* earlier = before != nullptr ? u.f.cluster->member(holder) : nullptr;
  if (before == nullptr || before->holder != holder) owned(u.memory).lease_told = TimePoint{};
  // Use the rest of the lease that the leader reports only if the report is new: the age of an
  // old one is unknown.
  if (told != nullptr && earlier != nullptr && *told != *earlier && told->lease_left > Duration{})
    owned(u.memory).lease_told = u.now + told->lease_left;
  owned(u.memory).lease_may_last = TimePoint{};
}

// Estimates how long the previous leader can still rely on its lease. A leader key that was not
// released ends with its session, and so with the lease. But if an operator deletes the key or ends
// the session, the leader might not notice that before its lease expires.
void note_lost_key(Update& u, const ClusterView& view, const LeaderKey* before) {
  constexpr Duration slack = 500ms;
  const bool early = u.now + slack < u.mem.lease_told;
  if (before == nullptr) {
    // There was no leader key at the previous read, either. If the last leader's member key is gone
    // now, its session may have expired. But an expired session removes both keys at once. If the
    // member key vanishes much later, a person may have deleted it, too.
    const bool together = u.now < u.mem.unlocked_since + slack;
    if (view.member(last_leader(view, u.mem)) == nullptr && !early && together)
      owned(u.memory).lease_may_last = TimePoint{};
    return;
  }
  const auto* owner = view.member(before->holder);
  const bool session_lives =
      owner != nullptr && !before->session.empty() && owner->session == before->session;
  const bool expired = !session_lives && !early;
  const auto& term = view.term;
  if (before->holder == u.id.node || term.released_by(before->holder) || expired) return;
  owned(u.memory).lease_may_last =
      u.now + std::max({timing(u.id, u.f).ttl, term.ttl, u.mem.lease_told - u.now});
}

}  // namespace

bool key_was_deleted(Inquiry& s) {
  const auto until = s.mem.lease_may_last;
  if (s.id.plant.no_expiry_wait) return false;
  if (!s.unlocked || s.now >= until || s.standby != nullptr) return false;
  const auto free_at = revoked_lock_free_at(s);
  if (!s.waits_until(free_at)) return false;
  const auto* denial = agents_denial(s);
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
  if (free_at != TimePoint::max() || is_suspicious(s))
    return s.ask("no node leads; checking whether {} is gone", last_leader(s).str());
  s.interim = awaits_next_denial(s);
  return s.decline(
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
  owned(u.memory).lease_told =
      u.now + ttl;  // for a leader key that vanishes later: see note_lost_key()
  const auto& last = last_leader(view, u.mem);
  if (!view.leader && !last.empty() && last != u.id.node && !view.term.released_by(last))
    owned(u.memory).lease_may_last = std::max(u.mem.lease_may_last, u.mem.unlocked_since + ttl);
}

void note_lease(Update& u, const ClusterView& view) {
  const auto* before = u.f.cluster && u.f.cluster->leader ? &*u.f.cluster->leader : nullptr;
  view.leader ? note_reported_lease(u, view, before) : note_lost_key(u, view, before);
  if (!u.f.cluster || view.term.number <= u.f.cluster->term.number) return;
  const auto& holder = view.term.holder;
  // Another node has led since our previous read, and is gone again. This agent did not see that
  // leader, because it was suspended or cut off from the store.
  if (!view.leader && !holder.empty() && holder != u.id.node) owned(u.memory).last_leader = holder;
  // A new grant has our name. If another machine got it, only `term` tells where that machine is.
  if (holder == u.id.node && !u.restored()) owned(u.memory).last_leader = NodeName();
}

void note_forgotten_leader(Update& u, const NodeName& leader) {
  if (u.mem.last_leader.empty() && leader != u.id.node) owned(u.memory).last_leader = leader;
}

void note_leader(Update& u, const ClusterView& view) {
  // After a restore from a backup, the leader key may name an old leader. Then keep the later
  // leader that this node remembers.
  const bool other = view.leader && view.leader->holder != u.id.node;
  if (other && !u.restored() && !store::names_no_leader(u, view))
    owned(u.memory).last_leader = view.leader->holder;
  std::erase_if(owned(u.memory).promises, [&](const auto& given) {
    const auto& [leader, promise] = given;
    const bool replaced = view.term.number > promise.term && view.term.holder != leader;
    return u.now >= promise.until || (replaced && view.read_started >= promise.given);
  });
}

void note_grant(Update& u) {
  owned(u.memory).last_leader = NodeName();
  owned(u.memory).promises.clear();
}

}  // namespace spilo::ha::writers
