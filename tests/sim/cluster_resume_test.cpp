// Simulates a primary that has stopped cleanly, and leads again. It must not start as a standby,
// which would empty its unlogged tables. An unchanged timeline shows that it was not promoted.
#include <set>

#include "cluster_bench.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

class StoppedCluster : public HealthyCluster {
 public:
  // The seed chooses the synchronous mode.
  static Options in_some_mode(std::uint64_t seed, std::size_t nodes) {
    auto chosen = test::options(seed);
    chosen.nodes = nodes;
    chosen.synchronous_mode = seed % 3 == 0 ? "" : seed % 3 == 1 ? "quorum" : "on";
    return chosen;
  }

  // No replica takes over, because the replicas stop first.
  StoppedCluster(std::uint64_t seed, std::size_t nodes, bool store_is_away = false)
      : HealthyCluster(in_some_mode(seed, nodes)), first(*leader()) {
    world().run_for(10s);
    restart_after = 0s;
    for (std::size_t host = 0; host < nodes; ++host)
      if (host != first) stop(host);
    if (store_is_away) dcs().set_down(SimDcs::Down::refusing);
    stop(first);
    dcs().set_down(SimDcs::Down::no);
    timeline = server(first).data().timeline();
  }

  void stop(std::size_t host) {
    stop_agent(host);
    REQUIRE(world().run_until([&] { return !agent_runs(host); }, 2min));
  }

  void await_first() {
    REQUIRE(world().run_until([&] { return leader() == first; }, 1min));
  }

  bool has_resumed() {
    await_first();
    return server(first).data().timeline() == timeline;
  }

  void check_heals() {
    heal();
    CHECK_MESSAGE(run_until_healthy(2min), unhealthy());
    check_clean(*this);
  }

  const std::size_t first;
  TimelineId timeline{};
};

}  // namespace

TEST_CASE("resume: a primary that has stopped cleanly starts as a primary") {
  for (std::uint64_t seed = 1; seed <= 6; ++seed)
    for (const std::size_t nodes : {1U, 3U})
      for (const bool store_is_away : {false, true}) {
        INFO("seed ", seed, ", nodes ", nodes, ", store is away ", store_is_away);
        StoppedCluster cluster(seed, nodes, store_is_away);
        cluster.world().run_for(seed <= 3 ? 1s : 30s);
        cluster.start_agent(cluster.first);
        CHECK(cluster.has_resumed());
        cluster.check_heals();
        CHECK(cluster.commits().lost_count() == 0);
      }
}

TEST_CASE("resume: all nodes start together") {
  for (std::uint64_t seed = 1; seed <= 6; ++seed) {
    CAPTURE(seed);
    StoppedCluster cluster(seed, 3);
    cluster.start_all();
    CHECK(cluster.has_resumed());
    cluster.check_heals();
  }
}

TEST_CASE("resume: the primary waits for the end of a pause") {
  StoppedCluster cluster(1, 1);
  REQUIRE(cluster.configure("pause", true));
  cluster.start_agent(cluster.first);
  cluster.world().run_for(2min);
  CHECK_FALSE(cluster.server(cluster.first).writable());
  REQUIRE(cluster.configure("pause", json::Value()));
  CHECK(cluster.has_resumed());
  check_clean(cluster);
}

TEST_CASE("resume: a fault at any moment of the start gives no second primary") {
  std::set<bool> was_writable;
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    CAPTURE(seed);
    StoppedCluster cluster(seed, 3);
    const auto first = cluster.first;
    cluster.start_agent(first);
    // The grant follows within some steps, and then the start of the server.
    const auto step = cluster.steps() + 2 * (seed / 4) + 2;
    REQUIRE(cluster.world().run_until([&] { return cluster.steps() >= step; }, 1min));
    was_writable.insert(cluster.server(first).writable());
    if (seed % 4 == 0) cluster.crash_agent(first);
    if (seed % 4 == 1) cluster.freeze_agent(first, 25s);
    if (seed % 4 == 2) cluster.kill_host(first);
    if (seed % 4 == 3) cluster.dcs().link(cluster.node(first)).cut = true;
    for (std::size_t host = 0; host < cluster.size(); ++host)
      if (host != first) cluster.start_agent(host);
    cluster.world().run_for(30s);
    cluster.check_heals();
  }
  CHECK_MESSAGE(was_writable.size() == 2, "the faults do not cover the whole start");
}

TEST_CASE("resume: a primary does not continue after another node has led") {
  auto chosen = StoppedCluster::in_some_mode(1, 3);
  HealthyCluster cluster(chosen);
  cluster.world().run_for(10s);
  const auto first = *cluster.leader();
  cluster.restart_after = 0s;
  cluster.stop_agent(first);
  REQUIRE(new_leader(cluster, first, 1min));
  cluster.world().run_for(10s);
  for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
  cluster.start_agent(first);
  CHECK_FALSE(cluster.world().run_until([&] { return cluster.server(first).writable(); }, 2min));
  check_clean(cluster);
}

TEST_CASE("resume: a snapshot of an earlier stop never continues its timeline") {
  for (const std::size_t nodes : {1U, 3U}) {
    StoppedCluster cluster(3, nodes);
    auto& server = cluster.server(cluster.first);
    const auto snapshot = server.data();
    cluster.start_agent(cluster.first);
    REQUIRE(cluster.has_resumed());
    cluster.world().run_for(1s);
    cluster.stop(cluster.first);
    server.set_back(snapshot);
    cluster.start_agent(cluster.first);
    const auto continues = [&] {
      return server.writable() && server.data().timeline() == cluster.timeline;
    };
    CHECK_FALSE(cluster.world().run_until(continues, 2min));
  }
}
