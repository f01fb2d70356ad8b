// What several adapters need to know about a transaction.
#pragma once

#include <algorithm>
#include <string_view>
#include <vector>

#include "spilo/ports/dcs.hpp"

namespace spilo::dcs {

// Returns one change per key: the final one. The keys are in the order in which they were first
// changed.
inline std::vector<Transaction::Change> final_changes(const Transaction& transaction) {
  std::vector<Transaction::Change> out;
  for (const auto& change : transaction.changes()) {
    const auto same = std::ranges::find(out, change.key, &Transaction::Change::key);
    if (same == out.end())
      out.push_back(change);
    else
      *same = change;
  }
  return out;
}

inline bool requires_absent(const Transaction& transaction, std::string_view key) noexcept {
  return std::ranges::any_of(transaction.requirements(), [&](const auto& requirement) {
    return requirement.key == key && requirement.condition.kind() == Condition::Kind::absent;
  });
}

inline bool binds_a_key(const Transaction& transaction) {
  return std::ranges::contains(
      transaction.changes(), Binding::session, &Transaction::Change::binding);
}

}  // namespace spilo::dcs
