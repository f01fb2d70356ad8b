// Disturbs a simulated cluster with random faults. They are drawn from the seed of the simulation,
// so each run can be repeated. Private to testing/.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "sim_swarm.hpp"
#include "spilo/core/json.hpp"

namespace spilo::testing {

class Nemesis {
 public:
  Nemesis(Simulation& cluster, const SwarmPlan& plan);
  std::uint64_t strike_until(TimePoint end);
  // In half of the runs that change the ttl, sets it back to its original value. The other runs
  // keep the ttl of the latest change.
  void may_restore_ttl();
  // Restores the synchronous mode and the tags of the plan.
  void restore_sync();
  void restore_tags();

 private:
  using Action = void (Nemesis::*)();
  void add(unsigned weight, Action action);
  // Whether this fault breaks the assumption about the store or about names. Nothing is promised if
  // another fault comes on top of it. The search for a planted mistake still combines all faults.
  bool strikes_alone(Action action) const;
  // Ends all other faults first. Returns false if the cluster does not recover without an operator.
  bool strike_alone(Action action);
  // Chooses the host for a fault. About half of the faults hit the leader, because they do the most
  // harm there.
  std::size_t victim();
  Duration length() { return rng_.between(std::chrono::milliseconds(100), plan_.fault_length_max); }
  void say(std::string text) { world_.trace("NEMESIS", text); }
  void undo_later(std::function<void()> undo) { world_.after(length(), std::move(undo)); }
  // The longest ttl that the cluster can have during this run.
  Duration ttl() const { return plan_.cluster.timing.ttl * plan_.cluster.ttl_factor_max; }
  void crash_agent();
  void crash_agent_of(std::size_t host);
  void freeze_agent();
  void kill_server();
  void hang_server();
  void kill_host();
  void stay_down(std::size_t host);  // without power, until its agent is started
  void stop_agent();
  void cut_store();
  void cut_hosts();
  void isolate();
  void store_down();
  void start_without_store();
  void store_flaky();
  void lose_reads();
  void lose_writes();
  // Kills a guard, but only while its agent runs and can react. A guard protects against the
  // failure of its agent, not against a failure of both.
  void guard_dies();
  void step_wall();
  void bad_server();
  void lag() { make_lag(victim(), length()); }
  void make_lag(std::size_t host, Duration how_long);
  // Replaces the disk of a standby that streams from the primary. The disks of other nodes are
  // spared, because they might have the only copy of some commits.
  void lose_data();
  void switchover();
  bool writable_elsewhere(const std::string& candidate);
  void request();
  void expire_early();
  void wipe_store();
  // Multiplies the plan's ttl by a random factor, which is never below 1: the other times of the
  // plan are chosen for that ttl.
  void change_ttl();
  void set_ttl(Duration ttl);
  void suspend();
  void freeze_guard();
  void pause();
  void change_site();
  void replace_store();
  void lose_agent();
  void refuse();
  void move_data();
  void restore_store();
  void put_back(const SimDcs::Backup& backup);
  void stop_all();
  // Starts a machine that is down. With the fault `mount`, its volume is often mounted late.
  void boot(std::size_t host);
  void delay_mount(std::size_t host);
  void delete_key();
  void spoil_key();
  void fill_disk();
  void hang_disk();
  void impersonate();
  // Interrupts replication from `from` to `host`: the standby's machine or server fails, or the
  // network between the two hosts.
  void disconnect(std::size_t host, std::size_t from);
  void lose_source();
  void await_rewind(TimePoint give_up);
  void blackout();
  void add_namesake();
  void set_disk_back();
  void change_sync();
  void change_settings();
  void change_tags();
  void slow_replay();
  void restart_all();
  void restart_from(std::size_t host, bool in_order, Duration gap);
  void slow_disk();
  void disk_stalls(std::size_t host, TimePoint until);
  void insist();
  void open_transaction();
  void restore_cold();
  void mount_late();
  void promote_by_hand();
  void switch_by_hand();
  bool heal_for_work();  // ends all faults for a person's work; false: the cluster is not healthy
  // Like heal_for_work(), but returns a replica.
  std::optional<std::size_t> prepare_work();
  bool pause_and_wait();
  bool promote(std::size_t host);
  void expect_to_lead(std::size_t host);
  SimDataDir some_directory(std::size_t host);
  // True if this host can lose its data, because the other servers have all commits that must not
  // be lost.
  bool has_copy(std::size_t host);
  // Records which servers without agent and guard can't answer other hosts at this moment. As long
  // as such a server answers that it is a primary, no replica is promoted. If it can't answer,
  // there can be two primaries, and the checkers accept them.
  void note_unreachable_orphans();
  // The host has no working guard. If its agent failed now, its server would not be ended in time.
  bool unguarded(std::size_t host) const;

  Simulation& cluster_;
  const SwarmPlan& plan_;
  SimWorld& world_;
  Rng rng_;
  std::vector<std::pair<unsigned, Action>> actions_;
  unsigned total_ = 0;
  bool is_over_ = false;
  int restores_ = 0;            // how often the store was put back to a backup
  int works_ = 0;               // how often a person has worked by hand
  bool blackout_ = false;       // the blackout has begun
  bool awaits_rewind_ = false;  // waits for a rewind, to kill its source
  std::vector<SimDataDir> backups_;
  std::vector<std::shared_ptr<const SimDcs::Backup>> store_backups_;
};

// Runs `schedule` on the cluster, and adds the violations and the figures to its report.
SwarmReport report_of(Simulation& cluster, const std::function<void(SwarmReport&)>& schedule);

}  // namespace spilo::testing
