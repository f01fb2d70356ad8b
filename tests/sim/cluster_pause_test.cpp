// Simulates whole clusters that lose their leader during a pause.
#include <vector>

#include "cluster_bench.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("cluster: a primary that was cut off in a pause gets no second one beside it") {
  Simulation cluster(options(11));
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(30s));
  cluster.world().run_for(10s);
  const auto first = *cluster.leader();
  const auto other = (first + 1) % cluster.size();
  const auto promotions = cluster.promotions();
  REQUIRE(cluster.configure("pause", true));
  cluster.world().run_for(5s);
  cluster.dcs().link(cluster.node(first)).cut = true;
  for (std::size_t host = 0; host < cluster.size(); ++host)
    if (host != first) cluster.network().cut_both(first, host);
  cluster.world().run_for(20s);
  SUBCASE("no server answers at its address") {}
  SUBCASE("its address leads to another member") {
    cluster.server(first).faults.address_of = cluster.name(other);
  }
  SUBCASE("the other agents have restarted since") {
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != first) cluster.crash_agent(host);
  }
  REQUIRE(cluster.configure("pause", json::Value()));
  cluster.world().run_for(2min);
  CHECK(cluster.server(first).writable());
  CHECK(cluster.promotions() == promotions);
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  CHECK(cluster.leader() == first);
  CHECK(cluster.promotions() == promotions);
  check_clean(cluster);
}

TEST_CASE(
    "cluster: a primary goes on if the store was away in a pause and the pause ends at once") {
  // The lease of 10 s has expired, or is about to.
  const std::vector<Duration> outages = {20s, 8500ms, 9s, 9400ms, 9700ms, 9900ms};
  for (std::uint64_t seed = 1; seed <= outages.size(); ++seed) {
    const auto outage = outages[seed - 1];
    CAPTURE(in_seconds(outage));
    HealthyCluster cluster(options(seed));
    const auto first = *cluster.leader();
    const auto period = cluster.server(first).period();
    REQUIRE(cluster.configure("pause", true));
    cluster.world().run_for(5s);
    cluster.dcs().set_down(SimDcs::Down::refusing);
    cluster.world().run_for(outage);
    cluster.dcs().set_down(SimDcs::Down::no);
    REQUIRE(cluster.configure("pause", json::Value()));
    CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    CHECK(cluster.server(first).period() == period);
    check_clean(cluster);
  }
}

TEST_CASE("cluster: after a pause the commits of a leader that was cut off survive its reboot") {
  HealthyCluster cluster(options(12));
  const auto first = *cluster.leader();
  REQUIRE(cluster.configure("pause", true));
  cluster.world().run_for(5s);
  cluster.dcs().link(cluster.node(first)).cut = true;
  isolate(cluster, first);
  cluster.world().run_for(20s);
  REQUIRE(cluster.configure("pause", json::Value()));
  cluster.world().run_for(1min);
  cluster.commits().expect_all(cluster.server(first));
  cluster.restart_after = 0s;
  cluster.kill_host(first);
  cluster.restart_after = 1s;
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  CHECK(cluster.leader() == first);
  check_clean(cluster);
}
