// Which request for a switchover or failover applies, and since when.
#include "store/parts.hpp"

namespace spilo::ha::store {
namespace {

// Whether the leader has failed before it could hand over: its lock has vanished without a release.
// Its switchover request then no longer applies, because no candidate was prepared. In a pause this
// also applies to a failover request: the leader is not fenced, so its server may still run.
bool has_lost_its_leader(const Facts& f) {
  const auto& cluster = *f.cluster;
  const auto& request = cluster.failover;
  const bool in_pause = is_paused(f) || !cluster.status.paused.empty();
  const auto& from = in_pause && request.leader.empty() ? request.led_by : request.leader;
  if (cluster.leader || from.empty() || cluster.term.holder != from || cluster.term.released)
    return false;
  // A primary that comes back does not revive the request: `status` lacks its last commits. A
  // standby leader records no release in a pause, so only its member key shows that it lives.
  const bool was_primary = !cluster.term.follows_outside || cluster.status.paused == from;
  return was_primary || cluster.member(from) == nullptr;
}

}  // namespace

void note_request(Update& u, const FailoverRequest& request) {
  if (u.mem.request_version != request.version) owned(u.memory).request_seen_at = TimePoint{};
  note_since(owned(u.memory).request_seen_at, request.requested(), u.now);
  owned(u.memory).request_version = request.version;
  const auto* before = u.f.cluster ? &u.f.cluster->failover : nullptr;
  const bool repeated = before != nullptr && before->leader == request.leader &&
                        before->led_by == request.led_by && before->candidate == request.candidate;
  if (!repeated || u.mem.named_since == TimePoint{}) owned(u.memory).named_since = u.now;
}

const FailoverRequest& request_in_force(const Facts& f, const Memory& mem) noexcept {
  static const FailoverRequest none;
  if (!f.cluster) return none;
  const auto& request = f.cluster->failover;
  const bool unlocked = !f.cluster->leader;
  // In a restored store, a request may be as old as the backup. A request that has appeared since
  // is new. While no node leads, an operator can also renew a failover request by repeating it.
  const bool renewable = request.leader.empty() && request.led_by.empty();
  const bool old = unlocked && mem.restored_at != TimePoint{} &&
                   (renewable ? mem.request_seen_at : mem.named_since) <= mem.restored_at;
  if (old || has_lost_its_leader(f)) return none;
  if (!request.scheduled_at) return request;
  // The leader releases the lock when its own clock shows the scheduled time. Our clock might be
  // behind the leader's. So once the lock is free, the request already counts if our clock is up to
  // 10 s short of that time.
  constexpr Duration clocks_differ = 10s;
  const bool served = request.version == mem.served_request && request.requested();
  const auto tolerance = unlocked || served ? clocks_differ : Duration{};
  if (*request.scheduled_at > f.wall + tolerance) return none;
  const bool begun = served || f.cluster->term.released_by(request.leader);
  return begun || !is_paused(f) ? request : none;
}

}  // namespace spilo::ha::store
