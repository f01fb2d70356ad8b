// The key `term` carries the rest of a revoked lease from grant to grant. So an agent that has not
// seen the revocation waits for that lease, too.
#include "writers/overlap.hpp"

#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Whether the lock is free although the lease of its last holder may last.
bool may_be_revoked(const Situation& s) {
  const auto& holder = s.cluster->term.holder;
  if (!s.unlocked || holder == s.id.node || !data::elects_with_fence(s)) return false;

  // An expired session would have taken the key with it that the holder wrote as the leader.
  const auto* key = s.cluster->member(holder);
  return s.now < s.mem.lease_may_last || (key != nullptr && key->lease_left > Duration{});
}

}  // namespace

void note_overlap(Update& u) {
  if (!u.f.cluster) return;

  // The age of the value is unknown, so its time counts from now.
  const auto& term = u.f.cluster->term;
  if (u.mem.overlap.term != term.version)
    owned(u.memory).overlap = Overlap{term.version, u.now + term.overlap};
}

std::chrono::milliseconds overlap_left(const Situation& s) {
  auto left = std::max(exclusive_from(s.mem) - s.now, Duration{});
  if (may_be_revoked(s)) left = std::max({left, s.cluster->term.ttl, s.mem.lease_may_last - s.now});
  return std::chrono::ceil<std::chrono::milliseconds>(left + times::clock_difference(left));
}

TimePoint exclusive_from(const Memory& memory) noexcept {
  return memory.overlap.ends;
}

TimePoint exclusive_until(const Identity& id, const Facts& f, const Memory& mem) noexcept {
  const auto lease_ends = safe_until(id, f, mem);
  const auto& view = *f.cluster;
  const bool revocable =
      view.sync.leader == id.node || (view.config && view.config->synchronous_mode);
  if (!revocable) return lease_ends;

  // A revocation leaves the session alive, so a renewal does not show that the lock is still ours.
  // A successor knows only the ttl in `term`. A later grant of ours has at least the present ttl.
  const auto confirmed = view.read_started + std::min(timing(id, f).ttl, view.term.ttl);
  return std::min(lease_ends, std::max(confirmed, mem.failsafe_until));
}

}  // namespace spilo::ha::writers
