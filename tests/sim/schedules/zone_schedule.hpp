// Schedules in which whole zones fail, one after the other. The store spans three zones, so only the
// failed zone loses it. Three rules are checked: with remote_only and strict mode each acknowledged
// commit is in two zones; strict mode loses no commit; writes resume if the layout allows it.
#pragma once

#include "fence_schedule.hpp"

namespace spilo::testing {

inline constexpr std::string_view zone_plant = "keeps-local-voters";

struct ZonePlan {
  Simulation::Options cluster;
  bool silence_timeout = false;
  bool lag = false;

  bool promises_second_zone() const;
  std::string text() const;  // one line for display
};

ZonePlan draw_zone_plan(std::uint64_t seed, std::optional<std::size_t> nodes, bool planted);

SwarmReport run_zone_schedule(const ZonePlan& plan,
                              FenceCounts& counts,
                              std::function<void(std::string_view)> trace);

}  // namespace spilo::testing
