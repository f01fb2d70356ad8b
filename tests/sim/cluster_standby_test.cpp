// Simulates whole clusters that follow an external server.
#include "cluster_bench.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE(
    "cluster: a standby cluster follows an external server, fails over, is promoted, and is "
    "demoted again") {
  auto chosen = options(11);
  chosen.standby = true;
  Simulation cluster(chosen);
  auto& world = cluster.world();
  const auto follows = [&](Duration at_most) {
    return world.run_until([&] { return cluster.standby_leader().has_value(); }, at_most);
  };
  cluster.start_all();
  REQUIRE(follows(60s));
  CHECK(cluster.promotions() == 0);
  const auto arrived = [&] {
    const auto row = cluster.rows();
    return world.run_until(
        [&] {
          for (std::size_t host = 0; host < cluster.size(); ++host)
            if (!cluster.server(host).data().has_row(row)) return false;
          return true;
        },
        10s);
  };
  CHECK(arrived());

  const auto first = *cluster.standby_leader();
  cluster.restart_after = 20s;
  cluster.kill_host(first);
  CHECK(world.run_until(
      [&] {
        const auto now = cluster.standby_leader();
        return now && *now != first;
      },
      60s));
  CHECK(arrived());

  REQUIRE(cluster.standby_leader());
  const auto second = *cluster.standby_leader();
  const auto pid = cluster.server(second).view().postmaster_pid;
  cluster.request_switchover(cluster.name(second), cluster.name(first));
  CHECK(world.run_until([&] { return cluster.standby_leader() == first; }, 20s));
  CHECK(cluster.server(second).view().postmaster_pid == pid);
  CHECK(cluster.promotions() == 0);

  // A store outage has no effect on the standby cluster.
  cluster.dcs().set_down(SimDcs::Down::refusing);
  world.run_for(60s);
  CHECK(cluster.server(first).running());
  cluster.dcs().set_down(SimDcs::Down::no);
  CHECK(follows(30s));

  CHECK(cluster.configure("standby_cluster", json::Value()));
  CHECK_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  CHECK(cluster.promotions() == 1);
  check_clean(cluster);

  const auto outside = json::Value::object().set("host", cluster.outside().name());
  CHECK(cluster.configure("standby_cluster", outside));
  CHECK(follows(60s));
  CHECK(arrived());
  check_clean(cluster);
}

TEST_CASE("cluster: a promotion after a time as a standby cluster starts an unused timeline") {
  auto chosen = options(12);
  chosen.standby = true;
  chosen.commit_interval = 0s;
  Simulation cluster(chosen);
  auto& world = cluster.world();
  const auto outside = json::Value::object().set("host", cluster.outside().name());
  const auto newest = [&] { return cluster.server(*cluster.leader()).data().timeline(); };
  cluster.start_all();
  REQUIRE(world.run_until([&] { return cluster.standby_leader().has_value(); }, 60s));
  TimelineId before{1};
  for (int round = 0; round < 3; ++round) {
    CHECK(cluster.configure("standby_cluster", json::Value()));
    REQUIRE_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    CHECK(newest() > before);
    before = newest();
    CHECK(cluster.configure("standby_cluster", outside));
    REQUIRE(world.run_until([&] { return cluster.standby_leader().has_value(); }, 60s));
    CHECK(cluster.server(*cluster.standby_leader()).data().timeline() == TimelineId{1});
    world.run_for(5s);
  }
  check_clean(cluster);
}

TEST_CASE("cluster: a demoted site gets no primary if its volumes are mounted late") {
  auto chosen = options(14);
  chosen.standby = true;
  chosen.commit_interval = 0s;
  Simulation cluster(chosen);
  auto& world = cluster.world();
  const auto follows = [&] {
    return world.run_until([&] { return cluster.standby_leader().has_value(); }, 120s);
  };
  cluster.start_all();
  REQUIRE(follows());
  CHECK(cluster.configure("standby_cluster", json::Value()));
  REQUIRE(cluster.run_until_healthy(60s));
  const auto backup = cluster.dcs().back_up();
  const auto outside = json::Value::object().set("host", cluster.outside().name());
  CHECK(cluster.configure("standby_cluster", outside));
  REQUIRE(follows());
  world.run_for(20s);

  cluster.restart_after = 0s;
  std::vector<SimDataDir> volumes;
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
  for (std::size_t host = 0; host < cluster.size(); ++host) {
    volumes.push_back(cluster.server(host).data());
    cluster.server(host).set_back({});
  }
  cluster.dcs().restore(*backup);
  world.run_for(30s);
  cluster.start_all();
  world.run_for(20s);
  for (std::size_t host = 0; host < cluster.size(); ++host)
    cluster.server(host).set_back(volumes[host]);
  world.run_for(2min);
  CHECK(cluster.board(0).get()->summary.find("spiloctl edit-config") != std::string::npos);
  CHECK(cluster.configure("standby_cluster", outside));
  CHECK(follows());
  CHECK(cluster.promotions() == 1);
}

TEST_CASE("cluster: a primary does not stop if the external server cannot be followed") {
  auto chosen = options(13);
  chosen.standby = true;
  Simulation cluster(chosen);
  auto& world = cluster.world();
  cluster.start_all();
  REQUIRE(world.run_until([&] { return cluster.standby_leader().has_value(); }, 60s));
  CHECK(cluster.configure("standby_cluster", json::Value()));
  REQUIRE_MESSAGE(cluster.run_until_healthy(30s), cluster.unhealthy());
  const auto leader = cluster.leader();
  CHECK(cluster.configure("standby_cluster", json::Value::object().set("host", "nowhere")));
  world.run_for(60s);
  CHECK(cluster.leader() == leader);
  CHECK_MESSAGE(cluster.unhealthy().empty(), cluster.unhealthy());
  // The other nodes know that the cluster has not become a standby cluster. So one of them is
  // promoted when the leader dies.
  cluster.restart_after = 30s;
  cluster.kill_host(*leader);
  CHECK(new_leader(cluster, *leader, 30s));
  CHECK_MESSAGE(cluster.run_until_healthy(90s), cluster.unhealthy());
  check_clean(cluster);
}
