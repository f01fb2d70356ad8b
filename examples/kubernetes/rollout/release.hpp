// The two commands, and what both of them work on.
#pragma once

#include <fmt/format.h>

#include <chrono>
#include <optional>
#include <string>
#include <utility>

#include "rollout/api.hpp"
#include "rollout/plan.hpp"
#include "spilo/client.hpp"

namespace rollout {

class Release {
 public:
  Release(Plan given_plan, spilo::Client given_client)
      : plan(std::move(given_plan)), client(std::move(given_client)) {}

  // Prints the line, unless it repeats the last one.
  void say(const std::string& line);

  std::chrono::milliseconds time_left() const;
  // Pauses between two looks at something. Throws Refusal after the plan's timeout.
  void wait_because(const std::string& reason);

  // The configuration of the cluster. Empty: the cluster has not been created yet.
  std::optional<json::Value> configuration();
  // Has no members if the cluster has not been created yet.
  spilo::Client::State cluster();

  enum class Run { dry, real };
  void expand_claims(Run run);

  const Plan plan;
  const spilo::Client client;
  Api api;

 private:
  // Repeats the call while the store is unavailable. Empty: the store has no such thing.
  template <class T>
  std::optional<T> read(spilo::Expected<T> (spilo::Client::*call)(spilo::TimeLimit) const);

  std::chrono::steady_clock::time_point end_ = std::chrono::steady_clock::now() + plan.timeout;
  std::string last_line_;
};

// Runs before the manifests are applied. Refuses a plan that can't be carried out. Otherwise it
// prepares the StatefulSet for the new manifest, and changes nothing that the database notices.
void check(Release& release);

// Runs after the manifests are applied, and returns when all nodes run as the plan says. It keeps no
// state, so a second run continues the work of an interrupted one.
void apply(Release& release);

}  // namespace rollout
