// Reads and sorts the decisions that nodes keep (GET /why). Pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

// One decision of a node, as the answer to GET /why describes it.
struct ReportedDecision {
  // The name of its phase in a switchover. Otherwise `rule`, as for a phase of an upgrade.
  std::string_view phase() const noexcept;

  std::uint64_t sequence = 0;
  WallTime time{};
  std::string node;
  std::string rule;
  std::string sentence;
  std::string last_sentence;  // as long as the decision applied
  std::string event;
  json::Value inputs;
  bool operator==(const ReportedDecision&) const = default;
};

// Parses the answer to GET /why: a list of decisions, or an object with this list as "records".
// Returns nullopt for any other text. Leaves out entries without a valid time.
std::optional<std::vector<ReportedDecision>> parse_decisions(std::string_view body);

// Sorts by time, then by node, then by sequence number.
void sort_decisions(std::vector<ReportedDecision>& decisions);
// Removes what nodes decided before `begun`. The clocks of two machines may differ by a second.
void erase_before(std::vector<ReportedDecision>& decisions, WallTime begun);

// Returns the name of the switchover phase to which `rule` belongs, or an empty text.
std::string_view phase_of(std::string_view rule) noexcept;
// Returns all rules that belong to a phase of a switchover.
std::vector<std::string_view> phase_rules();

}  // namespace spilo
