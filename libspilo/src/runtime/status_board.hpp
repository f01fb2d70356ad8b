// The status that a node shows to the outside. The supervisor publishes a new object after every
// step, and never changes an old one. REST handlers only read this object. So health checks get an
// answer even if the store or PostgreSQL hangs.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ha/facts.hpp"
#include "ha/outcome.hpp"

namespace spilo {

// Recorded whenever the node's decision changes. `GET /why` shows these records.
struct DecisionRecord {
  std::uint64_t sequence = 0;
  WallTime wall{};
  TimePoint at{};
  NodeName node;
  std::string rule;
  std::string sentence;  // what the node did, and why
  // The sentence as it was last, as long as the decision applied. It can tell a duration that grows.
  std::string last_sentence;
  std::string event;  // the event that led to the decision
  // The facts that the decision is based on: role, remaining time of the lease, leader, timeline,
  // WAL positions.
  json::Value inputs;
  ha::Outcome outcome = ha::Outcome::routine;  // of `sentence`
};

// This node has begun to serve as the leader.
struct Takeover {
  WallTime time{};
  NodeName from;
  std::string cause;
};

struct PublicStatus {
  ha::Identity identity;
  std::optional<NodeView> node;
  std::optional<ClusterView> cluster;  // as last read from the store
  bool store_answers = false;
  // No read of the store has succeeded for a ttl, or since the agent's start. Renewals may still succeed.
  bool read_failed = false;
  std::string store_problem;
  WallTime store_last_seen{};  // date and time of the store's last definite answer
  TimePoint store_answered_at{};
  // Whether the node held the lock when this status was written, or led on promises instead
  // (ha::leads_on_promises()). Both might have expired since, so a reader must also compare
  // lock_valid_until with the clock.
  bool holds_lock = false;
  // No other node can lead before this time (ha::safe_until()). GET /primary answers 200 only until
  // then.
  TimePoint lock_valid_until{};
  std::uint64_t token = 0;  // fencing token of our grant, 0 without the lock
  bool failsafe_active = false;
  // True if this node can't lead: the guard does not work, or a watchdog device is required and
  // does not work.
  bool watchdog_failed = false;
  // This node stops its server, or has stopped it, to hand the lock over to another member.
  bool hands_over = false;
  std::string task;          // the running task and its progress; empty: none
  std::uint64_t copy = 0;    // number of the last reinitialize task that has ended
  std::string copy_problem;  // why that task failed; empty: it succeeded
  std::string state;         // as in the member key: "running", "creating replica", …
  std::string role;          // as in the member key: "primary", "replica", "demoted", …
  std::string rule;
  std::string summary;
  // The agent was told to end. It also stops PostgreSQL, unless the cluster is paused.
  bool stopping = false;
  TimePoint alive_until{};    // for /liveness: the agent counts as working until then
  std::uint64_t version = 0;  // number of this status
  // The version of the cluster's configuration that the server has loaded. Zero: the server is
  // about to load a new version. std::nullopt: not known yet.
  std::optional<dcs::Version> config_loaded;
  // The store was restored from a backup, and no node has taken the lock since.
  bool store_restored = false;
  // As in Member. Without the store, the member key in `cluster` is outdated.
  std::string sync_problem;
  std::string disk_problem;
  Ballot ballot{};
  // Whether `outcome` is ha::Outcome::needs_operator.
  bool needs_operator = false;
  // The part of the lease in which no other node takes itself for the leader, even if a lock is
  // revoked. Zero without the lock.
  TimePoint exclusive_from{};
  TimePoint exclusive_until{};
  ha::Outcome outcome = ha::Outcome::routine;  // what `summary` means
  ha::LeaderProbe leader_probe = ha::LeaderProbe::off;
  // On a leader that a preferred member outranks: when failback is due, or what prevents it.
  std::string failback = {};
};

// Use it from one strand only.
class StatusBoard {
 public:
  explicit StatusBoard(std::size_t ring = 200) : ring_(ring) {}
  std::shared_ptr<const PublicStatus> get() const noexcept { return status_; }
  void publish(std::shared_ptr<const PublicStatus> status);
  void record(DecisionRecord record);
  // The newest recorded decision still applies, but its sentence may have changed.
  void restate(const std::string& sentence);
  const std::deque<DecisionRecord>& records() const noexcept { return records_; }
  // Registers a function that is called on the executor after every publish(). Operations use it to
  // wait for a change. Returns an id for unsubscribe().
  int subscribe(std::function<void()> changed);
  void unsubscribe(int id);
  // The supervisor sets this, and the list of events takes it.
  std::optional<Takeover> takeover;

 private:
  std::size_t ring_;
  std::shared_ptr<const PublicStatus> status_ = std::make_shared<PublicStatus>();
  std::deque<DecisionRecord> records_;
  std::map<int, std::function<void()>> listeners_;
  int next_id_ = 1;
};

}  // namespace spilo
