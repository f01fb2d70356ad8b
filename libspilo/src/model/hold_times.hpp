// The time limits of the hold before a planned stop. They are keys of the section `postgresql`, in a
// node's file or in the cluster's configuration.
#pragma once

#include <fmt/format.h>

#include <array>
#include <chrono>
#include <optional>
#include <string>
#include <string_view>

#include "model/spelling.hpp"
#include "model/written_values.hpp"

namespace spilo {

struct HoldTime {
  std::string_view key;
  Duration usual;
  Duration least;
  Duration most;

  // Nothing if the key is missing or invalid.
  std::optional<Duration> in(const json::Value* section) const {
    const auto* value = section != nullptr ? section->find(key) : nullptr;
    if (value == nullptr) return std::nullopt;
    const auto time = parse_duration(*value);
    if (!time || *time < least || *time > most) return std::nullopt;
    return time;
  }

  // Empty if the key is missing or valid.
  std::string problem_in(const json::Value& section) const {
    const auto* value = section.find(key);
    if (value == nullptr || value->is_null() || in(&section)) return {};
    return fmt::format("must be a time from {:g} to {:g} seconds, but {}",
                       in_seconds(least),
                       in_seconds(most),
                       described(*value));
  }
};

inline constexpr HoldTime long_transaction_timeout{
    "long_transaction_timeout", std::chrono::seconds(5), Duration{}, std::chrono::seconds(10)};
// Together with the time above, this stays below the 20 s for which POST /switchover waits.
inline constexpr HoldTime drain_timeout{"drain_timeout",
                                        std::chrono::seconds(2),
                                        std::chrono::milliseconds(100),
                                        std::chrono::seconds(8)};
inline constexpr HoldTime hold_timeout{
    "hold_timeout", std::chrono::seconds(30), std::chrono::seconds(10), std::chrono::minutes(10)};

inline constexpr std::array hold_times = {long_transaction_timeout, drain_timeout, hold_timeout};

}  // namespace spilo
