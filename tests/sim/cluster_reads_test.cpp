// Simulates whole clusters whose leader renews its lease, but can't read the store.
#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// The leader's release of the lock gets lost. Without a read it can't repeat the release, so the lock
// must expire.
bool replaces_lost_primary(bool planted) {
  auto chosen = options(22);
  chosen.plant.no_read_check = planted;
  HealthyCluster cluster(chosen);
  const auto first = *cluster.leader();
  cluster.dcs().link(cluster.node(first)).loses_reads = true;
  cluster.world().run_for(20s);
  cluster.dcs().link(cluster.node(first)).cut = true;
  cluster.server(first).lose_data();
  cluster.world().run_for(500ms);
  cluster.dcs().link(cluster.node(first)).cut = false;
  const bool replaced = new_leader(cluster, first, 2min);
  check_clean(cluster);
  return replaced;
}

}  // namespace

TEST_CASE("plant no-read-check: a leader that cannot read keeps its lock without a primary") {
  CHECK(replaces_lost_primary(false));
  CHECK_FALSE(replaces_lost_primary(true));
}

TEST_CASE("cluster: a primary that loses its session and cannot read continues on promises") {
  HealthyCluster cluster(options(24));
  cluster.world().run_for(10s);
  const auto first = *cluster.leader();
  // The agents do not believe the reads of a restored etcd for a ttl.
  for (std::size_t host = 0; host < cluster.size(); ++host)
    cluster.dcs().link(cluster.node(host)).loses_reads = true;
  cluster.dcs().expire_sessions(cluster.node(first));
  const auto has_stopped = [&] { return !cluster.server(first).writable(); };
  CHECK_FALSE(cluster.world().run_until(has_stopped, 15s));
  cluster.heal();
  CHECK_FALSE(cluster.world().run_until(has_stopped, 30s));
  CHECK(cluster.leader() == first);
}
