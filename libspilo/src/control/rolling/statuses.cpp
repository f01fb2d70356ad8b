#include "control/rolling/statuses.hpp"

#include <algorithm>

#include "control/base/member_word.hpp"
#include "model/codec.hpp"
#include "model/upgrade.hpp"

namespace spilo::control::rolling {

Statuses ask_statuses(Cluster& cluster,
                      const ClusterView& view,
                      const std::vector<std::string>& chosen,
                      const std::vector<std::string>& seen) {
  auto asked = view.members;
  std::erase_if(asked, [&](const Member& one) {
    return !chosen.empty() && !std::ranges::contains(chosen, one.name.str()) &&
           !is_leader(one, view);
  });
  const auto answers = ask_all(cluster, asked, "/patroni", std::chrono::seconds(3));

  Statuses out;
  for (std::size_t i = 0; i < asked.size(); ++i) {
    const auto status = status_in(answers[i]);
    const bool is_own = codec::other_node(status, asked[i].name, Scope(cluster.name())).empty();
    out[asked[i].name.str()] = is_own ? status : json::Value();
  }

  for (const auto& name : chosen) out.try_emplace(name);
  if (!chosen.empty()) return out;
  for (const auto& name : seen) out.try_emplace(name);
  for (const auto& member : view.left) out.try_emplace(member.name.str());
  // Once its key has expired, only its slot tells of a lost member.
  for (const auto& slot : view.status.retain_slots)
    if (std::ranges::none_of(
            out, [&](const auto& one) { return codec::slot_name(NodeName(one.first)) == slot; }))
      out.try_emplace(slot);
  if (const auto record = upgrade::parse_record(view.upgrade); kept_member(record, view))
    out.erase(record.kept.str());
  return out;
}

}  // namespace spilo::control::rolling
