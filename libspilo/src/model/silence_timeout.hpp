// What keeps the setting silence_timeout from working. The agents, `edit-config` and `doctor` share
// these conditions.
#pragma once

#include <optional>
#include <string_view>

#include "model/dynamic_config.hpp"

namespace spilo {

// With fewer members, no majority is left without the leader.
inline constexpr std::size_t least_members_for_silence = 3;

struct SilenceObstacle {
  std::string_view cause;  // a clause after "because"
  std::string_view cure;   // a sentence without its full stop
};

inline std::optional<SilenceObstacle> obstacle_in_settings(const DynamicConfig& config) noexcept {
  if (config.silence_timeout >= config.timing.ttl)
    return SilenceObstacle{"it is not shorter than ttl", "Set it with a unit, such as 500ms"};
  if (!config.synchronous_mode)
    return SilenceObstacle{"replication is asynchronous", "Set synchronous_mode to quorum"};
  if (!config.fast_failover)
    return SilenceObstacle{"fast_failover is off", "Set fast_failover to true"};
  return {};
}

}  // namespace spilo
