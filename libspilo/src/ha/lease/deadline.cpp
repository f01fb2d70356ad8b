// Until when this node may lead, and when the guard must end its server.
#include "lease/lease.hpp"

namespace spilo::ha {
namespace lease {
namespace {

constexpr Duration long_lease = 1min;

bool lock_has_our_session(const Identity& id, const Facts& f) noexcept {
  return lock_has_our_name(id, f) && f.cluster->leader->session == f.session;
}

// True while this node creates a new cluster. The cluster has no lock yet, and the claim on
// `initialize` takes the place of the lock.
bool creating_cluster(const Identity& id, const Facts& f, const Memory& mem) noexcept {
  return mem.bootstrapped_here && !lock_has_our_name(id, f);
}

// Whether a pause has switched off the fencing of this node. After the pause, the other members
// wait for a silent leader only if `status` names it: see leader_was_paused(). So the lease applies
// until then.
bool is_unfenced(const Identity& id, const Facts& f, const Memory& mem) noexcept {
  if (!store::is_paused(f)) return false;
  if (mem.pause_told || (f.node && !server::may_be_writable(f))) return true;
  const auto& cluster = *f.cluster;
  // The guard's deadline is the lease of the previous run, even if that run had another name. An
  // agent reads the store first, and learns this deadline only when it adopts the guard.
  const bool knows_guard = f.guard_ready || f.node;
  const bool inherits_lease = !knows_guard || f.guard_deadline != TimePoint{};
  // An agent that has just started has no lease of its own, and has not seen its server yet.
  // Without a leader key, the previous run may have led on promises.
  const bool had_lease = cluster.leader ? cluster.leader->holder == id.node : !f.node;
  const bool has_lease = had_lease || safe_until(id, f, mem) != TimePoint{};
  const bool has_grant = cluster.term.holder == id.node && !cluster.term.released;
  const bool leads = inherits_lease || (has_lease && has_grant);
  const bool named = cluster.status.paused == id.node && !mem.pause_withdrawn;
  return !leads || (named && knows_guard);
}

// guard_deadline() for a server that does not accept writes now.
std::optional<TimePoint> deadline_of_replica(const Identity& id,
                                             const Facts& f,
                                             TimePoint end,
                                             bool standby) noexcept {
  const bool unusable = f.node->data_dir == NodeView::DataDir::unusable;
  // An agent that is ending starts no server. If it can't release the lock, a watchdog device must
  // not reset the machine.
  const bool stays_down = f.stop_requested && !f.task && f.node->down() && !unusable;
  if (!standby && !(stays_down && f.node_current())) {
    const bool lock_mine = lock_has_our_name(id, f);
    // A replica that holds the lock is about to be promoted, so arm the guard before the promotion.
    // When the deadline has passed, this node no longer promotes the replica, which may keep
    // running.
    if (lock_mine && f.now < end) return end;
    // The lock might have been granted to the previous run of the agent, whose promotion might
    // still be running. So the guard keeps the deadline of that run. It also does so if this agent
    // can't read the data directory, and so can't tell whether a server runs there.
    const bool of_before =
        !f.cluster || (lock_mine && f.cluster->leader->version != f.lock_granted);
    if (of_before && (f.node->alive() || unusable)) return std::nullopt;
  }
  // An old observation is no reason to disarm the guard, because a task might have made the server
  // a primary since.
  return f.node_current() ? std::optional(TimePoint{}) : std::nullopt;
}

}  // namespace

Duration long_lease_margin(Duration length) noexcept {
  return times::clock_difference(std::max(length, long_lease) - long_lease);
}

Duration length_of_lease(const Identity& identity, const Facts& facts) noexcept {
  const auto ttl = timing(identity, facts).ttl;
  return facts.session_granted > Duration{} ? std::min(ttl, facts.session_granted) : ttl;
}

Duration lease_margin(const Identity& identity, const Facts& facts) noexcept {
  // Our session might still have an older, longer ttl. Then use that one, because clocks drift
  // further apart during a longer lease.
  const auto ttl = std::max(timing(identity, facts).ttl, facts.session_granted);
  if (identity.plant.no_lease_margin) return -ttl;
  return times::clock_difference(std::min(ttl, long_lease)) + identity.hard_stop +
         facts.watchdog_margin;
}

bool outlives_grant(const Situation& s) {
  const bool forgotten = s.restored && s.mem.last_term.number > s.cluster->term.number;
  // A pause has no deadline. Then it is enough that this node knows of no later grant than its own.
  const bool lasts = s.unfenced() ? s.mem.last_term.number >= s.mem.newest_grant
                                  : s.now < s.deadline.value_or(TimePoint{});
  return forgotten && s.writable && s.mem.was_primary && lasts;
}

bool may_open_for_writes(const Situation& s) {
  // In pause the guard has no deadline. Then the end of the session shows how long the lock is
  // ours.
  const auto until = s.paused ? std::optional(s.f.session_valid_until) : s.deadline;
  return s.lock_held && s.f.guard_ready && until &&
         s.now + times::least_for_promotion(s.lease_length - s.f.watchdog_margin) < *until;
}

bool guard_missing(const Situation& s) {
  return !s.f.guard_ready && s.f.guard_lost_at != TimePoint{} &&
         s.now >= s.f.guard_lost_at + times::guard_missing;
}

TimePoint unguarded_round(const Situation& s) {
  return times::round_start(s.f.guard_lost_at, s.t.loop_wait, s.now);
}

bool leads_without_key(const Situation& s) {
  return leads_on_promises(s.id, s.f, s.mem);
}

bool lock_has_our_name(const Identity& id, const Facts& f) noexcept {
  return f.cluster && f.cluster->leader && f.cluster->leader->holder == id.node;
}

bool lock_of_namesake(const Identity& id, const Facts& f, const Memory& mem) noexcept {
  // A restored store might name an earlier grant to this agent.
  if (!lock_has_our_name(id, f) || f.lock_in_doubt || mem.restored_at != TimePoint{}) return false;
  const auto& term = f.cluster->term;
  return !lock_has_our_session(id, f) && term.holder == id.node && term.number > f.term_at_start &&
         term.number != mem.last_term.number;
}

bool key_of_namesake(const Identity& id, const Facts& f, const Memory& mem) noexcept {
  if (!f.cluster || f.in_flight.contains(InFlight::publish)) return false;
  if (mem.published_at == TimePoint{} || f.cluster->read_started <= mem.published_at) return false;
  const auto* member = f.cluster->member(id.node);
  if (member == nullptr || member->imported()) return false;
  return member->session != f.session && member->session != mem.published_session &&
         member->api_url != id.api_url && member->api_url != mem.published.api_url;
}

}  // namespace lease

std::optional<TimePoint> guard_limit(const Identity& identity, const Facts& facts) noexcept {
  if (!server::may_be_writable(facts) || facts.session.empty() ||
      !facts.in_flight.contains(InFlight::acquire))
    return std::nullopt;
  return facts.session_valid_until - lease::lease_margin(identity, facts);
}

bool holds_lock(const Identity& identity, const Facts& facts) noexcept {
  if (facts.lock_in_doubt || facts.in_flight.contains(InFlight::release)) return false;
  const bool valid = !facts.session.empty() && facts.now < facts.session_valid_until;
  return valid && lease::lock_has_our_session(identity, facts) &&
         facts.cluster->leader->version == facts.lock_granted;
}

TimePoint safe_until(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  if (facts.session.empty()) return std::max(memory.reclaim_until, memory.failsafe_until);
  // While this node takes its lock again, the lock might already be bound to the new session,
  // although no answer has come. Then the lock expires with the new session. So use the earlier of
  // the two expiry times.
  const auto until = lease::lock_has_our_session(identity, facts)
                         ? facts.session_valid_until
                         : std::min(memory.reclaim_until, facts.session_valid_until);
  return std::max(until, memory.failsafe_until);
}

bool leads_on_promises(const Identity& identity,
                       const Facts& facts,
                       const Memory& memory) noexcept {
  if (!facts.cluster || facts.cluster->leader || memory.restored_at != TimePoint{}) return false;
  const auto& term = facts.cluster->term;
  const bool our_grant =
      term.holder == identity.node && !term.released && term.version == memory.last_term.version;
  return our_grant && server::may_be_writable(facts) && memory.was_primary &&
         facts.now < memory.failsafe_until;
}

std::optional<TimePoint> guard_deadline(const Identity& identity,
                                        const Facts& facts,
                                        const Memory& memory) noexcept {
  if (lease::is_unfenced(identity, facts, memory)) return TimePoint{};
  // No server of a standby cluster accepts writes, except a primary that has not been demoted yet.
  const bool standby =
      facts.cluster && facts.cluster->config
          ? site::standby_in_force(*facts.cluster->config, facts) != nullptr
          : site::standby_in_force(store::local_config(identity, facts), facts) != nullptr;
  const auto margin = lease::lease_margin(identity, facts);
  if (lease::creating_cluster(identity, facts, memory) && !standby) {
    // A cluster that is being created has no lease. The session of the claim on `initialize` counts
    // instead: when it has ended, another node can create the cluster.
    if (facts.session != memory.claim_session) return TimePoint(Duration(1));
    return facts.session_valid_until - margin;
  }
  if (!facts.node) return std::nullopt;
  const auto safe = safe_until(identity, facts, memory);
  if (!server::may_be_writable(facts))
    return lease::deadline_of_replica(identity, facts, safe - margin, standby);
  return safe == TimePoint{} ? std::nullopt : std::optional(safe - margin);
}

bool needs_session(const Identity& identity, const Facts& facts, const Memory& memory) noexcept {
  const bool requested =
      facts.in_flight.contains(InFlight::acquire) || facts.in_flight.contains(InFlight::initialize);
  return requested || lease::lock_has_our_name(identity, facts) || server::may_be_writable(facts) ||
         memory.bootstrapped_here;
}

bool blocks_lock(const Identity& identity, const Facts& facts) noexcept {
  if (identity.plant.no_read_check) return false;
  if (facts.read_failed_at == TimePoint{} || server::may_be_writable(facts)) return false;
  // A request for the lock may have succeeded although its answer was lost.
  return facts.lock_in_doubt || lease::lock_has_our_session(identity, facts);
}

}  // namespace spilo::ha
