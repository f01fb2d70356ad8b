// Short schedules for the fence. A healthy cluster in a synchronous mode loses its leader up to
// three times, and further faults hit the steps of each election. Two rules are checked: each later
// primary has every acknowledged commit, and a primary acknowledges commits after the faults.
#pragma once

#include <map>
#include <set>

#include "sim_swarm.hpp"

namespace spilo::testing {

struct FencePlan {
  Simulation::Options cluster;        // with `no_guard`, the clocks also run at any rate
  std::set<std::string_view> faults;  // by their names in fence_plan.cpp
  std::string text() const;           // one line for display
};

std::vector<std::string_view> fence_plant_names();

// `mode` is "on", "strict" or "quorum". `plant` is "none" or one of fence_plant_names().
FencePlan draw_fence_plan(std::uint64_t seed,
                          std::string_view mode,
                          std::optional<std::size_t> nodes,
                          std::string_view plant);

// How often a schedule has reached each situation that the fence is for.
using FenceCounts = std::map<std::string_view, std::uint64_t>;

SwarmReport run_fence_schedule(const FencePlan& plan,
                               FenceCounts& counts,
                               std::function<void(std::string_view)> trace);

}  // namespace spilo::testing
