// Events: everything that can happen to a node. Most events report the end of an effect (see
// effect.hpp). The other events come from outside.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "ha/effect.hpp"
#include "ha/facts.hpp"
#include "spilo/core/error.hpp"

namespace spilo::ha {

// Events that do not come from an effect.
struct Woke {};  // the time Decision::wake_at has come
// Store::changed_since() has returned.
struct StoreChanged {
  // If the only changes up to `index` are writes of member keys: their values, in order. Empty: any
  // key may have changed.
  std::vector<Member> members = {};
  dcs::Index index = {};
};
struct PostgresChanged {};  // the postmaster or the WAL receiver has ended
// A client of the REST interface needs an observation of PostgreSQL that begins now or later.
struct ObservationAsked {};
struct GuardDied {};
struct StopAsked {};
struct OperatorAsked {
  OperatorRequest request;
};
// The local configuration was read again, and might have changed.
struct IdentityChanged {
  Identity identity;
};
struct LeaseRenewed {
  SessionId session;
  TimePoint valid_until;
};
// The store gave no definite answer to the renewal of the lease. The lease stays valid until it
// expires.
struct RenewalFailed {
  Error error;
};
// The store has answered that our session has ended. All keys that were bound to the session are
// gone.
struct SessionLost {
  Error error;
};
// A leader that cannot reach the store has asked this node, by POST /failsafe, not to take the
// lock. The answer is Reply{question.request, …}. With status 200, this node promises not to take
// the lock for one ttl. Only the machine can promise this, because only the machine knows whether
// it is taking the lock at this moment.
struct FailsafeHeard {
  FailsafeQuestion question;
  // The promise has expired before the first read of the store. Only the leader's position counts.
  bool expired = false;
};
// Events that report the end of an effect.
struct ClusterRead {
  ClusterView view;
};
struct ReadFailed {
  Error error;
};
struct PostgresObserved {
  NodeView view;
};
struct LastPrimaryAnswered {
  // The `refusal` of a server that has not answered in time. The kernel accepts connections even
  // for frozen processes, so this result does not show that the server works.
  static constexpr const char* frozen = "it accepts connections, but says nothing";
  // The value of `instead` if no server listens at the address.
  static constexpr const char* refused = "its address refuses the connection";
  std::optional<bool> leads;  // none: there was no answer
  // The answer of a server that was reached but did not tell its role. It counts as a primary.
  // Empty: there was no such answer.
  std::string refusal = {};
  bool outside = false;  // the answer is from the external server in `standby_cluster`
  // What was found instead of an answer of the last leader's own server, for example another
  // member's server. Then `leads == false` proves nothing about the last leader. Empty: the server
  // has answered itself, or nothing was found.
  std::string instead = {};
  NodeName after_pause = {};  // the member of a question with AskLastPrimary::after_pause
};
struct PeerAnswered {
  PeerStatus status;
};
struct LockAcquired {
  LeaderKey leader;
  Term term;
  std::optional<SyncState> sync;  // the value of `sync` that was written with the lock
  NodeName paused;                // the name that was written to `status.paused` with the lock
};
// After errc::conflict, we certainly do not have the lock. After any other error we might have it,
// so the store must be read again.
struct LockRefused {
  Error error;
};
struct LockReleased {};
struct ReleaseFailed {
  Error error;
};
struct Written {
  InFlight kind;
  std::string value;
  SessionId session;  // for `publish`: the session that our member key is bound to
  dcs::Version version;
};
struct WriteFailed {
  InFlight kind;
  Error error;
};
struct TaskDone {
  TaskId id;
  std::optional<Error> failure;
};
struct FailsafeAnswered {
  FailsafeAnswer answer;
  TimePoint asked_at{};  // when the questions of this round were sent
};
struct SlotsSynced {};
struct SyncNamesSet {
  bool done = false;
};
struct GateSet {
  bool closed = false;  // the effect has closed the gate; false also after an error
};
struct GuardReady {
  bool ready;
  std::string problem;
  // The guard's deadline. If the guard has died, this is the last deadline that it had. Zero: none.
  TimePoint deadline{};
};
// The watchdog device has become available or unavailable, or its margin has changed.
struct WatchdogSet {
  Duration margin{};  // Watchdog::margin()
};

// The probes of the leader have a new result. No effect starts them.
struct LeaderProbed {
  std::uint64_t grant = 0;  // Term::number of that leader
  LeaderProbe result = LeaderProbe::off;
  LeaderFault fault = LeaderFault::machine;  // for `suspected` and `silent`
  bool operator==(const LeaderProbed&) const = default;
};

using Event = std::variant<Woke,
                           StoreChanged,
                           PostgresChanged,
                           ObservationAsked,
                           GuardDied,
                           StopAsked,
                           OperatorAsked,
                           IdentityChanged,
                           LeaseRenewed,
                           RenewalFailed,
                           SessionLost,
                           FailsafeHeard,
                           ClusterRead,
                           ReadFailed,
                           PostgresObserved,
                           LastPrimaryAnswered,
                           PeerAnswered,
                           LockAcquired,
                           LockRefused,
                           LockReleased,
                           ReleaseFailed,
                           Written,
                           WriteFailed,
                           TaskDone,
                           FailsafeAnswered,
                           SlotsSynced,
                           SyncNamesSet,
                           GateSet,
                           GuardReady,
                           WatchdogSet,
                           LeaderProbed>;

std::string_view name_of(const Event& event) noexcept;

}  // namespace spilo::ha
