// Changes of the members that the tests of physical and logical slots share.
#pragma once

#include "rows.hpp"

namespace spilo::tables {

inline Member& member(Case& c, const char* name) {
  for (auto& each : c.cluster().members)
    if (each.name == NodeName(name)) return each;
  throw std::logic_error("no such member");
}

inline void tag(Case& c, const char* name, const char* tags) {
  auto& changed = member(c, name);
  changed.tags = parse_tags(*json::parse(tags));
  c.facts.known_members[changed.name] = changed;
}

}  // namespace spilo::tables
