// The options of an election that has a scope of its own. LeaderElection and `spiloctl lock` share
// them, so both can compete for one lock.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ha/times.hpp"
#include "spilo/runtime/election.hpp"

namespace spilo {

// It is not `leader`, so that an election with the name of a cluster can't take the cluster's lock.
inline constexpr const char* election_key = "election";

inline Result<Election::Options> named_election(const std::string& self,
                                                Duration ttl,
                                                const dcs::Limits& limits) {
  Election::Options options;
  options.self = NodeName(self);
  options.key = election_key;
  options.ttl = ttl;
  options.margin = std::max(options.margin, ha::times::clock_difference(ttl));

  const auto least = std::max<Duration>(limits.session_ttl_min, 5 * options.margin);
  if (ttl >= least && ttl <= limits.session_ttl_max) return options;
  return Error(errc::invalid_argument,
               fmt::format("the ttl is {} s, but with this store it must be {} to {} s",
                           in_seconds(ttl),
                           in_seconds(least),
                           in_seconds(limits.session_ttl_max)));
}

}  // namespace spilo
