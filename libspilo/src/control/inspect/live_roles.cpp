#include "control/inspect/live_roles.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/base/member_word.hpp"
#include "model/codec.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

std::string writes_at(const LiveRole& primary, const ClusterView& view) {
  const auto* own = primary.status.find("spilo");
  auto out = fmt::format("Writes go on: {} is the primary.", primary.name);
  if (!view.config || view.config->pause) return out;
  if (view.config->failsafe_mode)
    return out + " Without the store, this lasts as long as all other members answer it.";
  const auto lease_ms = own != nullptr ? own->get_int("lease_ms") : std::nullopt;
  return fmt::format("{} Without the store, writes stop {}, because failsafe_mode is off.",
                     out,
                     lease_ms ? fmt::format("within {} s", *lease_ms / 1000 + 1) : "soon");
}

}  // namespace

std::vector<LiveRole> ask_live_roles(Cluster& cluster, const ClusterView& view) {
  const auto answers = ask_all(cluster, view.members, "/leader", 1s);
  std::vector<LiveRole> out;
  for (std::size_t i = 0; i < answers.size(); ++i) {
    auto& member = out.emplace_back();
    member.name = view.members[i].name.str();
    auto status = status_in(answers[i]);
    // Another node may have the member's address by now.
    if (status.is_null() ||
        !codec::other_node(status, view.members[i].name, Scope(cluster.name())).empty())
      continue;
    member.status = std::move(status);
    member.leads = answers[i]->status == 200;
  }
  return out;
}

void update_roles(json::Value& document, const std::vector<LiveRole>& live) {
  auto* rows = document.find("members")->as_array();
  if (rows == nullptr) return;
  const bool one_leads = std::ranges::any_of(live, &LiveRole::leads);
  for (auto& row : *rows) {
    const auto member = std::ranges::find(live, row.get_string("name"), &LiveRole::name);
    if (member == live.end()) continue;
    const auto& status = member->status;
    row.set("state", status.get_string("replication_state", status.get_string("state", "unknown")));
    if (member->leads)
      row.set("role", status.get_string("role") == "standby_leader" ? "standby_leader" : "leader");
    else if (row.get_string("role").ends_with("leader") && (one_leads || !status.is_null()))
      row.set("role", "replica");
  }
}

std::string state_of_writes(const ClusterView& view, const std::vector<LiveRole>& live) {
  const auto [state, leader, detail] = judge_writes(view, live);
  using enum Writes::State;
  if (state == go_on) return writes_at(*leader, view);
  if (state == may_wait)
    return fmt::format("{} is the primary, but its commits may wait: {}", leader->name, detail);
  if (state == standby)
    return fmt::format("{} leads this standby cluster, which accepts no writes.", leader->name);
  if (state == stopped) return "Writes have stopped: no member runs as a primary.";
  return fmt::format("It is unknown whether writes go on: {}.", detail);
}

}  // namespace spilo::control
