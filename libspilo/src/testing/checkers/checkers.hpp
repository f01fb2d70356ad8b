// Each checker tests one rule that no simulated cluster may ever break. It uses the real state of
// the simulated world: the commits that servers acknowledged, the holder of the lock, and the end
// of sessions. It does not use what the nodes believe. The exceptions are rules about these
// beliefs, as in LeaseChecker.
//
// A broken rule is reported to SimWorld::violation().
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "ha/machine.hpp"
#include "testing/world/sim_dcs.hpp"
#include "testing/world/sim_guard.hpp"
#include "testing/world/sim_peers.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {

// The real state of the simulated world, for all checkers.
struct Truth {
  SimWorld& world;
  SimDcs& dcs;
  Scope scope;
  // The simulation can make the store break its promises: a session ends too early, or all keys are
  // deleted. Then two nodes can both have good reason to believe that they lead. So most rules are
  // not checked until this time.
  TimePoint promises_broken_until{};
  // The time in which all nodes notice that the store has broken a promise.
  Duration disorder = std::chrono::minutes(1);
  void break_promises() { promises_broken_until = world.now() + disorder; }
  // True if the store has lost all keys, so that it does not know the cluster. Then an empty node
  // that knows no other member may create a new cluster.
  bool store_was_emptied = false;

  // True if a backup has replaced the store's data. The store then does not know what has happened
  // since the backup.
  bool store_was_set_back = false;
  // The version of the leader key in that backup. No agent that runs now was granted this lock.
  spilo::dcs::Version old_lock;
  bool lock_is_old() const {
    const auto key = dcs.peek(scope, "leader");
    return key && old_lock != spilo::dcs::Version{} && key->version == old_lock;
  }

  // Set if the store lost all keys while all machines were down. Each data directory
  // (SimDataDir::copy) has a list of the members that it knew at that moment. A node may be
  // promoted only after all members on its list have reported how new their data are.
  using KnownMembers = std::map<std::uint64_t, std::set<NodeName>>;
  KnownMembers known_when_lost;

  // True if a disk was lost that might have had the only copy of some commits. Then an operator
  // decides how the cluster continues.
  bool disk_was_lost = false;

  std::set<std::string> named;  // members that an operator has named to lead without a leader

  const SimServer* stranger = nullptr;  // an external server that streams under a member's name
  bool stranger_has_slot = false;       // it has taken over the slot of that member

  // A leader key that an operator has deleted, or that a restored store does not have. Its holder
  // may go on as the leader until the session of the key ends, even if it has read that the key is
  // gone. The restored store might not have the session either. Then the holder's lease decides.
  struct DeletedLock {
    std::string holder;
    SessionId session;
    TimePoint lease_ends{};
  };
  DeletedLock deleted_lock;
  bool leads_without_key(const std::string& server) const {
    const auto& [holder, session, lease_ends] = deleted_lock;
    return holder == server && (dcs.has_session(session) || world.now() < lease_ends);
  }

  // Hosts that are suspended or were suspended before, by the name of their server.
  struct Sleeper {
    TimePoint lease_ends{};  // the time at which its guard would have ended the server
    std::optional<TimePoint> woke_up;
  };
  std::map<std::string, Sleeper> sleepers;

  // Servers that may go on as a primary although another node leads. This applies during a pause,
  // because neither guard nor agent ends a server then. It still applies after the pause, until the
  // server's agent has a lease again.
  std::set<std::string> unfenced;

  // Servers whose agent and guard died together, so that nothing ends such a server when its lease
  // expires. While the server is a primary, no other node may lead. The other nodes must ask the
  // server itself, because the store does not show that it is still a primary. A server is removed
  // from this set when it has ended, or when an agent has bound the lock to its own session.
  std::set<std::string> orphans;

  const SimServers* servers = nullptr;
  const SimPhoneBook* book = nullptr;

  bool promises_hold() const { return world.now() >= promises_broken_until; }
  // True if the server's host was suspended for longer than the server's lease, so that another
  // node might lead now. After the host wakes up, the server can still answer clients until the
  // guard ends it, for at most 0.2 s (libspilo/manual/limits.md).
  bool overslept(const std::string& server) const;
  // The machine that holds the leader key. Empty: none. The key has only a node name, which two
  // machines might share, so the machine is found through the session.
  std::string holder() const {
    const auto key = dcs.peek(scope, "leader");
    if (!key) return {};
    const auto machine = dcs.owner_of(key->owner);
    return machine ? world.name(*machine) : key->value;
  }
  // True if the server might have lost its lease because the store has broken a promise. Its agent
  // might not know this yet.
  bool lost_its_lease(const std::string& server) const {
    return !promises_hold() && holder() != server;
  }

  // Set from a restore of the store while no agent ran, until a server accepts writes again.
  struct ColdRestore {
    std::set<std::string> witnesses;     // machines whose notes are newer than the backup
    std::optional<TimePoint> witnessed;  // when the first witness had written its member key
    std::optional<TimePoint> granted;    // when the lock was first granted again
  };
  std::optional<ColdRestore> cold_restore;
};

// Only one primary is writable at any time. An old primary acknowledges nothing after a newer one
// became writable, or after another node got the lock.
class SplitBrainChecker final : public ServerWatcher {
 public:
  explicit SplitBrainChecker(Truth& truth) : truth_(truth) {}
  void became_writable(SimServer& server) override;
  void no_longer_writable(SimServer& server) override;
  void acknowledged(SimServer& server, std::uint64_t row) override;

 private:
  bool may_live_on(const std::string& server) const;

  Truth& truth_;
  std::map<std::string, std::uint64_t> writable_;  // server name -> SimServer::period()
  std::uint64_t newest_period_ = 0;
  std::string newest_;
};

// A replaced primary would answer no read once a newer one has acknowledged a commit.
class StaleReadChecker final : public ServerWatcher {
 public:
  explicit StaleReadChecker(Truth& truth) : truth_(truth) {}
  void acknowledged(SimServer& server, std::uint64_t row) override;

 private:
  Truth& truth_;
};

// A primary that another node has replaced is never granted the lock again. This is true even if
// the store has broken a promise: the key `term` counts the grants, and so shows that another node
// has led since. The only exception is a store that has lost this key.
class TokenChecker final : public ServerWatcher {
 public:
  explicit TokenChecker(Truth& truth) : truth_(truth) {}
  void became_writable(SimServer& server) override;
  // Called after each change of the store. `holder` is the server of the lock's holder, or null.
  void store_changed(const SimServer* holder);

 private:
  Truth& truth_;
  std::string last_holder_;
  std::uint64_t newest_period_ = 0;
  std::string newest_;
};

// A leader in failsafe mode relies on the other members' promises not to take the lock. This checks
// that each member really keeps such a promise for as long as the leader relies on it. An agent
// that has restarted does not remember its promises, but it asks the other members before it takes
// the lock. So it counts as if it had given a promise for one ttl at its start. Called after each
// decision.
class FailsafeChecker {
 public:
  FailsafeChecker(Truth& truth, Duration drift_allowance)
      : truth_(truth), allowance_(drift_allowance) {}
  void agent_started(const NodeName& node);
  void after_step(NodeId node, const ha::Machine& machine);
  // Whether the node `name` is a leader that relies on promises at this moment.
  bool lives_on_promises(const std::string& name) const;

 private:
  struct Belief {
    NodeName member;
    TimePoint started{};  // the start of the node's agent
    // The promises that the node has given, by the name of the leader. All times here are on the
    // clock of the simulated world.
    std::map<NodeName, TimePoint> promised;
    TimePoint lives_until{};  // the end of the promises that the node relies on
  };
  Truth& truth_;
  Duration allowance_;
  std::map<NodeName, Belief> beliefs_;
};

// As long as a leader keeps its lock, its position in the key `status` never goes back. With an older
// position in the store, a replica that lags too much could be elected.
class PositionChecker {
 public:
  explicit PositionChecker(Truth& truth) : truth_(truth) {}
  void store_changed();  // called after each change of the store

 private:
  Truth& truth_;
  spilo::dcs::Version lock_;
  spilo::dcs::Version status_;
  Lsn position_{};   // in the last write of this leader; zero: it has not written `status` yet
  Lsn inherited_{};  // in `status` when this leader was granted the lock
};

// Only the holder of the lock is promoted. The exception is a leader in failsafe mode: it may
// restart its own primary without the lock, as long as no other node has the lock.
// A new primary never continues from a timeline that is older than the newest one in the store.
// There are two exceptions. A synchronous standby may lead if it has every acknowledged commit. A
// server that an operator has named may lead unless a member on a newer timeline has answered it.
class PromotionChecker final : public ServerWatcher {
 public:
  PromotionChecker(Truth& truth, const FailsafeChecker& failsafe)
      : truth_(truth), failsafe_(failsafe) {}
  void promotion_began(SimServer& server) override;

 private:
  void check_newer_copy(const SimServer& server, const ClusterView& view);

  Truth& truth_;
  const FailsafeChecker& failsafe_;
};

// Each acknowledged commit exists on the next primary. With `none_may_be_lost`, every commit waited
// for all standbys, and each promotion is checked. Otherwise the check applies only to the first
// promotion after expect_all(), as in a switchover.
//
// With `none_may_be_lost` there is one exception. A member whose data directory was replaced by an
// older one may be elected although it lacks commits. To the other nodes it looks like a replica
// that lags, as in asynchronous replication.
class LostCommitChecker final : public ServerWatcher {
 public:
  LostCommitChecker(Truth& truth, bool none_may_be_lost)
      : truth_(truth), none_may_be_lost_(none_may_be_lost) {}
  void data_replaced(SimServer& server) override;
  void promotion_began(SimServer& server) override;
  void became_writable(SimServer& server) override;
  void acknowledged(SimServer& server, std::uint64_t row) override;
  // From now on no commit on `primary` may be lost. Commits that `primary` lacks at this moment
  // were lost in earlier failovers, and are not counted.
  void expect_all(const SimServer& primary);
  std::uint64_t acknowledged_count() const noexcept { return acknowledged_.size(); }
  std::uint64_t lost_count() const noexcept { return lost_; }
  TimePoint last_acknowledged() const noexcept { return last_; }

 private:
  // Removes the rows that the server lacks from acknowledged_, and returns their number. `example`
  // gets one of these rows.
  std::uint64_t forget_missing(const SimServer& server, std::uint64_t& example);
  // For a store that has lost all keys: reports a violation if the new primary `server` lacks the
  // row `missing`, although one of the members in `known` has it.
  void check_newest(const SimServer& server,
                    std::uint64_t missing,
                    const Truth::KnownMembers& known);

  Truth& truth_;
  bool none_may_be_lost_;
  bool expect_all_ = false;
  std::vector<std::uint64_t> acknowledged_;  // rows that must still exist
  // Data directories (SimDataDir::copy) that have replaced another one, and have not received all
  // acknowledged commits since then.
  std::set<std::uint64_t> older_;
  std::set<std::string> elected_;  // servers whose latest promotion was no restart in place
  std::uint64_t lost_ = 0;
  TimePoint last_{};
};

// If a leader acknowledged a commit while `sync` named this leader, the next leader has the commit,
// because a standby without it can't be elected. There are three exceptions. An operator may name a
// server that lacks some commits. A store that has lost all keys no longer knows which standbys
// have every commit. An external server can confirm commits under the name of a member until the
// leader notices it. Commits from before synchronous mode was switched off may be lost, too.
// For a store that was restored while no agent ran, see cannot_know_of_restore().
class SyncCommitChecker final : public ServerWatcher {
 public:
  explicit SyncCommitChecker(Truth& truth) : truth_(truth) {}
  void configured(bool synchronous);
  void acknowledged(SimServer& server, std::uint64_t row) override;
  void became_writable(SimServer& server) override;

  void after_step(NodeId node, const ha::Machine& machine);

 private:
  bool stranger_is_new(const SimServer& primary);
  bool cannot_know_of_restore(const SimServer& server) const;

  Truth& truth_;
  bool synchronous_ = true;
  std::set<std::uint64_t> rows_;
  std::uint64_t stranger_at_ = 0;  // SimServer::period() of the primary from which it streams
  TimePoint stranger_since_{};
};

// A standby never applies WAL from an upstream whose log differs from its own.
class DivergenceChecker final : public ServerWatcher {
 public:
  explicit DivergenceChecker(Truth& truth) : truth_(truth) {}
  void diverged_unnoticed(SimServer& standby, SimServer& upstream) override;

 private:
  Truth& truth_;
  std::set<std::pair<std::string, std::string>> told_;
};

// Two rules apply after the real end of a node's session: the node no longer believes that the
// session is valid, and its guard has already ended the server. Called after each decision.
class LeaseChecker {
 public:
  LeaseChecker(Truth& truth, Duration drift_allowance)
      : truth_(truth), allowance_(drift_allowance) {}
  void after_step(NodeId node, const ha::Machine& machine, const SimGuard& guard);

 private:
  Truth& truth_;
  Duration allowance_;
  std::map<NodeId, TimePoint> promised_;  // on the node's clock
};

// During a pause there is no fencing and no failover. Neither agent nor guard ends a primary, and
// no replica is promoted unless an operator has named it. For each node the pause begins and ends
// at the moment when the node reads the change from the store.
// So a leader that is cut off continues after the pause, and no other server may become a primary
// beside it.
class PauseChecker final : public ServerWatcher {
 public:
  explicit PauseChecker(Truth& truth) : truth_(truth) {}
  void named(const std::string& candidate) { named_.insert(candidate); }
  void after_step(NodeId node, const ha::Machine& machine, const ha::Decision& decision);
  void fenced(SimServer& server) override;
  void promotion_began(SimServer& server) override;
  void became_writable(SimServer& server) override;

 private:
  Truth& truth_;
  std::set<std::string> paused_;
  std::set<std::string> named_;
  std::map<std::string, TimePoint> store_failed_;  // each node's last failed call in this pause
  std::set<std::string> unsaved_;  // nodes that could not save their last configuration
};

// Each request of an operator gets exactly one answer, unless the agent that received the request
// ends first.
class RequestChecker {
 public:
  explicit RequestChecker(Truth& truth) : truth_(truth) {}
  std::uint64_t asked(NodeId node);
  void answered(std::uint64_t request, int status);
  void agent_ended(NodeId node);
  std::size_t open() const noexcept;
  std::uint64_t answered_count() const noexcept { return answered_; }
  // Reports requests without an answer. Call this when all requests had enough time to be answered.
  void check_all_answered();

 private:
  struct Request {
    NodeId node{};
    int answers = 0;
    bool void_ = false;
  };
  Truth& truth_;
  std::vector<Request> requests_;
  std::uint64_t answered_ = 0;
};

// While a cluster follows an external server, none of the cluster's own servers is promoted.
// A store that was restored or emptied does not show the demotion. The rule then applies to the members
// that have read the demotion before.
class StandbyChecker final : public ServerWatcher {
 public:
  explicit StandbyChecker(Truth& truth) : truth_(truth) {}
  // Tells the checker whether the cluster now follows an external server. The nodes learn this only
  // after some time. So a promotion within `until_known` is no violation.
  void configured(bool standby, Duration until_known);
  void promotion_began(SimServer& server) override;
  void data_replaced(SimServer& server) override { informed_.erase(server.directory().copy); }
  void after_step(const SimServer& server, const ha::Machine& machine);

 private:
  Truth& truth_;
  std::optional<TimePoint> since_;
  // The data directories (SimDataDir::copy) in which an agent has noted the present demotion.
  std::set<std::uint64_t> informed_;
};

// Passes each event to all checkers. Servers with the host number `hosts` or higher do not belong
// to the cluster, and are ignored unless watch() adds them.
class WatcherList final : public ServerWatcher {
 public:
  explicit WatcherList(std::size_t hosts) : hosts_(hosts) {}
  void watch(const SimServer& server) { more_.insert(server.host()); }
  void add(ServerWatcher& watcher) { list_.push_back(&watcher); }
  // Hides the events of one server from the checkers. Null: of none.
  void ignore(const SimServer* server) noexcept { ignored_ = server; }
  void promotion_began(SimServer& server) override {
    for (auto* one : of(server)) one->promotion_began(server);
  }
  void became_writable(SimServer& server) override {
    for (auto* one : of(server)) one->became_writable(server);
  }
  void no_longer_writable(SimServer& server) override {
    for (auto* one : of(server)) one->no_longer_writable(server);
  }
  void acknowledged(SimServer& server, std::uint64_t row) override {
    for (auto* one : of(server)) one->acknowledged(server, row);
  }
  void fenced(SimServer& server) override {
    for (auto* one : of(server)) one->fenced(server);
  }
  void data_replaced(SimServer& server) override {
    for (auto* one : of(server)) one->data_replaced(server);
  }
  void diverged_unnoticed(SimServer& standby, SimServer& upstream) override {
    for (auto* one : of(standby)) one->diverged_unnoticed(standby, upstream);
  }

 private:
  std::span<ServerWatcher* const> of(const SimServer& server) const {
    if (&server == ignored_) return {};
    if (server.host() < hosts_ || more_.contains(server.host())) return list_;
    return {};
  }
  std::size_t hosts_;
  std::set<std::size_t> more_;
  std::vector<ServerWatcher*> list_;
  const SimServer* ignored_ = nullptr;
};

}  // namespace spilo::testing
