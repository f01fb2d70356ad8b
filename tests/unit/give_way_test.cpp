#include "pg/site/give_way.hpp"

#include <doctest/doctest.h>

#include <functional>
#include <vector>

using namespace spilo;
using namespace spilo::pg;

namespace {

// Our primary is on timeline 2, which began at 0x1000, and its WAL ends at 0x3000. The external
// server left timeline 2 at 0x2000, so the two have diverged.
GiveWayFacts parted() {
  GiveWayFacts facts;
  facts.timeline = TimelineId{2};
  facts.history = {{TimelineId{1}, Lsn{0x1000}}};
  facts.end = Lsn{0x3000};
  facts.outside_timeline = TimelineId{3};
  facts.outside_history = {{TimelineId{1}, Lsn{0x1000}}, {TimelineId{2}, Lsn{0x2000}}};
  facts.outside_flush = Lsn{0x9000};
  return facts;
}

void same_timeline(GiveWayFacts& facts) {
  facts.outside_timeline = facts.timeline;
  facts.outside_history = facts.history;
}

struct GiveWayRow {
  const char* name;
  std::function<void(GiveWayFacts&)> change;
  GiveWay answer;
};

const std::vector<GiveWayRow> give_way_rows = {
    {"a primary that left our timeline earlier lacks what came after",
     [](auto&) {},
     GiveWay::parted},
    {"one that went on from the end of our log has everything",
     [](auto& f) { f.outside_history.back().end = Lsn{0x3000}; },
     GiveWay::follow},
    {"also a standby of such a primary",
     [](auto& f) {
       f.outside_history.back().end = Lsn{0x3000};
       f.outside_in_recovery = true;
     },
     GiveWay::follow},
    {"our data never gives way to a standby that lacks something",
     [](auto& f) { f.outside_in_recovery = true; },
     GiveWay::never},
    {"a standby of ours may take over",
     [](auto& f) {
       same_timeline(f);
       f.outside_in_recovery = true;
     },
     GiveWay::stands_by},
    {"but not before it has the end of our log",
     [](auto& f) {
       same_timeline(f);
       f.outside_in_recovery = true;
       f.outside_flush = Lsn{0x2fff};
     },
     GiveWay::lags},
    {"a primary on our own timeline is a copy", [](auto& f) { same_timeline(f); }, GiveWay::same},
    {"but not where both sites have begun that number",
     [](auto& f) {
       same_timeline(f);
       f.begun_twice = Divergence{TimelineId{1}, Lsn{0x1000}};
     },
     GiveWay::parted},
    {"a cluster without a common timeline",
     [](auto& f) { f.outside_history = {{TimelineId{7}, Lsn{0x1000}}}; },
     GiveWay::never},
    {"one that was left behind where we were promoted",
     [](auto& f) {
       f.outside_timeline = TimelineId{1};
       f.outside_history.clear();
     },
     GiveWay::parted},
};

}  // namespace

TEST_CASE("give way: what a cluster's own primary has written, to an external server") {
  for (const auto& row : give_way_rows) {
    CAPTURE(std::string(row.name));
    auto facts = parted();
    row.change(facts);
    const auto decision = decide_give_way(facts, "10.9.9.9");
    CHECK(decision.answer == row.answer);
    CHECK(decision.why.empty() == (row.answer == GiveWay::follow));
  }
  CHECK(to_text(decide_give_way(parted(), "h").parted) == "2@0/2000");
}
