// What a revision of the release asks for. The chart writes it as JSON.
#pragma once

#include <chrono>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

#include "spilo/core/json.hpp"

namespace rollout {

namespace json = spilo::json;

// With this annotation the StatefulSet, the Jobs and the Pods show to which plan they belong.
constexpr const char* id_key = "libspilo/rollout";
// The label of the Jobs, and of the Pods whose agents take orders from them.
constexpr const char* control_key = "libspilo/control";

struct Plan {
  std::string id;          // a checksum of the release's values
  std::string name;        // of the StatefulSet
  int nodes = 0;           // its replicas
  json::Array claims;      // its volumeClaimTemplates
  json::Value settings;    // a patch for the cluster's configuration
  std::string parameters;  // the tag of a member that has loaded the file of parameters
  std::chrono::seconds timeout{};

  std::string pod(int ordinal) const { return name + "-" + std::to_string(ordinal); }
  // Whether the StatefulSet would keep the member with this name.
  bool keeps(const std::string& member) const;
};

// A problem that another try would not solve. The text names the cause and the cure.
struct Refusal : std::runtime_error {
  using runtime_error::runtime_error;
};

// Throws Refusal.
Plan parse_plan(std::string_view text);

// Returns the configuration with the plan's settings. Empty: it has them already. Throws Refusal if
// the result would be invalid.
std::optional<json::Value> with_settings(json::Value configuration, const Plan& plan);
// Returns the configuration without the strict mode that the leader has switched on, if the plan
// has too few nodes for it. Empty: there is nothing to change.
std::optional<json::Value> without_default_strict_mode(json::Value configuration, const Plan& plan);

// Throws Refusal if fewer nodes could mean that the latest commits are on a removed node.
void require_leader_stays(const json::Value& stateful_set,
                          const std::string& leader,
                          const Plan& plan);

// These return an empty value if the object has nothing at the dotted path.
json::Value value_at(const json::Value& object, std::string_view path);
std::string text_at(const json::Value& object, std::string_view path);
json::Array list_at(const json::Value& object, std::string_view path);
std::string label_of(const json::Value& object, std::string_view key);
std::string annotation_of(const json::Value& object, std::string_view key);

// Returns {"a": {"b": value}} for the path "a.b".
json::Value nested(std::string_view path, json::Value value);

}  // namespace rollout
