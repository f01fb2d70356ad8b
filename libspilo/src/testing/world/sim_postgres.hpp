// The Postgres port over a SimServer. Each agent that starts gets a new SimPostgres. Steps that the
// agent itself has to take, such as those of a rejoin, run on its node and stop when the agent is
// frozen or crashes. The server continues without the agent.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "ports/postgres.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {

class SimPostgres final : public Postgres {
 public:
  // Destroy a SimPostgres only after a crash of its node, or when all its operations have
  // completed.
  SimPostgres(SimWorld& world, NodeId node, SimServers& servers, SimServer& server);
  ~SimPostgres() override;
  SimPostgres(const SimPostgres&) = delete;
  SimPostgres& operator=(const SimPostgres&) = delete;

  Async<NodeView> observe(TimePoint deadline) override;
  Async<void> perform(ha::Task task) override;
  Async<void> sync_slots(SlotPlan plan, TimePoint deadline) override;
  Async<void> set_sync_names(SyncNames names, TimePoint deadline) override;
  Async<void> set_gate(bool open, TimePoint deadline) override;
  void configure(const DynamicConfig& config) override;
  void remember(const ClusterMemory& memory) override { server_.remember(memory); }
  void may_write_until(TimePoint until) override { may_write_until_ = until; }
  Async<bool> listens(std::string conn_url, TimePoint deadline) override;
  Async<bool> leads(std::string conn_url, TimePoint deadline) override;
  Async<bool> member_leads(NodeName member, std::string conn_url, TimePoint deadline) override;
  Async<Duration> ask_leader(std::string conn_url, TimePoint deadline) override;
  Async<void> test_disk(TimePoint deadline) override;
  Result<void> kill_now() override;
  void on_change(std::function<void()> wake) override;
  std::string progress() const override { return doing_; }
  void run_callback(std::string action, std::string role) override;

 private:
  using Step = std::function<void(SimServer::Done)>;
  Async<void> tell_server(std::function<void()> what, std::string name, TimePoint deadline);
  Async<void> step(Step begin, Duration limit, std::string what);
  Async<void> perform_unguarded(ha::Task task);
  Async<void> bootstrap();
  Async<void> copy(ha::Task task);
  Async<void> start(ha::Task task);
  Async<void> stop(ha::Task task);
  Async<void> restart(ha::Task task);
  Async<void> rejoin(ha::Task task);
  Async<void> launch_standby(ha::Task task);
  Async<void> launch_primary(Duration limit, std::string what);
  Result<void> may_write(std::string_view what) const;
  SimServer* upstream(const ha::Task& task) const;

  SimWorld& world_;
  NodeId node_;
  SimServers& servers_;
  SimServer& server_;
  Rng rng_;
  DynamicConfig config_;
  bool no_sync_names_ = false;  // the next reload sets synchronous_standby_names to an empty value
  std::string doing_;
  bool busy_ = false;
  bool watched_ = false;  // the last observation showed a running server
  TimePoint may_write_until_ = TimePoint::max();
};

}  // namespace spilo::testing
