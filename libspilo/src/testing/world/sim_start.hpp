// The start of a simulated agent that does not reach the store. As in a real node, the StandIn
// answers until the first read succeeds, and the supervisor then takes its promises over.
#pragma once

#include "runtime/call_set.hpp"
#include "runtime/cluster_store.hpp"
#include "runtime/stand_in.hpp"
#include "runtime/supervisor.hpp"

namespace spilo::testing {

class SimStart {
 public:
  SimStart(const boost::asio::any_io_executor& executor,
           Ports ports,
           ha::Identity identity,
           Logger logger);

  // Waits for the store, and then runs `supervisor`.
  Async<int> run(Supervisor* supervisor);
  // Null once the supervisor runs.
  StandIn* stand_in() noexcept { return supervised_ ? nullptr : &*stand_in_; }

 private:
  Clock& clock_;
  ClusterStore store_;
  std::shared_ptr<CallSet> calls_;
  std::optional<StandIn> stand_in_;
  TimePoint leases_over_{};
  bool supervised_ = false;
};

}  // namespace spilo::testing
