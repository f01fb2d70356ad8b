// The options of a random run, drawn from its seed.
#include <fmt/format.h>

#include <algorithm>

#include "sim_swarm.hpp"

namespace spilo::testing {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr unsigned highest_weight = 10;  // that a seed gives

// The share of the seeds that have the shipped defaults.
constexpr unsigned permille_with_defaults = 600;

using Check = bool ha::Identity::Plant::*;

// A deliberate mistake in the code under test, which the checkers must find. It does no harm
// without certain faults, so each run with this mistake has the faults listed here.
struct PlantRow {
  Plant plant;
  std::string_view name;
  Check check = nullptr;  // that the decision leaves out
  std::initializer_list<std::string_view> faults = {};
  bool synchronous = false;
  // True: the run has a long time between heartbeats. Each heartbeat writes the standbys' positions
  // to the store, so some mistakes do harm only in between.
  bool slow_heartbeat = false;
};
const PlantRow plants[] = {
    {Plant::none, "none"},
    {Plant::no_guard, "no-guard"},
    {Plant::no_lease_margin, "no-lease-margin", &ha::Identity::Plant::no_lease_margin},
    {Plant::no_token_check, "no-token-check", &ha::Identity::Plant::no_token_check},
    {Plant::no_timeline_check, "no-timeline-check", &ha::Identity::Plant::no_timeline_check},
    {Plant::no_sync_check, "no-sync-check", &ha::Identity::Plant::no_sync_check, {}, true},
    {Plant::no_expiry_wait,
     "no-expiry-wait",
     &ha::Identity::Plant::no_expiry_wait,
     {"deletekey", "isolate"}},
    {Plant::no_primary_check,
     "no-primary-check",
     &ha::Identity::Plant::no_primary_check,
     {"orphan"}},
    {Plant::no_refusal_check,
     "no-refusal-check",
     &ha::Identity::Plant::no_refusal_check,
     {"orphan", "refuse"}},
    {Plant::no_grant_check,
     "no-grant-check",
     &ha::Identity::Plant::no_grant_check,
     {"oldstore", "switchover"}},
    {Plant::no_promise_check,
     "no-promise-check",
     &ha::Identity::Plant::no_promise_check,
     {"cutstore", "isolate"}},
    {Plant::no_name_check, "no-name-check", &ha::Identity::Plant::no_name_check, {"moveddata"}},
    {Plant::no_age_check,
     "no-age-check",
     &ha::Identity::Plant::no_age_check,
     {"snapshot", "power"},
     true},
    {Plant::no_data_check,
     "no-data-check",
     &ha::Identity::Plant::no_data_check,
     {"moveddata", "lag", "power"},
     true},
    {Plant::no_stranger_check,
     "no-stranger-check",
     &ha::Identity::Plant::no_stranger_check,
     {"stranger", "power"},
     true,
     true},
    {Plant::no_kept_copy, "no-kept-copy", &ha::Identity::Plant::no_kept_copy, {"source"}},
    {Plant::no_loss_check, "no-loss-check", &ha::Identity::Plant::no_loss_check, {"blackout"}},
    {Plant::no_pause_wait,
     "no-pause-wait",
     &ha::Identity::Plant::no_pause_wait,
     {"pause", "isolate"}},
    {Plant::no_config_check,
     "no-config-check",
     &ha::Identity::Plant::no_config_check,
     {"oldstore", "site"}},
    {Plant::no_notes_check,
     "no-notes-check",
     &ha::Identity::Plant::no_notes_check,
     {"coldstore"},
     true},
    {Plant::no_mount_check,
     "no-mount-check",
     &ha::Identity::Plant::no_mount_check,
     {"mount", "coldstore", "site"}},
    {Plant::no_volume_check,
     "no-volume-check",
     &ha::Identity::Plant::no_volume_check,
     {"mount", "blackout"}},
    {Plant::no_hand_check, "no-hand-check", &ha::Identity::Plant::no_hand_check, {"handover"}},
};

// The name of each kind of fault, as it stands in the text of a plan.
constexpr std::pair<std::string_view, unsigned SwarmWeights::*> weight_names[] = {
    {"crash", &SwarmWeights::crash_agent},
    {"freeze", &SwarmWeights::freeze_agent},
    {"pgkill", &SwarmWeights::kill_server},
    {"hang", &SwarmWeights::hang_server},
    {"power", &SwarmWeights::kill_host},
    {"stop", &SwarmWeights::stop_agent},
    {"cutstore", &SwarmWeights::cut_store},
    {"cut", &SwarmWeights::cut_hosts},
    {"isolate", &SwarmWeights::isolate},
    {"storedown", &SwarmWeights::store_down},
    {"flaky", &SwarmWeights::store_flaky},
    {"guard", &SwarmWeights::guard_dies},
    {"wall", &SwarmWeights::step_wall},
    {"bad", &SwarmWeights::bad_server},
    {"lag", &SwarmWeights::lag},
    {"disk", &SwarmWeights::lose_data},
    {"switchover", &SwarmWeights::switchover},
    {"request", &SwarmWeights::request},
    {"expire", &SwarmWeights::expire_early},
    {"wipe", &SwarmWeights::wipe_store},
    {"ttl", &SwarmWeights::change_ttl},
    {"suspend", &SwarmWeights::suspend},
    {"freezeguard", &SwarmWeights::freeze_guard},
    {"pause", &SwarmWeights::pause},
    {"replace", &SwarmWeights::replace_store},
    {"site", &SwarmWeights::change_site},
    {"orphan", &SwarmWeights::lose_agent},
    {"refuse", &SwarmWeights::refuse},
    {"moveddata", &SwarmWeights::move_data},
    {"oldstore", &SwarmWeights::old_store},
    {"deletekey", &SwarmWeights::delete_key},
    {"fulldisk", &SwarmWeights::fill_disk},
    {"hungdisk", &SwarmWeights::hang_disk},
    {"stranger", &SwarmWeights::impersonate},
    {"source", &SwarmWeights::lose_source},
    {"blackout", &SwarmWeights::blackout},
    {"clone", &SwarmWeights::add_namesake},
    {"snapshot", &SwarmWeights::set_back},
    {"sync", &SwarmWeights::change_sync},
    {"settings", &SwarmWeights::change_settings},
    {"tags", &SwarmWeights::change_tags},
    {"replay", &SwarmWeights::slow_replay},
    {"rolling", &SwarmWeights::restart_all},
    {"slowdisk", &SwarmWeights::slow_disk},
    {"insist", &SwarmWeights::insist},
    {"subtransactions", &SwarmWeights::open_transaction},
    {"noreads", &SwarmWeights::lose_reads},
    {"nowrites", &SwarmWeights::lose_writes},
    {"coldstore", &SwarmWeights::restore_cold},
    {"mount", &SwarmWeights::mount_late},
    {"promote", &SwarmWeights::promote_by_hand},
    {"handover", &SwarmWeights::switch_by_hand},
    {"badkey", &SwarmWeights::spoil_key},
    {"standin", &SwarmWeights::start_without_store},
};

// Each of these kinds of faults is drawn with its own random numbers. So a new kind changes only
// the runs of those seeds that get it.
struct LaterKind {
  std::string_view name;
  unsigned permille;  // of the seeds
  unsigned weight_max;
};
constexpr LaterKind later_kinds[] = {
    {"orphan", 150, 5},
    {"refuse", 150, 5},
    {"moveddata", 150, 5},
    {"oldstore", 80, 3},
    {"deletekey", 100, 5},
    {"fulldisk", 150, 5},
    {"hungdisk", 150, 5},
    {"stranger", 300, 5},
    {"source", 100, 3},
    {"blackout", 60, 2},
    {"clone", 100, 3},
    {"sync", 300, 5},
    {"rolling", 100, 3},
    {"slowdisk", 100, 5},
    {"insist", 100, 5},
    {"subtransactions", 100, 3},
};

bool may_have(const Simulation::Options& cluster, std::string_view fault) {
  if (fault == "stranger" || fault == "sync") return !cluster.synchronous_mode.empty();
  if (fault == "site") return cluster.standby;
  // A standby that follows another one confirms no commits.
  if (fault == "tags") return !cluster.wait_for_all_standbys;
  if (fault == "coldstore") return !cluster.wait_for_all_standbys;
  if (fault == "promote" || fault == "handover")
    return !cluster.wait_for_all_standbys && !cluster.standby;
  // These faults can lose commits that all standbys had received. With `wait_for_all_standbys`, the
  // checkers would report such a loss.
  if (fault == "source" || fault == "blackout" || fault == "clone")
    return !cluster.wait_for_all_standbys && !cluster.standby;
  return true;
}

// Leaves the replication settings to the agents, like the configuration that we ship.
void use_shipped_defaults(Simulation::Options& cluster) {
  cluster.sets_defaults.assign(cluster.nodes, true);
  cluster.mode_is_default = true;
  cluster.synchronous_mode = "quorum";
  cluster.synchronous_mode_strict = cluster.nodes >= 3;
  cluster.synchronous_node_count = 1;
  cluster.failsafe = true;
  cluster.wait_for_all_standbys = false;
}

// A plant without a row names a check that no longer exists. It switches nothing off.
const PlantRow& row_of(Plant plant) noexcept {
  const auto* row = std::ranges::find(plants, plant, &PlantRow::plant);
  return row == std::end(plants) ? plants[0] : *row;
}

}  // namespace

std::string_view to_text(Plant plant) noexcept {
  return row_of(plant).name;
}

std::optional<Plant> parse_plant(std::string_view text) noexcept {
  for (const auto& row : plants)
    if (row.name == text) return row.plant;
  return {};
}

std::string plant_names() {
  std::string names;
  for (const auto& row : plants)
    if (row.plant != Plant::none) names += fmt::format("{}{}", names.empty() ? "" : ", ", row.name);
  return names;
}

bool set_weight(SwarmWeights& weights, std::string_view name, unsigned weight) noexcept {
  for (const auto& [known, member] : weight_names) {
    if (known != name) continue;
    weights.*member = weight;
    return true;
  }
  return false;
}

bool give_fault(SwarmPlan& plan, std::string_view name) {
  if (!set_weight(plan.weights, name, highest_weight)) return false;
  auto& cluster = plan.cluster;
  if (name == "ttl") cluster.ttl_factor_max = 4;
  if (name == "standin") cluster.stand_in = true;
  if (may_have(cluster, name)) return true;
  cluster.wait_for_all_standbys = false;
  if (name == "stranger" || name == "sync") cluster.synchronous_mode = "on";
  if (name == "site") {
    cluster.synchronous_mode.clear();
    cluster.sets_defaults.clear();
    cluster.mode_is_default = false;
  }
  cluster.standby = name == "site";
  if (!cluster.standby) plan.weights.change_site = 0;
  if (cluster.standby) plan.adopted = false;
  return true;
}

SwarmPlan draw_plan(std::uint64_t seed, std::optional<std::size_t> nodes, Plant plant) {
  const auto& planted = row_of(plant);
  Rng rng = Rng(seed).fork("plan");
  SwarmPlan plan;
  plan.plant = plant;
  auto& cluster = plan.cluster;
  cluster.seed = seed;
  const std::size_t sizes[] = {2, 3, 3, 3, 3, 4, 5};
  cluster.nodes = sizes[rng.below(std::size(sizes))];
  if (nodes) cluster.nodes = *nodes;
  const std::pair<int, int> timings[] = {{3, 1}, {5, 2}, {10, 4}, {20, 8}};
  const auto [ttl, retry] = timings[rng.below(std::size(timings))];
  cluster.timing.ttl = seconds(ttl);
  cluster.timing.retry_timeout = seconds(retry);
  cluster.timing.loop_wait = seconds(rng.between(1, ttl - 2 * retry));
  cluster.failsafe = rng.chance(600);
  cluster.primary_start_timeout = rng.chance(400) ? seconds(0) : seconds(rng.between(1, 60));
  cluster.wait_for_all_standbys = rng.chance(300);
  cluster.commit_interval = rng.between(milliseconds(40), milliseconds(400));
  cluster.drift_ppm_max = static_cast<int>(rng.below(1000));
  cluster.store_drift_ppm = static_cast<int>(rng.between(-1000, 1000));
  if (rng.chance(300))
    for (std::size_t i = 0; i < cluster.nodes; ++i)
      cluster.failover_priority.push_back(static_cast<int>(rng.between(1, 3)));
  plan.fault_phase = rng.between(seconds(20), seconds(90));
  plan.fault_gap_max = rng.between(seconds(1), seconds(15));
  plan.fault_length_max = rng.between(seconds(1), seconds(ttl * 3));
  if (rng.chance(400)) plan.linger_max = rng.between(seconds(0), seconds(ttl));
  auto& w = plan.weights;
  for (auto* weight : {&w.crash_agent,
                       &w.freeze_agent,
                       &w.kill_server,
                       &w.hang_server,
                       &w.kill_host,
                       &w.stop_agent,
                       &w.cut_store,
                       &w.cut_hosts,
                       &w.isolate,
                       &w.store_down,
                       &w.store_flaky,
                       &w.guard_dies,
                       &w.step_wall,
                       &w.bad_server,
                       &w.lag,
                       &w.lose_data,
                       &w.switchover,
                       &w.request})
    if (rng.chance(400)) *weight = static_cast<unsigned>(rng.between(1, 10));
  if (rng.chance(70)) w.expire_early = static_cast<unsigned>(rng.between(1, 5));
  if (rng.chance(40)) w.wipe_store = 1;
  if (rng.chance(250)) {
    w.change_ttl = static_cast<unsigned>(rng.between(1, 10));
    cluster.ttl_factor_max = 4;
  }
  cluster.store_ttl_is_fixed = rng.chance(500);
  // New kinds of faults are drawn last, so that old seeds keep their plans.
  if (rng.chance(250)) w.suspend = static_cast<unsigned>(rng.between(1, 10));
  if (rng.chance(250)) w.freeze_guard = static_cast<unsigned>(rng.between(1, 10));
  if (rng.chance(150)) w.pause = static_cast<unsigned>(rng.between(1, 5));
  if (rng.chance(80)) w.replace_store = static_cast<unsigned>(rng.between(1, 3));
  if (rng.chance(400) || planted.synchronous) {
    cluster.synchronous_mode = rng.chance(500) ? "on" : "quorum";
    cluster.synchronous_mode_strict = rng.chance(300);
    cluster.synchronous_node_count = static_cast<int>(rng.between(1, 2));
  }
  // A run with a plant keeps its drawn settings, because the tests name seeds that find the plant.
  if (plant == Plant::none && Rng(seed).fork("defaults").chance(permille_with_defaults))
    use_shipped_defaults(cluster);
  // When a cluster starts to follow an external server, it discards its own commits. So this fault
  // is only for runs in which commits are allowed to get lost.
  if (rng.chance(150) && cluster.synchronous_mode.empty() && !cluster.wait_for_all_standbys) {
    w.change_site = static_cast<unsigned>(rng.between(1, 10));
    cluster.standby = true;
  }
  for (const auto& kind : later_kinds) {
    Rng own = Rng(seed).fork(kind.name);
    if (own.chance(kind.permille) && may_have(cluster, kind.name))
      set_weight(w, kind.name, static_cast<unsigned>(own.between(1, kind.weight_max)));
  }
  plan.adopted = !cluster.standby && Rng(seed).fork("adopted").chance(300);
  if (planted.faults.size() > 0) {
    cluster.wait_for_all_standbys = cluster.standby = false;
    w.change_site = 0;
  }
  for (const auto& name : planted.faults) give_fault(plan, name);
  if (planted.slow_heartbeat)
    cluster.timing = {.ttl = seconds(20), .loop_wait = seconds(10), .retry_timeout = seconds(4)};
  if (planted.check != nullptr) cluster.plant.*planted.check = true;
  cluster.no_guard = plant == Plant::no_guard;
  cluster.watch_has_values = seed % 2 == 1 && plant == Plant::none;
  return plan;
}

std::string SwarmPlan::text() const {
  const auto& c = cluster;
  std::string faults;
  for (const auto& [name, weight] : weight_names)
    if (weights.*weight > 0) faults += fmt::format(" {} {}", name, weights.*weight);
  return fmt::format(
      "seed {} plant {}: {} nodes{}, ttl {} loop_wait {} retry_timeout {}, failsafe {}, start "
      "timeout {}, synchronous {}, commits wait for {} every {} ms, drift {} and {} ppm, linger "
      "{:.1f}s; faults "
      "for {:.0f}s, gap {:.1f}s, length {:.1f}s:{}",
      c.seed,
      to_text(plant),
      c.nodes,
      adopted ? " with an adopted database" : "",
      in_seconds(c.timing.ttl),
      in_seconds(c.timing.loop_wait),
      in_seconds(c.timing.retry_timeout),
      c.failsafe,
      c.mode_is_default ? std::string("by default")
                        : fmt::format("{}s", in_seconds(c.primary_start_timeout)),
      c.synchronous_mode.empty() ? "off"
                                 : fmt::format("{}{} {}{}",
                                               c.synchronous_mode,
                                               c.synchronous_mode_strict ? " strict" : "",
                                               c.synchronous_node_count,
                                               c.mode_is_default ? " by default" : ""),
      c.wait_for_all_standbys ? "all" : "none",
      c.commit_interval.count() / 1'000'000,
      c.drift_ppm_max,
      c.store_drift_ppm,
      in_seconds(linger_max),
      in_seconds(fault_phase),
      in_seconds(fault_gap_max),
      in_seconds(fault_length_max),
      faults.empty() ? " none" : faults);
}

}  // namespace spilo::testing
