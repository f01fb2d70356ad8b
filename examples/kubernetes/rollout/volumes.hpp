// Compares the volumes of a plan with those that exist. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "rollout/plan.hpp"

namespace rollout {

// The number that a quantity of Kubernetes means, such as "1.5Gi". Throws Refusal for another text.
double bytes_of(const std::string& quantity);

// Kubernetes lets no request change the volumeClaimTemplates, so other sizes need a new StatefulSet.
// Returns the object to create. Empty: the StatefulSet has the plan's sizes. Throws Refusal for a
// change that the volumes can't follow.
std::optional<json::Value> with_sizes(const json::Value& stateful_set, const Plan& plan);

// Returns the patch that gives the claim the size of its template. Empty: the claim is large
// enough, or has no volume yet.
std::optional<json::Value> expansion_of(const json::Value& claim, const json::Value& from_template);

}  // namespace rollout
