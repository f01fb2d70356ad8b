// The rows of table tests, and the checks for each row. A row is a subcase of its test case, so it
// can be run alone:
//   table_tests -sc='in pause no node races for the lock'
// A number in brackets at the end of a name is the simulator seed with which the tested mistake was
// found.
#pragma once

#include <doctest/doctest.h>

#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "healthy.hpp"

namespace spilo::tables {

struct Row {
  const char* sentence;  // the whole situation and its result, without a comma
  std::function<void(Case&)> delta;
  const char* rule;
  std::vector<std::string> effects;
};

inline std::vector<std::string> texts(const ha::Decision& decision) {
  std::vector<std::string> out;
  for (const auto& effect : decision.effects)
    if (!std::holds_alternative<ha::PublishMember>(effect)) out.push_back(ha::to_text(effect));
  return out;
}

// The first effect of type T, or null if the decision has none.
template <class T>
const T* effect_of(const ha::Decision& decision) {
  for (const auto& effect : decision.effects)
    if (const auto* found = std::get_if<T>(&effect)) return found;
  return nullptr;
}

// The agent renews its session, and reads the store and its server as `c` describes them.
inline ha::Decision look(ha::Machine& machine, const Case& c, TimePoint at) {
  auto view = *c.facts.cluster;
  view.read_started = at;
  auto node = *c.facts.node;
  node.observed_at = at;
  machine.step(at, {}, ha::LeaseRenewed{SessionId("s1"), at + 10s});
  machine.step(at, {}, ha::ClusterRead{std::move(view)});
  auto decision = machine.step(at, {}, ha::PostgresObserved{node});
  if (!machine.facts().task) return decision;
  machine.step(at, {}, ha::TaskDone{machine.facts().task->id, {}});  // it has loaded `config`
  return machine.step(at, {}, ha::PostgresObserved{std::move(node)});
}

// A sentence that offers a failover or declines the lock must have an outcome that says so.
inline void check_outcome(const ha::Decision& decision) {
  const bool offers = decision.summary.find("`spiloctl failover") != std::string::npos &&
                      decision.rule != "switchover";
  if (offers || decision.summary.starts_with("not taking the lock: "))
    CHECK((decision.outcome != ha::Outcome::routine));
  CHECK((decision.outcome == ha::Outcome::idle) == decision.summary.starts_with("no action. "));
}

inline void check_row(const Row& row) {
  auto c = healthy();
  row.delta(c);
  c.say_failsafe_mode();
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CAPTURE(decision.summary);
  CHECK(decision.rule == row.rule);
  std::string effects;
  for (const auto& text : texts(decision)) effects += text + "\n";
  CAPTURE(effects);
  CHECK(texts(decision) == row.effects);
  CHECK(decision.wake_at > c.facts.now);
  check_outcome(decision);
  // decide() is pure: the same input gives the same decision.
  CHECK(ha::decide(c.id, c.facts, c.memory) == decision);
}

inline void check(const std::vector<Row>& rows) {
  // doctest runs only the first of two rows with the same name. A name must have no comma, because
  // a comma separates names on the command line.
  std::set<std::string_view> names;
  for (const auto& row : rows) {
    REQUIRE_MESSAGE(names.insert(row.sentence).second, row.sentence);
    REQUIRE_MESSAGE(std::string_view(row.sentence).find(',') == std::string_view::npos,
                    row.sentence);
    SUBCASE(row.sentence) {
      check_row(row);
    }
  }
}

}  // namespace spilo::tables
