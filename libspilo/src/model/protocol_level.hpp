// What a member's agent can do together with other agents. Each agent publishes one level in its
// member key, and a higher level has all features of the lower ones.
#pragma once

namespace spilo {

enum class Feature {
  replication_defaults,  // follows and sets those of model/replication_defaults.hpp
  signed_requests,       // verifies a signature, so it need not get the REST password
  own_rest_paths,        // serves libspilo's paths; Patroni takes each for a health check
  major_upgrade,         // takes part in `spiloctl upgrade`
};

// A key can have a higher number than this release knows.
enum class ProtocolLevel : int {
  none = 0,  // Patroni
  release_0_5 = 1,
  release_0_6 = 2,
  own = release_0_6,
};

constexpr ProtocolLevel first_level_with(Feature feature) noexcept {
  switch (feature) {
    case Feature::replication_defaults:
    case Feature::signed_requests:
    case Feature::own_rest_paths:
    case Feature::major_upgrade:
      return ProtocolLevel::release_0_5;
  }
  return ProtocolLevel::own;
}

}  // namespace spilo
