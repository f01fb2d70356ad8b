// Which texts can name a zone. A node's `site`, a router's `site` and `preferred_sites` share this rule.
#pragma once

#include <algorithm>
#include <string_view>

namespace spilo {

// Returns what is wrong with the name, and the cure, to follow the name of the setting. Empty: the
// name is valid. An empty name means no zone.
inline std::string_view zone_name_problem(std::string_view name) noexcept {
  if (std::ranges::any_of(name, [](unsigned char one) { return one < ' ' || one == 0x7f; }))
    return "must not contain a control character; check for line ends if the zone comes from a "
           "file or a script";
  if (name.contains(',')) return "must not contain a comma, which separates zones; name one zone";
  // Zones are compared exactly, so "a " would count as a second zone beside "a".
  if (name.starts_with(' ') || name.ends_with(' '))
    return "must not begin or end with a space; remove the space";
  return {};
}

}  // namespace spilo
