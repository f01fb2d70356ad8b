// Effects: the actions that a decision of ha::Machine orders.
//
// The supervisor starts the effects of a decision in their order, and does not wait for their end.
// At most one effect of each kind runs at a time (see Facts::in_flight). So a slow store does not
// delay the reaction to a dead postmaster, and a slow PostgreSQL does not delay the renewal of the
// lease.
//
// When an effect ends, the machine gets exactly one event. AskFailsafe yields one event for each
// member. Configure, Warn, RunCallback, Reply, CancelTask and Exit yield none.
//
// An effect can start before the previous one has ended, so their order in a decision gives no
// safety. Instead, decide() emits an effect only if the facts already show that its conditions are
// met:
//   1.  A task that makes PostgreSQL writable (promote, start as a primary, bootstrap) needs the
//       lock, a lease that lasts longer than a hard stop takes, and a guard that is ready. For
//       bootstrap, the claim on the key `initialize` takes the place of the lock. For the start of
//       a crashed primary, failsafe promises can take the place of the lease.
//   2.  ReleaseLock needs an observation that PostgreSQL is down or not writable.
//   3.  StartTask needs the end of the previous task, which the event TaskDone reports. The lease
//       is renewed while a task runs.
//   4.  No effect is started after Exit.
#pragma once

#include <optional>
#include <string>
#include <variant>

#include "ha/facts.hpp"
#include "model/reply_code.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::ha {

struct ReadCluster {
  bool operator==(const ReadCluster&) const = default;
};
struct ObservePostgres {
  bool operator==(const ObservePostgres&) const = default;
};
// Asks whether the last leader's server is still a primary.
struct AskLastPrimary {
  std::string conn_url;  // empty: the server that ours follows
  // How long to wait for a connection. If the server accepts the connection, it gets more time to
  // answer.
  Duration patience{};
  bool outside = false;      // the question is for the external server in `standby_cluster`
  NodeName member = {};      // the member whose server is asked; empty: any server may answer
  bool followed = false;     // also ask the server that ours follows, if it is another one
  bool after_pause = false;  // `member` is not the last leader, but a person may have promoted it
  // How long a server that accepts the connection may be silent. Zero: two seconds.
  Duration silence{};
  bool operator==(const AskLastPrimary&) const = default;
};
struct ProbePeer {
  NodeName node;
  std::string api_url;
  bool operator==(const ProbePeer&) const = default;
};
// Takes the lock. The store refuses this unless two conditions are met. The leader key must be
// absent, or have the version `rebind` if this node already holds the lock under an older session.
// The key `term` must be unchanged since it was read.
struct AcquireLock {
  std::optional<dcs::Version> rebind;
  Term term;  // the key `term` as last read
  Term next;  // its new value, with the next number and our name
  // The new value of the key `sync`, if the last leader replicated synchronously: the members that
  // may lead after this node. It is written in the same transaction.
  std::optional<SyncState> sync;
  // If an operator requested this step: the version of the key `failover` that has the request. The
  // store refuses the lock if the operator has withdrawn the request in the meantime. Zero: no
  // condition.
  dcs::Version request;
  // The new value of the key `losses`. None: the key is not changed.
  std::optional<std::vector<LogPosition>> losses;
  // The new value of the key `config`. It replaces the value with the version `config_version`.
  // Empty: the key is not changed, but it must still have `config_version` unless that is zero.
  std::string config;
  dcs::Version config_version;
  // The new value of the key `status`. It replaces the value with the version `status_version`.
  // Empty: the key is not changed.
  std::string status;
  dcs::Version status_version;
  bool operator==(const AcquireLock&) const = default;
};
// Releases the lock, and writes the end of our WAL in the same transaction. The transaction
// requires that the leader key still has the version of `held`.
struct ReleaseLock {
  LeaderKey held;
  // The key `term` as last read. The transaction marks it as released. None: the key is not
  // changed, because our server might be writable.
  std::optional<Term> term;
  std::string status;  // new value of `status`; empty: the key stays as it is
  // The value that the key `sync` had before this node was granted the lock. If our server was not
  // promoted since then, there are no new commits, and this value is restored. `sync->version` is
  // the present version of the key.
  std::optional<SyncState> sync;
  bool operator==(const ReleaseLock&) const = default;
};
struct PublishMember {
  std::string value;
  bool operator==(const PublishMember&) const = default;
};
// Writes one key. If `fence` is set, the transaction also requires that the leader key still has
// the version in `fence`.
struct WriteKey {
  InFlight kind = InFlight::status;
  std::string key;
  std::string value;
  std::optional<dcs::Version> at;  // none: no condition; zero version: the key must be absent
  std::optional<LeaderKey> fence;
  bool session_bound = false;  // deleted with our session, like the claim on `initialize`
  // The version that the key `config` must have. Zero: no condition.
  dcs::Version config_version{};
  bool operator==(const WriteKey&) const = default;
};
struct EraseKey {
  InFlight kind = InFlight::initialize;
  std::string key;
  dcs::Version at;
  bool operator==(const EraseKey&) const = default;
};
struct StartTask {
  TaskId id{};
  Task task;
  bool operator==(const StartTask&) const = default;
};
struct CancelTask {
  TaskId id{};
  bool operator==(const CancelTask&) const = default;
};
// Ends the server with SIGKILL. Unlike all other effects, this one blocks the supervisor until the
// server has ended, because the server must not run after the lease has expired.
struct KillServer {
  std::string why;
  bool operator==(const KillServer&) const = default;
};
struct AskFailsafe {
  std::map<NodeName, std::string> members;  // the members to ask; this node is not among them
  TimePoint asked_at{};                     // the promises count from this time
  Duration ttl{};                           // how long each promise lasts from asked_at on
  std::uint64_t term = 0;                   // the term in which we lead
  std::map<std::string, Lsn> slots;         // as in `status`, which the members cannot read now
  bool operator==(const AskFailsafe&) const = default;
};
struct Configure {
  DynamicConfig config;
  bool operator==(const Configure&) const = default;
};
struct SyncSlots {
  SlotPlan plan;
  bool operator==(const SyncSlots&) const = default;
};
// After this effect has succeeded, each new commit waits for the standbys in `names`.
struct SetSyncNames {
  SyncNames names;
  bool operator==(const SetSyncNames&) const = default;
};
// Tells the server module whether answers need a confirmation of the standbys: see sync/gate.cpp.
struct SetGate {
  bool open = false;
  bool operator==(const SetGate&) const = default;
};
struct Warn {
  std::string text;
  bool operator==(const Warn&) const = default;
};
struct EnsureGuard {
  bool operator==(const EnsureGuard&) const = default;
};
struct RunCallback {
  std::string action;
  std::string role;
  bool operator==(const RunCallback&) const = default;
};
struct Reply {
  std::uint64_t request = 0;
  int status = 200;  // an HTTP status
  std::string text;
  ReplyCode code = code_of_status(status);
  std::optional<Reason> cause = {};  // empty: reason_of_reply()
  bool operator==(const Reply&) const = default;
};
struct Exit {
  int status = 0;
  std::string why;
  bool end_session = true;  // false in pause: the keys stay for the next agent, or expire
  bool operator==(const Exit&) const = default;
};
using Effect = std::variant<ReadCluster,
                            ObservePostgres,
                            AskLastPrimary,
                            ProbePeer,
                            AcquireLock,
                            ReleaseLock,
                            PublishMember,
                            WriteKey,
                            EraseKey,
                            StartTask,
                            CancelTask,
                            KillServer,
                            AskFailsafe,
                            Configure,
                            SyncSlots,
                            SetSyncNames,
                            SetGate,
                            Warn,
                            EnsureGuard,
                            RunCallback,
                            Reply,
                            Exit>;

// Describes the effect in one line, for logs, the expected output of tests, and the simulator's
// trace.
std::string to_text(const Effect& effect);

}  // namespace spilo::ha
