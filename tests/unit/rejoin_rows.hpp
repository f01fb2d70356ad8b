// Shared by the tests of decide_rejoin().
#pragma once

#include <doctest/doctest.h>

#include <functional>
#include <vector>

#include "pg/rejoin/rejoin.hpp"

namespace spilo::rejoin_rows {

using namespace spilo::pg;

// A former primary on timeline 1, shut down in order: its last WAL record begins at 0x1000 and ends
// at 0x1078. The upstream is on timeline 2, which began at 0x1078.
inline RejoinFacts healthy() {
  RejoinFacts facts;
  facts.local.system_id = SystemId("7000000000000000001");
  facts.local.state = "shut down";
  facts.local.checkpoint = Lsn{0x1000};
  facts.local.timeline = TimelineId{1};
  facts.upstream_system_id = facts.local.system_id;
  facts.upstream_timeline = TimelineId{2};
  facts.upstream_flush = Lsn{0x9000};
  facts.upstream_history = {{TimelineId{1}, Lsn{0x1078}}};
  facts.rewind_possible = true;
  return facts;
}

struct RejoinRow {
  const char* name;
  std::function<void(RejoinFacts&)> change;
  RejoinStep step;
};

inline void as_standby(RejoinFacts& facts, std::uint64_t end, std::uint32_t timeline = 1) {
  facts.local.state = "in archive recovery";
  facts.local.min_recovery_point = Lsn{end};
  facts.local.min_recovery_timeline = TimelineId{timeline};
}
inline void as_crashed(RejoinFacts& facts) {
  facts.local.state = "in production";
}

inline void check_steps(const std::vector<RejoinRow>& rows) {
  for (const auto& row : rows) {
    CAPTURE(row.name);
    auto facts = healthy();
    row.change(facts);
    const auto decision = decide_rejoin(facts);
    CAPTURE(decision.why);
    CHECK(to_text(decision.step) == to_text(row.step));
    CHECK_FALSE(decision.why.empty());
  }
}

}  // namespace spilo::rejoin_rows
