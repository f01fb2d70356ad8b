// Simulates whole clusters in which an operator changes the ttl by a large factor.
#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// As on etcd, Consul and ZooKeeper, another ttl opens another session.
Simulation::Options with_fixed_sessions(std::uint64_t seed) {
  auto chosen = options(seed);
  chosen.store_ttl_is_fixed = true;
  return chosen;
}

}  // namespace

TEST_CASE("cluster: the primary continues if the ttl grows to an hour and shrinks again") {
  HealthyCluster cluster(with_fixed_sessions(31));
  const auto first = *cluster.leader();
  const auto& server = cluster.server(first);
  for (const std::int64_t ttl : {3600, 10}) {
    CAPTURE(ttl);
    REQUIRE(cluster.configure("ttl", ttl));
    CHECK_FALSE(cluster.world().run_until([&] { return !server.writable(); }, 1min));
  }
  cluster.restart_after = 0s;
  cluster.kill_host(first);
  CHECK(new_leader(cluster, first, 1min));
  check_clean(cluster);
}

TEST_CASE("cluster: the replicas do not wait for an idle leader's earlier, longer lease") {
  auto chosen = with_fixed_sessions(31);
  chosen.commit_interval = 0s;
  HealthyCluster cluster(chosen);
  const auto first = *cluster.leader();
  for (const std::int64_t ttl : {900, 10}) {
    REQUIRE(cluster.configure("ttl", ttl));
    cluster.world().run_for(ttl == 10 ? 1min : 6min);
  }
  cluster.restart_after = 0s;
  cluster.kill_host(first);
  CHECK(new_leader(cluster, first, 1min));
  check_clean(cluster);
}
