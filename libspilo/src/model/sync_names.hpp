// The standbys that a commit waits for: PostgreSQL's parameter synchronous_standby_names.
#pragma once

#include <algorithm>
#include <set>
#include <string>
#include <string_view>

#include "spilo/core/ids.hpp"

namespace spilo {

// Compares names as PostgreSQL compares application_name: without regard to upper and lower case.
struct AnyCase {
  bool operator()(const NodeName& a, const NodeName& b) const noexcept;
};
bool same_node(const NodeName& a, const NodeName& b) noexcept;  // as AnyCase compares

// Finds the entry of `node` in a map. If there is none, finds an entry that PostgreSQL would take for
// this node: a member that was renamed, or another one whose name differs in case or after 63 bytes.
template <class Map>
auto entry_of(const Map& entries, const NodeName& node) {
  const auto exact = entries.find(node);
  if (exact != entries.end()) return exact;
  return std::ranges::find_if(entries, [&](const auto& one) { return same_node(one.first, node); });
}

using NodeSet = std::set<NodeName, AnyCase>;
bool same_nodes(const NodeSet& a, const NodeSet& b) noexcept;

struct SyncNames {
  // True: commits wait for any `count` of the standbys (PostgreSQL's ANY). False: commits wait for
  // the first `count` connected standbys of the list (FIRST).
  bool any = false;
  int count = 0;  // 0: commits wait for no standby
  NodeSet names;  // if there are fewer than `count`, commits wait until there are more

  bool same(const SyncNames& other) const noexcept;  // ignores upper and lower case
  bool operator==(const SyncNames&) const = default;
};

// The value of synchronous_standby_names. Empty if commits wait for no standby. If `count` is set
// but `names` is empty, the value is a name that no standby has, so that every commit waits.
// Patroni uses the same name.
std::string to_text(const SyncNames& names);
// Reads every form that PostgreSQL accepts. The result is empty for `*`, because then any server
// can confirm a commit, and no particular member is certain to have it. The result is also empty
// for text that PostgreSQL would refuse.
SyncNames parse_sync_names(std::string_view text);

}  // namespace spilo
