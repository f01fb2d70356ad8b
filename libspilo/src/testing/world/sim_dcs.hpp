// A simulated consensus store: one linearizable server (SimDcs), and a client for each simulated
// process (SimStore, which implements dcs::Store). The network between them can have faults.
//
//   SimDcs dcs(world);
//   SimStore store(dcs, n1, Scope("batman"));
//   dcs.link(n1).lose_answer_permille = 100;   // every tenth write takes effect without an answer
//   dcs.set_down(SimDcs::Down::refusing);
//
// Sessions expire by the server's own clock. As in etcd, the era and the count of a version come
// from one revision number. Tests and checkers can read the real state of the store with peek() and
// session_expires(). At each renewal SimDcs checks that the client's lease does not last longer
// than the session, and otherwise reports a violation to the world.
//
// SimDcs must live as long as the world uses it, and a SimStore as long as its operations.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "spilo/core/ids.hpp"
#include "spilo/ports/dcs.hpp"
#include "testing/world/sim_world.hpp"

namespace spilo::testing {

// The network between one node and the store. The values can be changed at any time. They apply to
// messages that are sent later. Only `cut` also stops messages that are already on their way.
struct StoreLink {
  Duration latency_min = std::chrono::microseconds(200);  // one way
  Duration latency_max = std::chrono::milliseconds(3);
  // Of a thousand messages, this many are delayed by up to slow_max. Later messages can then arrive
  // before them.
  unsigned slow_permille = 0;
  Duration slow_max{};
  unsigned refuse_permille = 0;  // requests that fail with errc::unavailable
  // Of a thousand requests, this many are lost. A write then fails with errc::ambiguous at its
  // deadline, and has had no effect.
  unsigned lose_request_permille = 0;
  // Of a thousand answers, this many are lost. A write then fails with errc::ambiguous at its
  // deadline, although it has taken effect.
  unsigned lose_answer_permille = 0;
  unsigned stale_permille = 0;  // reads with Freshness::local_replica that return old data
  Duration stale_max{};         // the maximum age of such a read
  bool cut = false;             // a partition: no message arrives, and none is refused
  bool read_only = false;       // commits fail with errc::denied, but the session can be renewed
  bool loses_reads = false;     // reads get no answer, as on a network that drops large packets
};

class SimDcs {
 public:
  struct Options {
    Duration session_ttl_min = std::chrono::seconds(1);
    Duration session_ttl_max = std::chrono::hours(24);
    std::size_t value_bytes_max = 1 << 20;
    // True: if a client changes the ttl, the store opens another session, as etcd, Consul and
    // ZooKeeper do.
    bool session_ttl_is_fixed = false;
    int clock_drift_ppm = 0;  // of the server; positive: sessions expire too early
    // A lease may last longer than its session by this part of the ttl, because both clocks drift.
    // Only a longer lease is reported as a violation.
    int drift_allowance_ppm = 0;
    bool watch_has_values = false;  // as on etcd: see Store::reported_writes()
  };

  SimDcs(SimWorld& world, Options options);
  explicit SimDcs(SimWorld& world) : SimDcs(world, Options{}) {}
  SimDcs(const SimDcs&) = delete;
  SimDcs& operator=(const SimDcs&) = delete;

  // ---- faults ----
  StoreLink& link(NodeId node);
  void heal_links();                         // all links work again
  enum class Down { no, refusing, silent };  // silent: requests get no answer
  void set_down(Down how);
  Down down() const noexcept { return down_; }
  // Deletes all keys and sessions. With `forget_revision` the revision number also starts from 1
  // again, as in a new installation.
  void wipe(bool forget_revision);
  // Replaces the store by a new, empty one, as if all its servers were set up again. The revision
  // number starts from 1, so the versions of new keys can be equal to versions in the old store.
  // Requests to the old store get no answer.
  void replace();
  // The content of a backup. restore() replaces the current content by it, as if a server came back
  // with an old disk. The revision number continues from its value in the backup. Each session in
  // the backup gets its whole ttl again.
  class Backup;
  std::shared_ptr<const Backup> back_up() const;
  void restore(const Backup& backup);
  void expire_sessions(NodeId node);  // immediately, although their leases still run
  void linger(Duration at_most);  // sessions that expire from now on live up to this much longer

  // ---- the real state ----
  std::optional<dcs::Entry> peek(const Scope& scope, const std::string& key) const;
  dcs::Snapshot snapshot(const Scope& scope) const;
  bool has_session(const SessionId& session) const { return sessions_.contains(session); }
  std::optional<NodeId> owner_of(const SessionId& session) const {
    const auto found = sessions_.find(session);
    return found == sessions_.end() ? std::nullopt : std::optional(found->second.node);
  }
  // The real end of the session, if it is not renewed again. Nothing if the session has already
  // ended.
  std::optional<TimePoint> session_expires(const SessionId& session) const;
  std::uint64_t revision() const noexcept { return revision_; }
  // Registers the function to call directly after every change below a scope, with the name of the
  // scope.
  void on_change(std::function<void(const Scope&)> changed) { on_change_ = std::move(changed); }
  // The number of requests by kind: "read", "commit", "renew", "end_session", "changed_since".
  const std::map<std::string, std::uint64_t>& requests() const noexcept { return requests_; }

  // Writes by an administrator: they do not go through a node's client, its network or its session.
  void put(const Scope& scope, const std::string& key, std::string value);
  void erase(const Scope& scope, const std::string& key);

 private:
  friend class SimStore;
  struct Item {
    std::string value;
    dcs::Version version;
    SessionId owner;
  };
  using Tree = std::map<std::string, Item>;
  struct Space {  // the keys of one scope
    Tree tree;
    std::uint64_t changed = 1;
    // Earlier states of the scope, each with the time at which it was replaced. Stale reads return
    // one of them.
    std::deque<std::pair<TimePoint, dcs::Snapshot>> past;
    // All changes after the revision `writes_after`. Empty after a deletion.
    std::vector<dcs::Entry> writes;
    std::uint64_t writes_after = 0;
  };
  struct Session {
    NodeId node{};
    Duration ttl{};
    TimePoint expires{};
    SimWorld::WaitId expiry{};
  };
  struct Watch {
    std::string scope;
    NodeId node{};
    std::weak_ptr<SimAnswer<Result<dcs::Index>>> answer;
  };

  template <class T>
  void carry(NodeId node,
             std::string verb,
             std::shared_ptr<SimAnswer<Result<T>>> answer,
             std::function<Result<T>()> serve);
  Duration delay(NodeId node);
  Duration watch_delay(NodeId node);
  Space& space(const std::string& scope);
  dcs::Snapshot snapshot_of(const Space& space) const;
  dcs::Snapshot stale_snapshot(const Space& space, NodeId node);
  void remember(Space& space);
  // `writes`: the whole change, if it deletes no key.
  void changed(const std::string& scope, std::vector<dcs::Entry> writes = {});
  void notify(std::size_t watch_id);
  void refuse_watch(const Watch& watch);
  void reset_watches();
  void forget_everything();
  void begin_revisions_anew();
  void forget_session(const SessionId& session);
  void schedule_expiry(const SessionId& id);
  Duration by_server_clock(Duration span) const;

  Result<dcs::Snapshot> serve_read(const std::string& scope, dcs::Freshness freshness, NodeId node);
  Result<dcs::Committed> serve_commit(const std::string& scope,
                                      const dcs::Transaction& transaction,
                                      const SessionId& session);
  Result<SessionId> serve_renew(NodeId node, const SessionId& session, Duration ttl);
  Result<void> serve_end(const SessionId& session);
  void check_lease(NodeId node, const dcs::Lease& lease, Duration ttl);

  SimWorld& world_;
  Options options_;
  Rng rng_;
  Down down_ = Down::no;
  Duration linger_{};
  std::uint64_t revision_ = 1;
  std::uint64_t losses_ = 0;  // how often the store was emptied, replaced or restored
  std::uint64_t next_session_ = 1;
  std::map<std::string, Space> spaces_;
  std::map<SessionId, Session> sessions_;
  std::map<NodeId, StoreLink> links_;
  std::map<std::size_t, Watch> watches_;
  std::size_t next_watch_ = 0;
  std::map<std::string, std::uint64_t> requests_;
  std::function<void(const Scope&)> on_change_;
};

// The store client of a node. If the process of the node crashes, its session still exists in the
// store, but the node's next client does not know the id of the session.
class SimStore final : public dcs::Store {
 public:
  SimStore(SimDcs& server, NodeId node, Scope scope)
      : server_(server), node_(node), scope_(std::move(scope)) {}
  SimStore(const SimStore&) = delete;
  SimStore& operator=(const SimStore&) = delete;

  dcs::Limits limits() const noexcept override;
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override;
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override;
  Async<void> end_session(TimePoint deadline) override;
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override;
  std::vector<dcs::Entry> reported_writes(dcs::Index seen, dcs::Index reported) override;

  const SessionId& session() const noexcept { return session_; }

 private:
  Error failed(Waited how, bool write, const char* verb) const;

  SimDcs& server_;
  NodeId node_;
  Scope scope_;
  SessionId session_;
  bool is_ending_ = false;    // end_session() got no answer, and may still take effect
  std::uint64_t losses_ = 0;  // SimDcs::losses_ at the last report of the watch
};

}  // namespace spilo::testing
