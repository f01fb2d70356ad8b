// Follows the status board, and writes the switchover request when a failback is due.
#pragma once

#include <boost/asio/awaitable.hpp>

#include "runtime/cluster_store.hpp"
#include "runtime/status_board.hpp"
#include "spilo/core/log.hpp"

namespace spilo::failback {

// Runs until it is cancelled, and fills PublicStatus::failback. It has no timer, because the
// supervisor publishes at each heartbeat. It calls the store only for a request.
boost::asio::awaitable<void> watch(StatusBoard& board, ClusterStore& store, Logger logger);

}  // namespace spilo::failback
