// A plan as JSON, for spiloctl and for the C interface.
#pragma once

#include "spilo/core/json.hpp"
#include "spilo/plan.hpp"

namespace spilo {

inline json::Object plan_json(const Plan& plan) {
  json::Array steps;
  for (const auto& [action, member, sentence] : plan.steps)
    steps.emplace_back().set("action", action).set("member", member).set("sentence", sentence);
  json::Array risks;
  for (const auto& [kind, sentence] : plan.risks)
    risks.emplace_back().set("kind", kind).set("sentence", sentence);
  return {{"steps", std::move(steps)}, {"risks", std::move(risks)}};
}

}  // namespace spilo
