// Simulates clusters whose configuration chooses no replication mode, so that the leader sets it.
#include "cluster_bench.hpp"
#include "model/keys.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

struct DefaultCluster : Simulation {
  static Options with(std::size_t nodes, bool updated, std::uint64_t seed) {
    auto chosen = test::options(seed);
    chosen.nodes = nodes;
    chosen.sets_defaults.assign(nodes, updated);
    return chosen;
  }
  explicit DefaultCluster(Options chosen) : Simulation(std::move(chosen)) { restart_after = 0s; }
  explicit DefaultCluster(std::size_t nodes, bool updated = true, std::uint64_t seed = 98)
      : DefaultCluster(with(nodes, updated, seed)) {}

  DynamicConfig config() {
    const auto entry = dcs().peek(scope(), keys::config);
    return entry ? *parse_dynamic_config(*json::parse(entry->value)) : DynamicConfig{};
  }
  void settle() {
    start_all();
    REQUIRE_MESSAGE(run_until_healthy(3min), unhealthy());
    world().run_for(30s);
  }
  std::size_t standby(std::size_t number) const { return (*leader() + number) % size(); }
  void stop(std::size_t host) {
    stop_agent(host);
    REQUIRE(world().run_until([&] { return !agent_runs(host); }, 1min));
  }
  void update(std::size_t host) {
    stop(host);
    update_agent(host);
    start_agent(host);
    world().run_for(30s);
  }
  bool acknowledges() {
    const auto since = world().now();
    return world().run_until([&] { return commits().last_acknowledged() > since; }, 1min);
  }
};

}  // namespace

TEST_CASE("defaults: a new cluster has quorum commit, and strict mode from three nodes") {
  for (const std::size_t nodes : {1U, 2U, 3U}) {
    INFO(nodes, " nodes");
    DefaultCluster cluster(nodes);
    cluster.start_all();
    REQUIRE(cluster.world().run_until(
        [&] { return cluster.dcs().peek(cluster.scope(), keys::config).has_value(); }, 1min));
    CHECK(cluster.config().quorum_mode);

    cluster.settle();
    CHECK(cluster.sync_standbys().size() == nodes - 1);
    CHECK(cluster.config().synchronous_mode_strict == (nodes == 3));
    CHECK(cluster.config().primary_start_timeout == (nodes == 3 ? 0s : 25s));
    CHECK(cluster.config().primary_response_timeout == 25s);
    check_clean(cluster);
  }
}

TEST_CASE("defaults: only a new cluster gets silence_timeout") {
  for (const bool is_new : {true, false}) {
    auto chosen = DefaultCluster::with(3, is_new, 98);
    chosen.checks_leases = false;
    DefaultCluster cluster(chosen);
    cluster.settle();
    for (std::size_t host = 0; host < cluster.size() && !is_new; ++host) cluster.update(host);
    CHECK(cluster.config().quorum_mode);
    CHECK(cluster.config().silence_timeout == (is_new ? 1s : 0s));
  }
}

TEST_CASE("defaults: a new cluster acknowledges no commit before the store has recorded it") {
  for (const auto* key : {"", keys::leader, keys::config}) {
    INFO("the creator loses the store after its first start, or after this key: ",
         std::string(key));
    DefaultCluster cluster(3);
    const auto stored = [&](const char* name) { return cluster.dcs().peek(cluster.scope(), name); };
    cluster.start_agent(0);
    REQUIRE(cluster.world().run_until(
        [&] { return cluster.server(0).writable() && (*key == '\0' || stored(key)); }, 1min));
    cluster.dcs().link(cluster.node(0)).cut = true;
    cluster.world().run_for(1min);

    const auto recorded = stored(keys::initialize);
    if (!recorded || recorded->value.empty()) CHECK(cluster.commits().acknowledged_count() == 0);
    CHECK((*key != '\0' || !recorded));
  }
}

TEST_CASE("defaults: a standby that returns in a store outage does not block the next election") {
  for (std::uint64_t seed = 1; seed <= 8; ++seed) {
    CAPTURE(seed);
    DefaultCluster cluster(3, true, seed);
    cluster.settle();
    const auto leader = *cluster.leader();
    const auto late = cluster.standby(1);
    const auto names_it = [&](const char* key) {
      return cluster.dcs().peek(cluster.scope(), key)->value.contains(cluster.name(late));
    };
    cluster.kill_host(late);
    REQUIRE(cluster.world().run_until([&] { return !names_it(keys::failsafe); }, 2min));

    // The leader can't change `failsafe` until its lease outlasts the promises again.
    cluster.dcs().link(cluster.node(leader)).cut = true;
    cluster.start_agent(late);
    cluster.world().run_for(seed * 2s + 4s);
    cluster.dcs().heal_links();
    REQUIRE(cluster.world().run_until([&] { return names_it(keys::sync); }, 2min));
    CHECK(names_it(keys::failsafe));

    cluster.kill_host(leader);
    CHECK(cluster.world().run_until([&] { return cluster.leader().has_value(); }, 2min));
    check_clean(cluster);
  }
}

TEST_CASE("defaults: strict mode ends only by a command, and begins again with three nodes") {
  DefaultCluster cluster(3);
  cluster.settle();
  for (const auto host : {cluster.standby(1), cluster.standby(2)}) cluster.kill_host(host);
  cluster.world().run_for(40min);
  CHECK_FALSE(cluster.acknowledges());

  REQUIRE(cluster.configure("synchronous_mode_strict", {}));
  CHECK(cluster.acknowledges());
  CHECK_FALSE(has_setting(cluster.config().document, "strict_by_default"));
  CHECK(cluster.config().primary_start_timeout == 25s);

  cluster.settle();
  CHECK(cluster.config().strict_by_default);
  check_clean(cluster);
}

TEST_CASE("defaults: an explicit choice stays") {
  DefaultCluster cluster(3);
  cluster.settle();
  REQUIRE(cluster.configure("synchronous_mode_strict", false));
  cluster.settle();
  CHECK_FALSE(cluster.config().synchronous_mode_strict);

  REQUIRE(cluster.configure("synchronous_mode", false));
  cluster.settle();
  CHECK_FALSE(cluster.config().synchronous_mode);
  CHECK(cluster.config().primary_start_timeout == 300s);

  REQUIRE(cluster.configure("synchronous_mode", "on"));
  REQUIRE(cluster.configure("synchronous_mode_strict", {}));
  cluster.settle();
  CHECK_FALSE(cluster.config().quorum_mode);
  CHECK(cluster.config().synchronous_mode_strict);
  check_clean(cluster);
}

TEST_CASE("defaults: an existing cluster waits for the update of its last member") {
  DefaultCluster cluster(3, false);
  cluster.settle();
  const auto before = cluster.config();
  cluster.update(0);
  cluster.update(1);
  CHECK(cluster.config() == before);

  SUBCASE("it has stopped") {
    cluster.stop(2);
  }
  SUBCASE("it is lost") {
    cluster.kill_host(2);
  }
  cluster.world().run_for(20min);
  REQUIRE(cluster.leader());
  CHECK(cluster.config() == before);

  cluster.update_agent(2);
  cluster.settle();
  CHECK(cluster.config().quorum_mode);
  CHECK(cluster.config().synchronous_mode_strict);
  check_clean(cluster);
}

TEST_CASE("defaults: a strict mode that had no effect does not stop a single node") {
  DefaultCluster cluster(1, false);
  cluster.settle();
  REQUIRE(cluster.configure("synchronous_mode_strict", true));
  cluster.update(0);
  CHECK(cluster.acknowledges());
}

TEST_CASE("defaults: a document that drops the mode gets it back while a member is absent") {
  DefaultCluster cluster(3);
  cluster.settle();
  cluster.kill_host(cluster.standby(1));
  cluster.world().run_for(1min);
  REQUIRE(cluster.configure("synchronous_nofailover", {}));
  REQUIRE(cluster.configure("synchronous_mode", {}));
  cluster.world().run_for(10s);
  CHECK(cluster.config().quorum_mode);
  CHECK(cluster.sync_standbys().size() == 1);
}

TEST_CASE("defaults: a nofailover replica is no synchronous standby") {
  for (const std::size_t nodes : {2U, 3U}) {
    DefaultCluster cluster(nodes);
    cluster.start_agent(0);
    REQUIRE(cluster.world().run_until([&] { return cluster.leader().has_value(); }, 1min));
    cluster.set_tags(1, parse_tags(json::Value::object().set("nofailover", true)));
    cluster.settle();
    CHECK(cluster.sync_standbys().size() == nodes - 2);
    CHECK_FALSE(cluster.config().synchronous_mode_strict);

    REQUIRE(cluster.configure("synchronous_mode_strict", true));
    cluster.world().run_for(10s);
    CHECK(cluster.acknowledges());
  }
}

TEST_CASE("defaults: a standby cluster keeps its configuration") {
  auto chosen = DefaultCluster::with(3, true, 98);
  chosen.standby = true;
  DefaultCluster cluster(std::move(chosen));
  cluster.start_all();
  REQUIRE(cluster.world().run_until([&] { return cluster.standby_leader().has_value(); }, 3min));
  cluster.world().run_for(30s);
  CHECK_FALSE(has_setting(cluster.config().document, "synchronous_mode"));
}

TEST_CASE("defaults: no commit is lost if the leader fails while it writes the keys") {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    INFO("seed ", seed);
    DefaultCluster cluster(3, true, seed);
    auto& world = cluster.world();
    cluster.start_all();
    REQUIRE(world.run_until([&] { return cluster.leader().has_value(); }, 1min));
    const auto first = *cluster.leader();
    cluster.commits().expect_all(cluster.server(first));
    REQUIRE(world.run_until([&] { return !cluster.sync_standbys().empty(); }, 1min));
    world.run_for(static_cast<int>(seed * seed) * 4ms);

    if (seed % 3 == 0) cluster.crash_agent(first);
    if (seed % 3 == 1) cluster.suspend_host(first, 1min);
    if (seed % 3 == 2) {
      isolate(cluster, first);
      world.run_for(20s);
      cluster.kill_host(first);
    }
    world.run_for(90s);
    cluster.heal();
    cluster.settle();
    CHECK(cluster.config().synchronous_mode_strict);
    CHECK(cluster.commits().lost_count() == 0);
    check_clean(cluster);
  }
}
