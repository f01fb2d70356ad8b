// The parameters of PostgreSQL that must be the same on all nodes of a cluster. They are set in the
// cluster's configuration only.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "spilo/core/json.hpp"

namespace spilo {

struct SharedParameter {
  enum class Check { any_switch, only_on, number, wal_level, bytes, segments };
  std::string_view name;
  std::string_view fallback;  // used if the parameter is not set or its value is invalid
  Check check = Check::number;
  std::int64_t least = 0;
};

std::span<const SharedParameter> shared_parameters() noexcept;
const SharedParameter* shared_parameter(std::string_view name) noexcept;  // null: not shared

// Returns the value in the form that PostgreSQL expects. Returns nothing if the value is invalid.
// The nodes then use SharedParameter::fallback.
std::optional<std::string> usable_value(const SharedParameter& parameter, const json::Value& value);

// Returns a scalar as text for PostgreSQL, and nothing for null, lists and maps.
std::optional<std::string> parameter_text(const json::Value& value);

}  // namespace spilo
