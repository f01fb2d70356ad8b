#include "control/administer/refused_settings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "control/base/member_word.hpp"
#include "model/codec.hpp"
#include "model/json_parts.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

// The part `spilo` of each member's status. Null: the member does not answer, or runs Patroni.
std::vector<json::Value> own_statuses(Cluster& cluster, const std::vector<Member>& members) {
  std::vector<json::Value> out;
  for (const auto& answer : ask_all(cluster, members, "/patroni", 1s)) {
    const auto status = status_in(answer);
    const auto* own = status.find("spilo");
    out.push_back(own != nullptr ? *own : json::Value());
  }
  return out;
}

}  // namespace

RefusedSettings::RefusedSettings(Cluster& cluster,
                                 const ClusterView& view,
                                 const json::Value& before,
                                 const json::Value& after)
    : cluster_(cluster) {
  if (json::members_of(before.find("postgresql")) == json::members_of(after.find("postgresql")))
    return;
  const auto statuses = own_statuses(cluster, view.members);
  for (std::size_t i = 0; i < statuses.size(); ++i) {
    if (statuses[i].find("config_loaded") == nullptr || view.members[i].state != "running")
      continue;
    members_.push_back(view.members[i]);
    known_.push_back(statuses[i].get_string("configuration_problem"));
  }
}

std::vector<std::string> RefusedSettings::warnings() {
  if (members_.empty()) return {};
  auto& caller = cluster_.caller();
  const TimePoint until = caller.in(5s);
  std::set<std::string> versions;  // other clients can write after us
  std::vector<json::Value> statuses;
  const auto has_loaded = [&](const json::Value& one) {
    return one.is_null() || versions.contains(one.get_string("config_loaded"));
  };
  for (;;) {
    if (const auto now = caller.wait(cluster_.read(until)); now.has_value())
      versions.insert(codec::dump_version(now->view.config_version));
    statuses = own_statuses(cluster_, members_);
    if (std::ranges::all_of(statuses, has_loaded) || caller.clock().now() + 200ms >= until) break;
    caller.run_until([] { return false; }, caller.in(100ms));
  }

  std::map<std::string, std::vector<std::string>> names;  // by the warning
  for (std::size_t i = 0; i < statuses.size(); ++i) {
    const auto problem = statuses[i].get_string("configuration_problem");
    const auto& name = members_[i].name.str();
    if (!problem.empty() && problem != known_[i])
      names[problem].push_back(name);
    else if (!has_loaded(statuses[i]))
      names["the change is not loaded yet. `spiloctl list` will show whether PostgreSQL refuses it"]
          .push_back(name);
  }
  std::vector<std::string> out;
  for (const auto& [warning, members] : names)
    out.push_back(fmt::format("on {}: {}", fmt::join(members, ", "), warning));
  return out;
}

}  // namespace spilo::control
