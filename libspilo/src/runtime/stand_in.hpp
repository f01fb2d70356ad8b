// Answers requests to this node until its store has answered for the first time.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ha/machine.hpp"
#include "ports/postgres.hpp"
#include "runtime/signal.hpp"
#include "runtime/status_board.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo {

// Answers for the node until its supervisor exists. It shows PostgreSQL's state on the board. If a
// leader has lost the store, too, this class promises that leader not to take the lock. Without this
// promise, the leader would have to stop its server when the agent of one replica restarts. If this
// node's server is a stopped replica of that leader, this class starts it, because commits may wait
// for it. It ends a primary that certainly has no lease. It does nothing else to PostgreSQL.
class StandIn {
 public:
  // `last`: the cluster's configuration when this node last saw it.
  // `upstream`: the server that this node's server follows, as in NodeView::upstream. Empty: none,
  // or this node must not start its server.
  StandIn(boost::asio::any_io_executor executor,
          Clock& clock,
          Postgres& postgres,
          StatusBoard& board,
          ha::Identity identity,
          const std::optional<DynamicConfig>& last,
          std::string upstream,
          Logger logger);

  // Observes PostgreSQL once a second. Ends soon after end(), or immediately if the call is also
  // cancelled.
  boost::asio::awaitable<void> run();
  void end();
  // Completes when the status board shows an observation that is at most `age` old, but not later
  // than at the deadline.
  boost::asio::awaitable<void> refresh(Duration age, TimePoint deadline);
  // Answers POST /failsafe, like Supervisor::hear_failsafe.
  std::pair<int, std::string> hear_failsafe(const FailsafeQuestion& question);
  // Returns the last question of each leader. The supervisor gets these questions when it starts, so
  // that it keeps the promises, and knows how far the leader's log reached.
  std::vector<ha::FailsafeHeard> heard() const;
  // Kills a primary. Call this once each lease of an earlier agent has expired. `store` is for the log.
  void end_leaderless_primary(std::string_view store);
  // During a pause, the stand-in does not end a primary that has never had a lease.
  void note_pause(bool paused) noexcept { paused_ = paused; }
  // The next status shows why the last read of the store has failed.
  void note_store_problem(std::string problem) { store_problem_ = std::move(problem); }

 private:
  // Returns the questions of leaders whose promises have not expired.
  std::vector<FailsafeQuestion> promised() const;
  void show(NodeView view);
  boost::asio::awaitable<void> start_replica();
  void end_without_lease();

  Clock& clock_;
  Postgres& postgres_;
  StatusBoard& board_;
  const ha::Identity identity_;
  const DynamicConfig config_;
  bool paused_;
  const std::string upstream_;
  Logger logger_;
  Signal wake_;
  bool ended_ = false;
  ha::Memory memory_;                              // has the promises
  std::map<NodeName, FailsafeQuestion> accepted_;  // the last question of each leader
  TimePoint start_not_before_{};
  std::string store_problem_ = "it has not answered since this agent started";
};

}  // namespace spilo
