#include "rollout/plan.hpp"

#include <fmt/format.h>

#include <utility>

#include "model/dynamic_config.hpp"

namespace rollout {

bool Plan::keeps(const std::string& member) const {
  for (int ordinal = 0; ordinal < nodes; ++ordinal)
    if (pod(ordinal) == member) return true;
  return false;
}

Plan parse_plan(std::string_view text) {
  const auto parsed = json::parse(text);
  const auto given = parsed ? *parsed : json::Value();
  Plan out{.id = given.get_string("id"),
           .name = given.get_string("name"),
           .nodes = static_cast<int>(given.get_int("nodes").value_or(0)),
           .claims = list_at(given, "claims"),
           .settings = value_at(given, "settings"),
           .parameters = given.get_string("parameters"),
           .timeout = std::chrono::seconds(given.get_int("timeout").value_or(0))};

  if (out.id.empty() || out.name.empty() || out.nodes < 1 || out.timeout.count() < 1 ||
      !out.settings.is_object())
    throw Refusal("the variable ROLLOUT has no valid plan; use the chart of this image's version");
  return out;
}

std::optional<json::Value> with_settings(json::Value configuration, const Plan& plan) {
  if (!json::merge_patch(configuration, plan.settings)) return std::nullopt;

  // Client::replace_config() also refuses errors that the configuration had before.
  std::string problems;
  for (const auto& one : spilo::violations_of_change(json::Value::object(), configuration))
    problems += fmt::format("\n  {}: {}", one.path, one.message);
  if (!problems.empty())
    throw Refusal("the cluster's configuration would be wrong; correct the value `settings`:" +
                  problems);
  return configuration;
}

std::optional<json::Value> without_default_strict_mode(json::Value configuration,
                                                       const Plan& plan) {
  const char* key = "synchronous_mode_strict";
  if (plan.nodes >= 3 || plan.settings.find(key) != nullptr ||
      !configuration.get_bool("strict_by_default") || !configuration.erase(key))
    return std::nullopt;
  return configuration;
}

void require_leader_stays(const json::Value& stateful_set,
                          const std::string& leader,
                          const Plan& plan) {
  const auto present = value_at(stateful_set, "spec.replicas").as_int().value_or(0);
  if (leader.empty() && present > plan.nodes)
    throw Refusal(
        fmt::format("no member leads, so nodes={} could remove the only nodes with the latest "
                    "commits. Keep {} nodes until a member leads",
                    plan.nodes,
                    present));

  if (!leader.empty() && !plan.keeps(leader))
    throw Refusal(fmt::format(
        "nodes={} would remove the leader {}, and the other nodes may lack its commits. "
        "Keep the number of nodes, or first run `spiloctl switchover --candidate {}`",
        plan.nodes,
        leader,
        plan.pod(0)));
}

json::Value value_at(const json::Value& object, std::string_view path) {
  const auto* found = object.find_path(path);
  return found != nullptr ? *found : json::Value();
}

std::string text_at(const json::Value& object, std::string_view path) {
  const auto found = value_at(object, path);
  return found.is_null() ? std::string() : found.scalar_text();
}

json::Array list_at(const json::Value& object, std::string_view path) {
  const auto* found = object.find_path(path);
  return found != nullptr && found->is_array() ? *found->as_array() : json::Array();
}

std::string label_of(const json::Value& object, std::string_view key) {
  return value_at(object, "metadata.labels").get_string(key);
}

std::string annotation_of(const json::Value& object, std::string_view key) {
  return value_at(object, "metadata.annotations").get_string(key);
}

json::Value nested(std::string_view path, json::Value value) {
  for (;;) {
    const auto dot = path.rfind('.');
    const auto key = dot == std::string_view::npos ? path : path.substr(dot + 1);
    value = json::Object{{std::string(key), std::move(value)}};
    if (dot == std::string_view::npos) return value;
    path = path.substr(0, dot);
  }
}

}  // namespace rollout
