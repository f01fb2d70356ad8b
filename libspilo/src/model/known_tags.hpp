// The tags that have a meaning for libspilo. Their reading, their checks, their publication and the
// advice about misplaced names follow this table.
#pragma once

#include <string_view>
#include <vector>

#include "model/tags.hpp"

namespace spilo {

// A tag that is true or false. If several tags set the same field, one true tag is enough. So each
// tag with the field `nofailover` excludes its member from elections.
struct FlagTag {
  std::string_view name;
  bool Tags::* field;
  // A tag with a number. If the flag is not written, a number of 0 or less sets it.
  std::string_view priority_name = {};
  int Tags::* priority = nullptr;
};

inline constexpr FlagTag flag_tags[] = {
    {"nofailover", &Tags::nofailover, "failover_priority", &Tags::failover_priority},
    {"nosync", &Tags::nosync, "sync_priority", &Tags::sync_priority},
    {"clonefrom", &Tags::clonefrom},
    {"noloadbalance", &Tags::noloadbalance},
    {"nostream", &Tags::nostream},
};

inline constexpr std::string_view upstream_tag = "replicatefrom";

std::vector<std::string_view> known_tag_names();

}  // namespace spilo
