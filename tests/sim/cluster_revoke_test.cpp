// Simulates whole clusters in which a leader that is cut off still leads after its key has gone.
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

// The leader loses the store, gets the members' promises, and loses the members before its key expires.
bool promotes_beside_promised_primary(bool planted) {
  for (Duration alone_after = 4s; alone_after < 10s; alone_after += 500ms) {
    auto chosen = options(23);
    chosen.plant.no_promise_check = planted;
    chosen.commit_interval = {};  // no clients: recent WAL would show that the leader lives
    HealthyCluster cluster(chosen);
    cluster.world().run_for(15s);
    const auto first = *cluster.leader();
    cluster.dcs().link(cluster.node(first)).cut = true;
    cluster.world().run_for(alone_after);
    isolate(cluster, first);
    REQUIRE(new_leader(cluster, first, 2min));
    if (cluster.server(first).writable()) return true;
  }
  return false;
}

}  // namespace

TEST_CASE("plant no-promise-check: a replica takes the lock of a leader that has its promise") {
  CHECK_FALSE(promotes_beside_promised_primary(false));
  CHECK(promotes_beside_promised_primary(true));
}

TEST_CASE("plant no-lease-report: a replica takes a revoked lease for an expired one") {
  CHECK_FALSE(finds_two_primaries(false));
  CHECK(finds_two_primaries(true));
}
