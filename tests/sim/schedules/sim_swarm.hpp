// One run of a simulated cluster with random faults. A seed decides everything, even the cluster's
// options and the kinds of faults. So some runs have many faults of one kind, and none of another.
// In the first phase there are faults, and only safety is checked. Then everything is repaired.
// From then on the cluster must become healthy, stay healthy, and carry out a switchover without
// losing a commit.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "testing/world/simulation.hpp"

namespace spilo::testing {

// A known bug that is put in on purpose, to test whether the simulator finds it.
enum class Plant {
  none,
  no_guard,
  no_lease_margin,
  no_token_check,
  no_timeline_check,
  no_sync_check,
  no_expiry_wait,
  no_primary_check,
  no_refusal_check,
  no_grant_check,
  no_promise_check,
  no_name_check,
  no_age_check,
  no_data_check,
  no_stranger_check,
  no_kept_copy,
  no_loss_check,
  no_pause_wait,
  no_config_check,
  no_notes_check,
  no_mount_check,
  no_volume_check,
  no_hand_check
};
std::string_view to_text(Plant plant) noexcept;
std::optional<Plant> parse_plant(std::string_view text) noexcept;
std::string plant_names();  // all of them, with commas

// Kinds of faults. The weight says how often a kind is chosen, relative to the others; zero means
// never.
struct SwarmWeights {
  unsigned crash_agent = 0;
  unsigned freeze_agent = 0;
  unsigned kill_server = 0;
  unsigned hang_server = 0;
  unsigned kill_host = 0;
  unsigned stop_agent = 0;
  unsigned cut_store = 0;  // one host loses the store
  unsigned cut_hosts = 0;  // hosts lose each other, in one direction or both
  unsigned isolate = 0;    // one host loses all connections
  unsigned store_down = 0;
  unsigned store_flaky = 0;
  unsigned guard_dies = 0;
  unsigned step_wall = 0;
  unsigned bad_server = 0;  // promotion, rewind, copy or start fails, and stops are slow
  unsigned lag = 0;
  unsigned lose_data = 0;
  unsigned switchover = 0;
  unsigned request = 0;       // an operator's restart, reinitialize or reload
  unsigned expire_early = 0;  // the store ends sessions too early
  unsigned wipe_store = 0;
  unsigned change_ttl = 0;  // an operator changes the ttl while the cluster runs
  unsigned suspend = 0;     // whole hosts are suspended
  unsigned freeze_guard = 0;
  // An empty store replaces the present one, and its versions start from the beginning.
  unsigned replace_store = 0;
  unsigned pause = 0;        // an operator pauses the cluster, and resumes it later
  unsigned change_site = 0;  // the cluster begins to follow an external server, or stops that
  unsigned lose_agent = 0;   // agent and guard die together, and the server keeps running
  unsigned refuse = 0;       // a server refuses new connections for replication
  unsigned move_data = 0;    // the agent finds another data directory when it restarts
  unsigned old_store = 0;    // a backup of the store replaces its data
  unsigned delete_key = 0;   // an operator deletes the leader key to speed up a failover
  unsigned fill_disk = 0;
  unsigned hang_disk = 0;     // a disk finishes no write, and reports no error
  unsigned impersonate = 0;   // an external server streams under the name of a member
  unsigned lose_source = 0;   // the source of a rewind dies, perhaps with its disk
  unsigned add_namesake = 0;  // another machine starts with the name of a member
  unsigned blackout = 0;      // all machines lose power, and the store its data
  unsigned set_back = 0;      // the disk of a machine is set back to an older snapshot
  unsigned change_sync = 0;   // an operator changes which standbys commits wait for
  unsigned change_settings = 0;
  unsigned change_tags = 0;
  unsigned slow_replay = 0;  // standbys take long to replay their WAL, above all after a start
  unsigned restart_all = 0;  // an operator restarts one machine after the other
  unsigned slow_disk = 0;    // a disk finishes its writes only now and then
  unsigned insist = 0;       // an operator repeats a request until the candidate leads
  // Standbys that start need a primary before they accept connections.
  unsigned open_transaction = 0;
  unsigned lose_reads = 0;           // a host can renew its session, but can't read the store
  unsigned lose_writes = 0;          // the store refuses the writes of a host, or of all hosts
  unsigned restore_cold = 0;         // a backup replaces the data of the store while no agent runs
  unsigned mount_late = 0;           // an agent starts before its volume is mounted
  unsigned promote_by_hand = 0;      // a person promotes a replica while another node leads
  unsigned switch_by_hand = 0;       // a person switches over by hand during a pause
  unsigned spoil_key = 0;            // a person deletes or damages one of the cluster's keys
  unsigned start_without_store = 0;  // agents or machines restart while the store is away
};

// Sets the weight of the fault `name`, which is a name in SwarmPlan::text(). Returns false if there
// is no such fault.
bool set_weight(SwarmWeights& weights, std::string_view name, unsigned weight) noexcept;

struct SwarmPlan {
  Simulation::Options cluster;
  SwarmWeights weights;
  Duration fault_phase{};
  Duration fault_gap_max{};
  Duration fault_length_max{};
  Duration linger_max{};  // sessions can live up to this much longer than promised
  Plant plant = Plant::none;
  bool adopted = false;      // the first node has a database before any agent starts
  std::string text() const;  // one line for display
};

// Adds the fault `name` to the run. If the cluster's options exclude this fault, they are changed.
// Returns false if there is no such fault.
bool give_fault(SwarmPlan& plan, std::string_view name);

SwarmPlan draw_plan(std::uint64_t seed, std::optional<std::size_t> nodes, Plant plant);

struct SwarmReport {
  std::vector<std::string> violations;  // empty: no rule was broken
  std::vector<std::string> last_lines;
  std::uint64_t hash = 0;
  std::uint64_t steps = 0;
  std::uint64_t faults = 0;
  std::uint64_t promotions = 0;
  std::uint64_t rows = 0;
  std::uint64_t acknowledged = 0;
  std::uint64_t lost = 0;  // commits that were allowed to be lost
  std::uint64_t guard_fired = 0;
  std::uint64_t requests = 0;
  Duration virtual_time{};
  Duration recovery{};  // time from the repair until the cluster was healthy
  bool failed() const noexcept { return !violations.empty(); }
};

// `trace` is called with each line of the run's record: see SimWorld::trace().
SwarmReport run_swarm(const SwarmPlan& plan, std::function<void(std::string_view)> trace = {});

}  // namespace spilo::testing
