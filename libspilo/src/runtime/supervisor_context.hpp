// The state that the parts of a supervisor share. Private to runtime/.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <functional>
#include <memory>

#include "ha/machine.hpp"
#include "runtime/call_set.hpp"
#include "runtime/supervisor.hpp"
#include "spilo/core/log.hpp"

namespace spilo {

// A step or a task that takes this long is an event for the reader of the log.
inline constexpr Duration noticeable = std::chrono::seconds(3);

struct SupervisorContext {
  Ports ports;
  const ha::Machine& machine;
  Logger logger;
  std::function<void(ha::Event)> post;  // queues an event for the machine
  std::shared_ptr<CallSet> calls;

  CallSet::Id start(boost::asio::awaitable<void> call) const {
    return calls->start(std::move(call));
  }
  TimePoint within(Duration limit) const { return ports.clock.now() + limit; }
  // The time limit for most operations on the store and on PostgreSQL.
  Duration patience() const {
    return ha::timing(machine.identity(), machine.facts()).retry_timeout;
  }
  // True if the cluster is paused, as far as this node knows.
  bool paused() const {
    const auto& cluster = machine.facts().cluster;
    return cluster && cluster->config && cluster->config->pause;
  }
};

}  // namespace spilo
