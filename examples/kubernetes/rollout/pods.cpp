#include "rollout/pods.hpp"

#include <algorithm>
#include <utility>

namespace rollout {
namespace {

using Member = spilo::Client::Member;

const Member* find_member(const spilo::Client::State& cluster, const std::string& name) {
  const auto found = std::ranges::find(cluster.members, name, &Member::name);
  return found != cluster.members.end() ? &*found : nullptr;
}

// Such as "start failed" and "initdb failed". These states are part of the REST API.
bool has_failed(const Member* member) {
  return member != nullptr && member->state.ends_with(" failed");
}

// A server that starts, recovers or is being restored counts, too.
bool has_server(const Member* member) {
  return member != nullptr && member->state != "stopped" && member->state != "crashed" &&
         !has_failed(member);
}

std::string parameters_of(const Member& member) {
  const auto found = member.tags.find("parameters");
  return found != member.tags.end() ? found->second : std::string();
}

}  // namespace

Pod pod_in(std::string name, const json::Value& object, const std::string& revision) {
  if (object.is_null()) return {std::move(name)};

  const auto is_ready = [](const json::Value& condition) {
    return condition.get_string("type") == "Ready" && condition.get_string("status") == "True";
  };
  const auto runs_node = [](const json::Value& container) {
    return container.get_string("name") == "postgres" &&
           container.find_path("state.running") != nullptr;
  };
  return {.name = std::move(name),
          .uid = text_at(object, "metadata.uid"),
          .outdated = label_of(object, "controller-revision-hash") != revision,
          .runs = std::ranges::any_of(list_at(object, "status.containerStatuses"), runs_node),
          .ready = std::ranges::any_of(list_at(object, "status.conditions"), is_ready),
          .terminating = !text_at(object, "metadata.deletionTimestamp").empty(),
          .admits_job = !label_of(object, control_key).empty()};
}

std::optional<Pod> stranded(const std::vector<Pod>& pods, const spilo::Client::State& cluster) {
  // In a pause, the operator may have stopped the servers, or may run them without the agents.
  if (cluster.paused || has_server(find_member(cluster, cluster.leader))) return std::nullopt;

  std::optional<Pod> out;
  for (const auto& pod : pods) {
    const auto* member = find_member(cluster, pod.name);
    const bool works = pod.runs && member != nullptr && !has_failed(member);
    // The new template may be the broken one. It gets a further Pod only while all of its Pods work.
    if (pod.terminating || (!pod.outdated && !works)) return std::nullopt;

    // An absent member proves nothing: its key also expires if the agent can't reach the store.
    const bool is_down = pod.runs ? has_failed(member) : !has_server(member);
    if (pod.outdated && is_down && !out) out = pod;
  }
  return out;
}

std::string obstacle(const std::vector<Pod>& pods,
                     const spilo::Client::State& cluster,
                     const Plan& plan) {
  if (cluster.leader.empty()) return "no member leads";

  for (const auto& pod : pods) {
    // Its member looks healthy until the agent gets the signal.
    if (pod.terminating) return pod.name + " is terminating";

    // A member knows its pending restart only after it has loaded the parameters.
    const auto* member = find_member(cluster, pod.name);
    if (!pod.outdated && member != nullptr && parameters_of(*member) != plan.parameters)
      return pod.name + " has not loaded the new parameters";
  }
  return {};
}

}  // namespace rollout
