#include "control/inspect/why.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "control/base/member_word.hpp"
#include "control/inspect/phase_watch.hpp"
#include "model/replication_defaults.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

Why ask_why(Cluster& cluster, const std::vector<Member>& members) {
  auto& caller = cluster.caller();
  std::vector<std::unique_ptr<Pending<std::vector<ReportedDecision>>>> answers;
  for (const auto& member : members)
    answers.push_back(caller.start(read_decisions(cluster, member, 0, caller.in(3s))));

  Why out;
  for (std::size_t i = 0; i < members.size(); ++i) {
    auto decisions = answers[i]->get();
    if (decisions.has_error()) {
      out.silent.push_back(fmt::format("No answer from {} ({}): {}",
                                       members[i].name.str(),
                                       members[i].api_url,
                                       decisions.error().text()));
      continue;
    }
    if (!decisions->empty()) out.present.push_back(decisions->back());
    for (auto& decision : *decisions) out.story.push_back(std::move(decision));
  }
  sort_decisions(out.story);
  return out;
}

std::string state_of_failback(Cluster& cluster, const ClusterView& view) {
  const auto* leader = view.member(NodeName(holder(view)));
  if (leader == nullptr || !view.config || view.config->failback_after == Duration{}) return {};
  const auto status = status_in(ask_all(cluster, {*leader}, "/patroni", 3s).front());
  const auto* text = status.find_path("spilo.failback");
  return text == nullptr ? std::string() : text->scalar_text();
}

std::string missing_fence(const ClusterView& view) {
  const auto& config = view.config;
  if (!config || !config->synchronous_mode || !config->fast_failover) return {};
  std::vector<std::string> older;
  for (const auto& member : view.members)
    if (!member.can_fence && member.key_version != dcs::Version{})
      older.push_back(member.name.str());
  if (older.empty() || config->standby_cluster) return {};
  return fmt::format(
      "fast_failover is off, so a failover waits for the lease. These members run Patroni or an "
      "older libspilo, and can't fence: {}",
      fmt::join(older, ", "));
}

std::string strict_without_spare(const ClusterView& view) {
  const auto& config = view.config;
  if (!config || !config->synchronous_mode || !config->strict_by_default) return {};
  const auto electable = std::ranges::count_if(
      view.members, [](const Member& member) { return !member.tags.nofailover; });
  if (electable >= 3 || config->standby_cluster) return {};
  if (upgrade::parse_record(view.upgrade).has_way_back()) return {};  // the kept member returns
  return fmt::format(
      "Strict mode is on because the cluster has had three members, so commits wait whenever no "
      "standby streams. If you have removed a member for good, run `{}`.",
      end_of_strict_mode);
}

}  // namespace spilo::control
