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
