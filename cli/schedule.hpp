// Reads a point in time from a text that a user typed, and prints one. Pure functions, except that
// they use the local time zone.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "spilo/core/time.hpp"

namespace spilo::cli {

// Formats a time in the local time zone, as strftime() does.
std::string local_time(WallTime time, const char* format = "%F %T");

// Reads all formats of codec::parse_civil_time, such as "2026-05-06T07:08" or "2026-05-06
// 07:08:09+02:00". A time of day, such as "07:08", means its next occurrence. A text without a time
// zone is local time. Returns nullopt for any other text.
std::optional<WallTime> parse_schedule(std::string_view text, WallTime now);

}  // namespace spilo::cli
