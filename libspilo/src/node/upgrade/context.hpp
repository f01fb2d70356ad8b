// What the parts of a node's work on a major upgrade share. They learn the state of the cluster from
// the status board, which the supervisor or the Interlude keeps up to date.
#pragma once

#include <functional>
#include <string>

#include "config/node_options.hpp"
#include "host.hpp"
#include "ports/postgres.hpp"
#include "runtime/is_cancelled.hpp"
#include "runtime/status_board.hpp"
#include "runtime/upgrade_keys.hpp"
#include "runtime/with_deadline.hpp"
#include "spilo/config/config.hpp"

namespace spilo::node {

class UpgradeContext {
 public:
  using Condition = std::function<bool()>;

  UpgradeContext(boost::asio::any_io_executor ex,
                 ClusterStore& keys,
                 StatusBoard& status,
                 const config::Config& file,
                 std::unique_ptr<UpgradeHost> node,
                 Logger log)
      : executor(std::move(ex)),
        store(keys),
        clock(keys.clock()),
        board(status),
        config(file),
        host(std::move(node)),
        logger(std::move(log)) {}

  const NodeName& me() const noexcept { return config.node->identity.node; }
  // These refer to the present status of the board, so do not keep them across a co_await.
  const ClusterView& view() const;
  const upgrade::Record& record();

  // Waits until the board shows a state for which `holds` is true. False: the wait was cancelled.
  boost::asio::awaitable<bool> until(Condition holds);
  // Like until(), but gives up at `limit`. Fails with timed_out or cancelled.
  Async<void> until(Condition holds, TimePoint limit);
  // Runs `step`, and cancels it when `ends` becomes true.
  template <class T>
  Async<T> unless(Condition ends, Async<T> step) {
    return with_limit(until(std::move(ends)), std::move(step), "the upgrade has moved on");
  }
  // Whether the store has left the phase of `seen`, or the run has been abandoned.
  Condition has_left(const upgrade::Record& seen);
  // Changes the record if it is still in the phase of `seen`. If the leader has lost the lock, calls
  // the run off instead. Tries until the store has answered and the board shows the result.
  boost::asio::awaitable<void> amend(upgrade::Record seen, upgrade::Change change);
  boost::asio::awaitable<void> advance(upgrade::Record seen, upgrade::Phase next);
  boost::asio::awaitable<void> call_off(upgrade::Record seen, std::string reason);
  // Calls the run off if the store confirms that it is abandoned.
  boost::asio::awaitable<void> give_up(upgrade::Record seen);

  // Logs findings in full, because the store may get only a part of them.
  void log_findings(std::string_view kind, const std::vector<std::string>& findings) const;

  boost::asio::any_io_executor executor;
  ClusterStore& store;
  Clock& clock;
  StatusBoard& board;
  const config::Config& config;
  const std::unique_ptr<UpgradeHost> host;
  Logger logger;
  std::function<Async<std::string>(Spares)> check_work;  // as in PgController; may be empty

 private:
  upgrade::Record record_;
  dcs::Version parsed_;
};

// ---- attendance.cpp
// Does the steps of an upgrade for which PostgreSQL runs under its supervisor: the checks, the end of
// the outage, the aftercare, and the removal of old files. Runs until it is cancelled.
boost::asio::awaitable<void> attend_upgrades(UpgradeContext& context);

// ---- outage.cpp
// Whether the supervisor must not start on the present data.
bool upgrade_holds_node(const ClusterView& view, const UpgradeHost& host);
// Does the steps for which no supervisor may run. Returns when the data directory has the data that
// the store names, or none. `say` shows why the node waits for something other than the next phase.
// `last_words`: the supervisor's last sentence. Empty: this agent has had no supervisor yet.
Async<void> pass_outage(UpgradeContext& context,
                        std::function<void(std::string)> say,
                        std::string last_words);

// ---- rollback.cpp
// Whether this node is the kept member, and has the old data.
bool is_kept(const upgrade::Record& record, const NodeName& me, const UpgradeHost& host);
// Does the kept member's step in the present phase, or waits for the next phase.
boost::asio::awaitable<void> stay_kept(UpgradeContext& context);
// Records that this leader's server is stopped, and waits until the rollback or the lock has ended.
boost::asio::awaitable<void> confirm_stop(UpgradeContext& context);
// Waits until `ended` is true. This node's server must be stopped. If the store was rolled back
// without this last leader's confirmation, gives it now. False: the wait was cancelled.
boost::asio::awaitable<bool> wait_stopped(UpgradeContext& context, UpgradeContext::Condition ended);

// ---- replica.cpp
// Stops this replica at the old primary's last checkpoint, builds the new cluster in its workspace
// unless it is kept, and reports the result.
Async<void> link_replica(UpgradeContext& context);
bool is_stopped_at(const UpgradeHost& host, const upgrade::Record& record);
Async<void> stop_server(UpgradeContext& context);

}  // namespace spilo::node
