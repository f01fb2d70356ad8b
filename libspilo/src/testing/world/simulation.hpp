// A whole cluster in virtual time. Each node has a host with a simulated PostgreSQL server and its
// guard, and an agent: the real Supervisor with simulated ports. Clients commit rows to every
// server that accepts them, and the checkers watch.
//
//   Simulation cluster(Simulation::Options{.seed = 42, .nodes = 3});
//   cluster.start_all();
//   cluster.run_until_healthy(60s);
//   cluster.crash_agent(0);  // kill -9 of the agent; its server and guard keep running
//   cluster.world().run_for(30s);
//   for (const auto& text : cluster.world().violations()) …
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/supervisor.hpp"
#include "testing/checkers/checkers.hpp"
#include "testing/world/sim_dcs.hpp"
#include "testing/world/sim_guard.hpp"
#include "testing/world/sim_network.hpp"
#include "testing/world/sim_peers.hpp"
#include "testing/world/sim_postgres.hpp"
#include "testing/world/sim_server.hpp"
#include "testing/world/sim_world.hpp"

namespace spilo::testing {

class Simulation {
 public:
  struct Options {
    std::uint64_t seed = 1;
    std::size_t nodes = 3;
    Timing timing;
    bool failsafe = true;
    bool check_timeline = true;
    Duration primary_start_timeout = std::chrono::seconds(300);
    std::int64_t maximum_lag_on_failover = 1 << 20;
    bool wait_for_all_standbys = false;  // each commit waits for all standbys, so none may be lost
    Duration commit_interval = std::chrono::milliseconds(100);  // zero: no clients
    int drift_ppm_max = 0;  // largest error of a host's clock, in parts per million
    bool store_ttl_is_fixed = false;
    // During the simulation, the ttl can be changed to at most this multiple of its first value.
    int ttl_factor_max = 1;
    int store_drift_ppm = 0;
    ha::Identity::Plant plant;
    bool no_guard = false;
    std::vector<int> failover_priority;  // by node; 1 if there is no entry
    std::string synchronous_mode;        // "on", "quorum"; empty: off
    bool synchronous_mode_strict = false;
    int synchronous_node_count = 1;
    bool standby = false;  // a standby cluster that follows outside()
    // False: the checkers do not rely on leases. They accept two primaries, and clocks of any rate.
    bool checks_leases = true;
    bool records_decisions = true;  // false: the record of the run lacks them, which saves time
    // True: an agent that starts without the store runs the stand-in of a real node until the store
    // answers. False: its supervisor runs at once.
    bool stand_in = false;
    std::vector<std::string> zones = {};      // by node; none if there is no entry
    std::string synchronous_cross_site = {};  // empty: not set
    // By node: whether its agent sets the replication defaults. With any entry, the first
    // configuration has no primary_start_timeout. See also update_agent().
    std::vector<bool> sets_defaults = {};
    bool watch_has_values = false;  // as SimDcs::Options::watch_has_values
    // True: the first configuration has no synchronous mode, and the agents set their defaults.
    // `synchronous_mode` then only tells the checkers what to expect.
    bool mode_is_default = false;
  };

  explicit Simulation(Options options);
  ~Simulation();
  Simulation(const Simulation&) = delete;
  Simulation& operator=(const Simulation&) = delete;

  SimWorld& world() noexcept { return world_; }
  SimDcs& dcs() noexcept { return dcs_; }
  SimNetwork& network() noexcept { return network_; }
  const Options& options() const noexcept { return options_; }
  std::size_t size() const noexcept { return options_.nodes; }
  SimServer& server(std::size_t host) { return *hosts_.at(host)->server; }
  SimGuard& guard(std::size_t host) { return *hosts_.at(host)->guard; }
  // An external primary, which also has clients. Exists only with Options::standby.
  SimServer& outside() { return *outside_; }
  // Starts another machine with the same node name as `host`, but with an address of its own. Only
  // one such machine can run at a time.
  void start_namesake(std::size_t host, SimDataDir data);
  void end_namesake();
  bool has_namesake() const;
  // An external server that can run with a copy of a member's data.
  SimServer& stranger();
  NodeId node(std::size_t host) const { return hosts_.at(host)->node; }
  const std::string& name(std::size_t host) const { return world_.name(node(host)); }
  std::size_t host_of(const std::string& name) { return servers_.find(name)->host(); }
  const Scope& scope() const noexcept { return truth_.scope; }
  Truth& truth() noexcept { return truth_; }
  LostCommitChecker& commits() noexcept { return commits_; }
  RequestChecker& requests() noexcept { return requests_; }
  WatcherList& watchers() noexcept { return watchers_; }
  // The synchronous standbys that the key `sync` names. Empty if the key is absent.
  std::vector<NodeName> sync_standbys() const;

  // ---- agents ----
  bool agent_runs(std::size_t host) const { return hosts_.at(host)->agent != nullptr; }
  bool agent_stops() const;  // an agent was told to stop, and has not ended yet
  void start_agent(std::size_t host);
  void start_all();
  // From its next start on, the agent sets the replication defaults.
  void update_agent(std::size_t host) { options_.sets_defaults.at(host) = true; }
  void crash_agent(std::size_t host);  // kill -9; server and guard keep running
  void stop_agent(std::size_t host);   // in order, as after SIGTERM; the agent ends by itself
  void freeze_agent(std::size_t host, Duration how_long) { world_.pause(node(host), how_long); }
  void kill_host(std::size_t host);  // power off: agent, server and guard end together
  // Suspends agent, server and guard, with everything that they have begun. Only the host's clock
  // continues.
  void suspend_host(std::size_t host, Duration how_long);
  bool suspended(std::size_t host) const { return hosts_.at(host)->suspended; }
  // An agent that has ended for any reason is started again after this time. Zero: it stays down.
  Duration restart_after = std::chrono::seconds(1);
  std::optional<int> exit_status(std::size_t host) const { return hosts_.at(host)->exit_status; }

  // Is called after each decision of an agent.
  std::function<void(std::size_t host, const ha::Decision&)> on_decision;

  // The status board of the agent on this host. The agent must run.
  const StatusBoard& board(std::size_t host) const;

  // ---- what human operators do ----
  void ask(std::size_t host, ha::OperatorRequest request);
  // Asks the agent for its present state, as a load balancer does with `GET /replica?lag=10MB`.
  void check_health(std::size_t host);
  // Writes the request to the store, as `spiloctl switchover` does. With an empty candidate, the
  // leader chooses a member.
  void request_switchover(const std::string& leader, const std::string& candidate);
  // Changes one key of the cluster's configuration, as `spiloctl edit-config` does. A null value
  // removes the key. Returns false if nothing changes.
  bool configure(const char* key, json::Value value);
  // Changes the tags in the node's file, and lets its agent read them. std::nullopt: the node gets
  // the tags in the options of the cluster again.
  void set_tags(std::size_t host, std::optional<Tags> tags);
  // Restores the store, and tells the checkers which leader the store has forgotten.
  void restore_store(const SimDcs::Backup& backup);

  // ---- state ----
  // The host that holds the lock and has a writable server.
  std::optional<std::size_t> leader() const;
  // The host that holds the lock and streams from outside(). Nothing if one of the other hosts does
  // not stream from this host.
  std::optional<std::size_t> standby_leader() const;
  // Empty if the cluster is healthy: one node leads, all others stream from it (directly or through
  // another one), and clients can commit. Otherwise the text says what is missing.
  std::string unhealthy() const;
  bool run_until_healthy(Duration at_most);
  std::uint64_t steps() const noexcept { return steps_; }
  std::uint64_t rows() const noexcept { return next_row_ - 1; }
  std::uint64_t promotions() const noexcept { return counter_.writable; }
  // Ends all faults from dcs(), network() and server(i).faults, and starts everything that is down.
  void heal();

 private:
  struct Agent;
  struct Host {
    NodeId node{};
    SimServer* server = nullptr;
    std::unique_ptr<SimGuard> guard;
    std::unique_ptr<Agent> agent;
    std::uint64_t life = 0;
    bool stops = false;  // the agent was told to stop
    bool suspended = false;
    std::uint64_t suspensions = 0;
    bool starts_on_waking = false;  // start the agent when the host wakes up
    std::optional<int> exit_status;
    std::string member;        // its node name; empty: the machine is no part of the cluster
    std::string home;          // NodeView::home when the last agent ended
    std::optional<Tags> tags;  // none: those of the options
  };
  struct Counter final : ServerWatcher {
    void became_writable(SimServer&) override { ++writable; }
    std::uint64_t writable = 0;
  };

  ha::Identity identity(std::size_t host) const;
  void add_host(const std::string& name);
  bool may_use_name(std::size_t host);
  void agent_ended(std::size_t host, std::uint64_t life, int status);
  void remove_agent(std::size_t host);
  void schedule_restart(std::size_t host);
  void wake_up_host(std::size_t host);
  void start_outside();
  void clients();
  void after_step(std::size_t host,
                  const ha::Machine& machine,
                  std::string_view event,
                  const ha::Decision& decision);

  Options options_;
  SimWorld world_;
  SimNetwork network_;
  SimDcs dcs_;
  Truth truth_;
  SplitBrainChecker split_brain_;
  StaleReadChecker stale_reads_{truth_};
  TokenChecker token_;
  PositionChecker position_;
  PromotionChecker promotion_;
  LostCommitChecker commits_;
  SyncCommitChecker sync_commits_;
  DivergenceChecker divergence_;
  LeaseChecker lease_;
  FailsafeChecker failsafe_;
  PauseChecker pause_;
  RequestChecker requests_;
  StandbyChecker standby_;
  Counter counter_;
  WatcherList watchers_;
  SimServers servers_;
  SimPhoneBook book_;
  std::vector<std::unique_ptr<Host>> hosts_;
  SimServer* outside_ = nullptr;
  SimServer* stranger_ = nullptr;
  std::shared_ptr<SimAnswer<Result<void>>> outside_made_;
  Rng rng_;
  std::uint64_t next_row_ = 1;
  std::uint64_t next_request_ = 1;
  std::uint64_t steps_ = 0;

 public:
  // The watchdog device for all agents that are started from now on. Null: no device.
  Watchdog* watchdog = nullptr;
};

}  // namespace spilo::testing
