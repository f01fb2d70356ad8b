// Simulates whole clusters in which an operator revokes the lease of a leader that is cut off.
#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// Whether a replica is promoted while the old primary still accepts writes.
bool promotes_beside_primary(bool planted, Duration cut_after) {
  auto chosen = options(23);
  chosen.plant.no_lease_report = planted;
  HealthyCluster cluster(chosen);
  cluster.world().run_for(cut_after);
  const auto first = *cluster.leader();
  cluster.dcs().link(cluster.node(first)).cut = true;
  isolate(cluster, first);
  cluster.world().run_for(7s);  // the lease before the last renewal has expired by then
  cluster.dcs().expire_sessions(cluster.node(first));
  REQUIRE(new_leader(cluster, first, 1min));
  return cluster.server(first).writable();
}

// Tries many moments of the cut, because it can fall between a renewal and the next heartbeat.
bool finds_two_primaries(bool planted) {
  for (Duration cut_after = 15s; cut_after < 22s; cut_after += 450ms)
    if (promotes_beside_primary(planted, cut_after)) return true;
  return false;
}

}  // namespace

TEST_CASE("plant no-lease-report: a replica takes a revoked lease for an expired one") {
  CHECK_FALSE(finds_two_primaries(false));
  CHECK(finds_two_primaries(true));
}
