// Reads switches, numbers, times and sizes in the forms that users write. The files of nodes, the
// cluster's configuration, tags and requests all use these functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

// Reads true, on, yes, 1 and their opposites, in upper or lower case, with or without quotes.
std::optional<bool> parse_switch(const json::Value& value);

// Reads a number without a unit, with or without quotes. 0x10 is hexadecimal and 010 is octal, as
// in C. A fraction is rounded.
std::optional<std::int64_t> parse_integer(const json::Value& value);

// These functions read a number with or without a unit, such as 30, 30min or 1.5h. The units are
// us, ms, s, min, h and d for a duration, and B, kB, MB, GB and TB for a size. They are
// case-sensitive. A duration without a unit is a multiple of `base`.
std::optional<Duration> parse_duration(const json::Value& value,
                                       Duration base = std::chrono::seconds(1));
std::optional<std::int64_t> parse_bytes(const json::Value& value);

// True unless the value is null, false, 0 or empty. Patroni reads tags and slots in this way, not
// as switches.
bool is_set(const json::Value& value) noexcept;

// Returns an object. Users can also write it as a list of its members ("- on_start: x"), which is
// converted. Returns null for any other value.
json::Value parse_object(const json::Value& value);

// Returns a command line. Users can also write it as a list of words, which is converted. Returns
// "" for any other value.
std::string parse_command(const json::Value& value);

}  // namespace spilo
