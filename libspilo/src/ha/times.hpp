// The safety margins of the lease, and the times that the agent waits for something. The drawing of
// the lease in libspilo/README.md has the same names. Some rules wait for one whole `ttl`, which
// has no constant here. After that time, every earlier lease and promise has expired.
#pragma once

#include <algorithm>

#include "spilo/core/time.hpp"

namespace spilo::ha::times {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

// ---- the lease ----------------------------------------------------------------------------------

// Time between two renewals of the store session, for a node that has the lock or wants it.
constexpr Duration renewal_period(Duration ttl) noexcept {
  return ttl / 3;
}
// Time between two renewals of the store session, if only the member key depends on it.
constexpr Duration idle_renewal_period(Duration ttl) noexcept {
  return ttl / 2;
}
// How far two clocks can drift apart during one ttl, because they run at different rates.
constexpr Duration clock_difference(Duration ttl) noexcept {
  return ttl / 200;
}
// A primary answers for this long after it has written WAL that the standbys have confirmed: see
// LEASE_LENGTH in libspilo/module/module.h.
inline constexpr Duration answer_lease = milliseconds(250);
// If answers have waited this long for the standbys, the leader gives up its early replacement.
inline constexpr Duration longest_gate_wait = milliseconds(500);
// The time that all processes of the server need at most to end after SIGKILL. Default of
// Identity::hard_stop.
inline constexpr Duration hard_stop = milliseconds(200);
// If the lease is not renewed, the agent begins to stop the server this long before the guard's
// deadline, at which the guard kills it.
constexpr Duration orderly_stop(Duration ttl) noexcept {
  return std::clamp<Duration>(ttl / 10, milliseconds(200), seconds(1));
}
// A promotion begins only if more than this is left until the guard's deadline.
constexpr Duration least_for_promotion(Duration lease) noexcept {
  return lease / 10;
}
// A node takes the lock only if its session lasts longer than this.
constexpr Duration least_for_race(Duration lease) noexcept {
  return lease / 3;
}
// A lease that is renewed in time always has more than this left. A renewal is sent every third of
// the ttl. On ZooKeeper, a renewal extends the lease to only two thirds of the ttl.
constexpr Duration left_if_renewed(Duration lease) noexcept {
  return lease / 4;
}
// If the leader key of a running primary vanishes, the primary may take the lock again within this
// time.
inline constexpr Duration reclaim = seconds(1);

// ---- the store ----------------------------------------------------------------------------------

// Wait before the next attempt after a failed renewal, a failed watch or a failed call of an
// Election.
constexpr Duration store_retry(Duration ttl) noexcept {
  return std::clamp<Duration>(ttl / 20, milliseconds(100), seconds(1));
}
// Wait before the next write of a kind that has failed `failed` times in a row.
constexpr Duration write_retry(int failed, Duration loop_wait) noexcept {
  constexpr int most = 10;
  return std::min<Duration>(loop_wait, milliseconds(50) * (1 << std::min(failed - 1, most)));
}
// Wait before the next attempt after a failed read of the cluster.
constexpr Duration read_retry(Duration loop_wait) noexcept {
  return std::clamp<Duration>(loop_wait / 4, milliseconds(100), seconds(1));
}
// Time between two reads of the cluster if no event requires one. These reads are only a safety
// net: the watch reports every change, and after a broken watch the store is read immediately.
constexpr Duration read_period(Duration loop_wait) noexcept {
  return std::max<Duration>(minutes(10), loop_wait);
}
// In failsafe mode, a leader asks the members for new promises when this much time is left until
// the old promises end. A third of the ttl has then passed since the old promises began. Renewals
// of the lease have the same interval. If the store comes back without data, the leader can use the
// remaining time to take the lock again. It needs that time, because a store that has just started
// can be too busy to grant a session immediately.
constexpr Duration promises_left(Duration ttl) noexcept {
  return ttl * 2 / 3;
}
// Time until the leader asks all members for promises again, if one of them has not promised.
constexpr Duration promise_retry(Duration ttl) noexcept {
  return std::clamp<Duration>(ttl / 20, milliseconds(200), seconds(1));
}

// ---- the local server and its guard -------------------------------------------------------------

// Time between two observations of a running server while the agent waits for something that no
// event reports. Otherwise the server is observed at each heartbeat.
inline constexpr Duration observe_recovery = seconds(1);  // while a replica replays its own log
inline constexpr Duration observe_standbys = seconds(1);  // while commits wait for standbys
inline constexpr Duration observe_changes = milliseconds(200);  // while a sync standby catches up
inline constexpr Duration observe_stop = milliseconds(500);     // while the leader's server stops
inline constexpr Duration observe_stopped = seconds(1);         // while a primary is down

inline constexpr Duration guard_retry = seconds(1);
// A primary without a guard process hands over to another member after this time.
inline constexpr Duration guard_missing = seconds(3);

// ---- other members ------------------------------------------------------------------------------

// While there is no leader, each node asks the other members in rounds how much data they have. An
// answer counts only in the round in which its question was sent. So a round lasts longer than the
// timeout of a question.
inline constexpr Duration least_round = seconds(3);
constexpr Duration round(Duration loop_wait) noexcept {
  return std::max(loop_wait, least_round);
}
// The start of the current round, if the first round began at `first`.
constexpr TimePoint round_start(TimePoint first, Duration length, TimePoint now) noexcept {
  return first + (now - first) / length * length;
}
// How long a leader that hands over waits for the answer of a synchronous standby, although another
// candidate has already answered. A synchronous standby is the better candidate, because it has all
// commits and can lead immediately.
inline constexpr Duration better_candidate = milliseconds(300);
// How long a node leaves the free lock to another member before it tries to take the lock itself.
// The other member is the candidate of a switchover, or has every commit.
constexpr Duration candidate(Duration loop_wait) noexcept {
  return std::clamp<Duration>(loop_wait, seconds(2), seconds(10));
}
// How long a replica leaves the free lock to a member that starts or still replays its own WAL, and
// might have more data.
inline constexpr Duration own_log = seconds(10);
// How long a node that has released the lock keeps its server down, so that another node can take
// the lock.
constexpr Duration successor(Duration loop_wait) noexcept {
  return std::clamp<Duration>(loop_wait, seconds(2), seconds(5));
}
// How long a primary that was stopped for a handover waits for the candidate to receive the end of
// the log.
constexpr Duration receive_rest(Duration loop_wait) noexcept {
  return std::clamp<Duration>(loop_wait, seconds(1), seconds(3));
}
// How long a node waits for another member to take the free lock if that member has a higher
// failover_priority or might have more data. The time is limited, because that member might never
// take the lock.
constexpr Duration absent_rival(Duration ttl) noexcept {
  return ttl * 2;
}
// If the last leader's server has answered and then falls silent, it might be recovering from a
// crash, and accept writes again soon. So it still counts as a primary for this time after its last
// answer.
inline constexpr Duration silent_primary = minutes(1);
// For how long an answer of the external server is used.
inline constexpr Duration answer_of_outside = seconds(10);
// How long a demotion of this cluster may still hand over to a standby at the other site. The
// command demote-cluster waits for longer, so it can report that the demotion was refused.
inline constexpr Duration hand_over_outside = minutes(1);
// How long a problem must last before the leader reacts. Many problems end by themselves, such as a
// standby that confirms no commits, or a full disk.
constexpr Duration lasting_problem(Duration loop_wait) noexcept {
  return std::clamp<Duration>(loop_wait, seconds(3), seconds(10));
}
// How long a primary must wait for one write of WAL before its disk counts as hung. A disk that is
// only busy can take several seconds.
inline constexpr Duration hung_disk = seconds(10);
// After this time without an answer of the leader's server, or without progress of its disk, the
// standbys replace a gated leader.
inline constexpr Duration stalled_leader = seconds(3);
// How long a synchronous standby delays its own stop, so that the leader can first remove it from
// `synchronous_standby_names`. Otherwise commits would wait for a stopped standby.
constexpr Duration leave_sync(Duration loop_wait) noexcept {
  return 2 * loop_wait;
}

// ---- operators ----------------------------------------------------------------------------------

// A scheduled switchover or restart must begin within this time after its scheduled time. If it
// can't, it is dropped.
constexpr Duration late_schedule(Duration loop_wait) noexcept {
  return loop_wait * 3 / 2;
}

}  // namespace spilo::ha::times
