// The state that site/ writes: the external server in the section `standby_cluster`.
#pragma once

#include <string>

#include "model/cluster_view.hpp"

namespace spilo::ha {

// The answers of the external server.
struct SiteFacts {
  TimePoint outside_asked_at{};  // when it was last asked whether it leads
  // True: the external server answered that it leads, or refused to tell. False: the server
  // answered that it does not lead, or did not answer.
  bool outside_leads = false;
  TimePoint outside_starts_since{};  // since when it answers that it is starting; zero: it does not
  // Since when it answers that it is a standby. Zero: its last answer was another one, or is
  // missing.
  TimePoint outside_stands_since{};

  bool operator==(const SiteFacts&) const = default;
};

struct SiteMemory {
  // The external server that this cluster followed last. That server might be a primary although it
  // does not hold the lock of this cluster.
  StandbyCluster outside;
  // Until this time, a demotion may hand over to an external server that is still a standby. It is
  // set when `standby_cluster` changes while this node leads, and ends one minute after the first
  // attempt. Zero: this primary stops only if the external server already leads.
  TimePoint hand_over_outside_until{};
  // Why this primary has refused to follow the external server. It does not try again until
  // standby_cluster changes.
  std::string demotion_refused;

  bool operator==(const SiteMemory&) const = default;
};

}  // namespace spilo::ha
