// Dates and times as people type them and as programs print them.
#pragma once

#include <chrono>
#include <optional>
#include <string_view>

#include "spilo/core/time.hpp"

namespace spilo::codec {

// A local date and time, with the offset of its time zone if the offset is known.
struct CivilTime {
  WallTime clock{};  // the local time, stored as if it were UTC
  // Positive east of UTC. Absent: the text names no zone.
  std::optional<std::chrono::minutes> offset;
};

// Accepts ISO 8601, also without dashes and colons ("20260506T070809Z"), and the output of `date
// -R` ("Wed, 06 May 2026 07:08:09 +0000"). A zone is an offset, Z, UTC or GMT. A date without a
// time means 00:00. Returns nothing for any other text, because a guess could start a planned
// switchover at the wrong time.
std::optional<CivilTime> parse_civil_time(std::string_view text);

}  // namespace spilo::codec
