// Table tests of the WAL positions that `sync` records, and that a voter must reach in an election.
#include <doctest/doctest.h>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE(
    "decide: a new leader records its own position and those of the other standbys in `sync`") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 950);
  c.config().synchronous_mode = true;
  auto& sync = c.cluster().sync;
  sync = {.leader = NodeName("n2"), .voters = {NodeName("n1"), NodeName("n3")}, .version = {9, 9}};
  c.node().received = Lsn{1100};  // the beginning of a record
  const auto recorded = [&](Lsn of_standby) {
    sync.replayed = {{NodeName("n1"), Lsn{900}}, {NodeName("n3"), of_standby}};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* grant = effect_of<ha::AcquireLock>(decision);
    REQUIRE(grant != nullptr);
    const auto& positions = grant->sync.value().replayed;
    CHECK(positions.at(c.id.node) == c.cluster().status.optime);
    return positions.at(NodeName("n3"));
  };
  CHECK(recorded(Lsn{940}) == Lsn{940});
  CHECK(recorded(Lsn{1200}) == c.node().replayed);
}

TEST_CASE("decide: a voter's WAL counts only as far as it can equal the cluster's") {
  auto c = healthy();
  c.nobody_leads();
  c.unreachable("n2");
  c.unreachable("n3");
  c.config().synchronous_mode = true;
  c.cluster().term.timeline = c.cluster().term.reserved = TimelineId{4};
  auto& sync = c.cluster().sync;
  sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
  const auto line = [](std::uint32_t timeline, std::uint64_t end) {
    return HistoryLine{.timeline = TimelineId{timeline}, .switch_lsn = Lsn{end}};
  };
  // The log of this node ends at 1000 on timeline 2.
  SUBCASE("`history` lists its timeline") {
    c.cluster().history = {line(1, 100), line(2, 500), line(3, 950)};
  }
  SUBCASE("the cluster has abandoned its timeline") {
    c.cluster().history = {line(1, 500), line(3, 950)};
  }
  SUBCASE("the last leader has skipped its timeline") {
    c.cluster().history = std::vector{line(1, 500)};
    c.cluster().term.lsn = Lsn{500};
  }
  SUBCASE("`history` has lost its oldest lines") {
    c.cluster().history = std::vector{line(3, 500)};
  }
  const auto races_with = [&](std::uint64_t confirmed) {
    sync.replayed = {{c.id.node, Lsn{confirmed}}};
    return effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK(races_with(500));
  CHECK_FALSE(races_with(501));
}
