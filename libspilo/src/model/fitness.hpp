// What a member lacks to do a primary's whole job: see Member::unfit.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "model/codec.hpp"
#include "model/json_parts.hpp"
#include "model/logical_consumers.hpp"
#include "model/node_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

// Returns the copied logical slots that the leader has, and of which `node` has no valid copy.
inline std::vector<std::string> lacked_slots(const NodeView& node, const ClusterView& cluster) {
  std::vector<std::string> out;
  const auto& config = cluster.config;
  if (!config || !config->use_slots || config->standby_cluster) return out;

  for (const auto& slot : copied_slots(*config, cluster.status)) {
    const auto is_copy = [&](const LogicalSlot& copy) {
      return copy.name == slot.name && copy.database == slot.database &&
             copy.plugin == slot.plugin && !copy.lost;
    };
    // `status` also lists the members' physical slots.
    const auto is_namesake = [&](const Member& member) {
      return codec::slot_name(member.name) == slot.name;
    };
    const auto& status = cluster.status;
    if (status.slots.contains(slot.name) && !status.lost_slots.contains(slot.name) &&
        std::ranges::none_of(node.logical_slots, is_copy) &&
        std::ranges::none_of(cluster.members, is_namesake))
      out.push_back("the logical slot " + slot.name);
  }
  return out;
}

// The value of Member::unfit for a replica whose server answers. A member that never leads keeps no
// copies of slots. But its readers need the libraries and locales.
inline std::vector<std::string> lacks_of_replica(const NodeView& node,
                                                 const ClusterView& cluster,
                                                 const Tags& tags) {
  auto out = tags.nofailover ? std::vector<std::string>() : lacked_slots(node, cluster);
  out.insert(out.end(), node.lacks.begin(), node.lacks.end());
  return out;
}

// Continues a sentence such as "n2 lacks ".
inline std::string list_of_lacks(const std::vector<std::string>& lacks) {
  std::string out;
  for (const auto& lack : lacks) {
    if (&lack != &lacks.front()) out += &lack == &lacks.back() ? " and " : ", ";
    out += lack;
  }
  return out;
}

inline json::Value lacks_json(const std::vector<std::string>& lacks) {
  return json::Array(lacks.begin(), lacks.end());
}

// `list`: null, or the result of lacks_json().
inline std::vector<std::string> lacks_in(const json::Value* list) {
  std::vector<std::string> out;
  for (const auto& lack : json::items_of(list))
    if (lack.is_string()) out.push_back(*lack.as_string());
  return out;
}

}  // namespace spilo
