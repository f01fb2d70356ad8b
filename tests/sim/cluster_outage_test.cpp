// Simulates whole clusters whose store fails or loses keys.
#include "cluster_bench.hpp"
#include "model/keys.hpp"
#include "runtime/cluster_store.hpp"
#include "spilo/core/json.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE(
    "cluster: a store outage shorter than the lease has no effect, a longer one only stops "
    "writes") {
  auto chosen = options(4);
  chosen.failsafe = false;
  HealthyCluster cluster(chosen);
  const auto promotions = cluster.promotions();
  cluster.dcs().set_down(SimDcs::Down::refusing);
  cluster.world().run_for(3s);
  cluster.dcs().set_down(SimDcs::Down::no);
  cluster.world().run_for(30s);
  CHECK(cluster.promotions() == promotions);
  CHECK(cluster.unhealthy().empty());
  cluster.dcs().set_down(SimDcs::Down::silent);
  cluster.world().run_for(30s);
  CHECK(!cluster.leader());
  cluster.dcs().set_down(SimDcs::Down::no);
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE("cluster: with failsafe_mode the primary survives a store outage of two minutes") {
  HealthyCluster cluster(options(5));
  cluster.world().run_for(10s);
  const auto promotions = cluster.promotions();
  cluster.dcs().set_down(SimDcs::Down::refusing);
  cluster.world().run_for(2min);
  cluster.dcs().set_down(SimDcs::Down::no);
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  CHECK(cluster.promotions() == promotions);
  check_clean(cluster);
}

// The leader can't go on, because one member can't give its promise. Its agent still answers the others.
TEST_CASE("cluster: a leader that has lost only the store and one member is replaced") {
  HealthyCluster cluster(options(33));
  const auto old = *cluster.leader();
  cluster.restart_after = 0s;
  cluster.kill_host((old + 1) % cluster.size());
  cluster.dcs().link(cluster.node(old)).cut = true;
  CHECK(new_leader(cluster, old, 60s));
  check_clean(cluster);
}

// On Consul and ZooKeeper a node can renew its session although it has lost the right to write.
TEST_CASE("cluster: a node without the right to write can still give up the lock") {
  HealthyCluster cluster(options(9));
  const auto old = *cluster.leader();
  std::string log;
  cluster.world().trace_to([&](std::string_view line) { log += line; });
  cluster.dcs().link(cluster.node(old)).read_only = true;
  cluster.world().run_for(30s);
  CHECK(*cluster.leader() == old);
  CHECK(log.find("The store does not let this node write") != std::string::npos);
  cluster.server(old).lose_data();
  CHECK(new_leader(cluster, old, 60s));
  cluster.dcs().heal_links();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

TEST_CASE("cluster: an agent warns once if it can't read the store for a ttl") {
  HealthyCluster cluster(options(9));
  const auto replica = (*cluster.leader() + 1) % cluster.size();
  int warnings = 0;
  cluster.world().trace_to([&](std::string_view line) {
    if (line.find("has not been able to read the store") != std::string_view::npos) ++warnings;
  });
  cluster.dcs().link(cluster.node(replica)).cut = true;
  cluster.world().run_for(5s);
  CHECK(warnings == 0);
  cluster.world().run_for(2min);
  CHECK(warnings == 1);
}

TEST_CASE("cluster: an agent does not call a store readable while its read gets no answer") {
  HealthyCluster cluster(options(9));
  const auto replica = (*cluster.leader() + 1) % cluster.size();
  cluster.world().run_for(10s);
  std::string log;
  cluster.world().trace_to([&](std::string_view line) { log += line; });
  cluster.dcs().link(cluster.node(replica)).loses_reads = true;
  cluster.dcs().put(cluster.scope(), "failover", "{}");  // each agent begins a read
  cluster.world().run_for(200ms);
  cluster.dcs().set_down(SimDcs::Down::refusing);
  cluster.server(replica).kill("test");  // its agent must write the member key
  cluster.world().run_for(10s);
  CHECK(log.find("The store can be read") == std::string::npos);
}

// Renewals are small, so they pass a network that drops large packets.
TEST_CASE("cluster: a leader that can't read the store keeps the lock only with a primary") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    CAPTURE(seed);
    auto chosen = options(seed);
    chosen.failsafe = seed % 2 == 0;
    HealthyCluster cluster(chosen);
    const auto old = *cluster.leader();
    cluster.dcs().link(cluster.node(old)).loses_reads = true;
    cluster.world().run_for(30s);
    CHECK(cluster.leader() == old);
    cluster.server(old).lose_data();
    CHECK(new_leader(cluster, old, 60s));
    cluster.heal();
    CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    check_clean(cluster);
  }
}

TEST_CASE("cluster: a replica that can't read the store does not block the election for ever") {
  HealthyCluster cluster(options(11));
  const auto old = *cluster.leader();
  const auto ahead = (old + 1) % cluster.size();
  const auto behind = (old + 2) % cluster.size();
  cluster.world().run_for(15s);
  cluster.dcs().link(cluster.node(ahead)).loses_reads = true;
  cluster.network().cut_both(old, behind);
  cluster.world().run_for(2s);
  cluster.restart_after = 0s;
  cluster.kill_host(old);
  REQUIRE(cluster.server(ahead).data().end() > cluster.server(behind).data().end());
  CHECK(new_leader(cluster, old, 60s));
  CHECK(cluster.leader() == behind);
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

// A store that is full also answers reads and refuses writes.
TEST_CASE("cluster: a store that refuses the lock is not asked without a pause") {
  HealthyCluster cluster(options(10));
  const auto old = *cluster.leader();
  for (std::size_t i = 0; i < cluster.size(); ++i)
    cluster.dcs().link(cluster.node(i)).read_only = true;
  std::string log;
  cluster.world().trace_to([&](std::string_view line) { log += line; });
  cluster.kill_host(old);
  cluster.world().run_for(30s);
  CHECK(log.find("Taking the lock has failed three times in a row: ") != std::string::npos);
  const auto before = cluster.dcs().requests().at("commit");
  cluster.world().run_for(10s);
  CHECK(cluster.dcs().requests().at("commit") - before < 300);
  // The attempts must not push the reasons for the outage out of the list of decisions.
  CHECK(cluster.board((old + 1) % cluster.size()).records().size() < 20);
  REQUIRE_FALSE(cluster.leader().has_value());

  // The old leader has restarted with the same WAL as the replicas, so any node may win.
  cluster.dcs().heal_links();
  CHECK(cluster.world().run_until([&] { return cluster.leader().has_value(); }, 5s));
  check_clean(cluster);
}

// etcd can end all sessions when a former leader of etcd wakes up after it was replaced.
TEST_CASE("cluster: the primary stays even if the store ends every session") {
  auto chosen = options(8);
  chosen.timing = Timing{.ttl = 30s, .loop_wait = 10s, .retry_timeout = 10s};
  Simulation cluster(chosen);
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(60s));
  const auto promotions = cluster.promotions();
  for (int round = 0; round < 10; ++round) {
    CAPTURE(round);
    cluster.world().run_for(31s);
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.dcs().expire_sessions(cluster.node(i));
    // The nodes must restore all keys immediately, and not wait until their next renewal is due.
    CHECK_MESSAGE(cluster.run_until_healthy(2s), cluster.unhealthy());
    CHECK(cluster.promotions() == promotions);
  }
  check_clean(cluster);
}

TEST_CASE(
    "cluster: if an empty store replaces the old one between two renewals, the primary stays") {
  for (const bool failsafe : {true, false}) {
    CAPTURE(failsafe);
    auto chosen = options(10);
    chosen.timing = Timing{.ttl = 30s, .loop_wait = 10s, .retry_timeout = 10s};
    chosen.failsafe = failsafe;
    HealthyCluster cluster(chosen);
    cluster.world().run_for(61s);
    const auto promotions = cluster.promotions();
    cluster.truth().promises_broken_until = cluster.world().now() + 60s;  // sessions end early
    const auto asked = cluster.dcs().requests();
    cluster.dcs().replace();
    CHECK(cluster.world().run_until([&] { return cluster.leader().has_value(); }, 1s));
    cluster.world().run_for(1min);
    CHECK_MESSAGE(cluster.unhealthy().empty(), cluster.unhealthy());
    CHECK(cluster.promotions() == promotions);
    check_clean(cluster);
  }
}

TEST_CASE("cluster: a promise lasts for a raised ttl even if the member has not read it") {
  HealthyCluster cluster(options(7));
  cluster.world().run_for(10s);
  const auto first = *cluster.leader();
  const auto stale = (first + 1) % cluster.size();
  const auto promotions = cluster.promotions();
  // This member cannot read the new ttl, because it is cut off from the store. It is still listed
  // in `failsafe`, so the leader needs its promise when the store stops answering.
  cluster.dcs().link(cluster.node(stale)).cut = true;
  auto config = *json::parse(cluster.dcs().peek(cluster.scope(), keys::config)->value);
  config.set("ttl", 30);
  cluster.dcs().put(cluster.scope(), keys::config, json::dump(config));
  cluster.world().run_for(2s);
  cluster.dcs().set_down(SimDcs::Down::silent);
  cluster.world().run_for(2min);
  CHECK(cluster.server(first).writable());
  check_clean(cluster);
  cluster.heal();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  CHECK(cluster.promotions() == promotions);
  check_clean(cluster);
}

TEST_CASE(
    "cluster: after a restart by an operator a primary that relies on promises is still the "
    "primary") {
  HealthyCluster cluster(options(6));
  cluster.world().run_for(10s);
  const auto leader = *cluster.leader();
  cluster.dcs().set_down(SimDcs::Down::refusing);
  cluster.world().run_for(30s);
  ha::OperatorRequest restart;
  restart.kind = ha::OperatorRequest::Kind::restart;
  cluster.ask(leader, restart);
  cluster.world().run_for(30s);
  CHECK(cluster.server(leader).writable());
  CHECK(cluster.requests().answered_count() == 1);
  const auto promotions = cluster.promotions();
  cluster.dcs().set_down(SimDcs::Down::no);
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  CHECK(cluster.leader() == leader);
  CHECK(cluster.promotions() == promotions);
  check_clean(cluster);
}

TEST_CASE("cluster: the timeline number of a promotion that no node has seen is not used again") {
  auto chosen = options(7);
  chosen.failsafe = false;
  HealthyCluster cluster(chosen);
  const auto first = *cluster.leader();
  cluster.restart_after = 0s;
  cluster.kill_host(first);
  // The second primary dies just after its promotion, before another node has received WAL of its
  // timeline.
  REQUIRE(new_leader(cluster, first, 60s));
  const auto second = *cluster.leader();
  const auto number = cluster.server(second).data().timeline();
  cluster.kill_host(second);
  const auto third = 3 - first - second;
  REQUIRE(cluster.world().run_until([&] { return cluster.leader() == third; }, 60s));
  CHECK(cluster.server(third).data().timeline() > number);
  cluster.restart_after = 1s;
  cluster.start_all();
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

namespace {

// `old` was the first primary, and `newer` has led after it. So `newer` and `third` have newer data
// than `old`. All machines are down, and the store has lost everything. `old` comes back first.
struct StoreLost {
  explicit StoreLost(std::uint64_t seed) : cluster(options(seed)) {
    old = *cluster.leader();
    cluster.restart_after = 0s;
    cluster.kill_host(old);
    REQUIRE(new_leader(cluster, old, 60s));
    newer = *cluster.leader();
    cluster.world().run_for(10s);
    third = 3 - old - newer;
    cluster.kill_host(third);
    cluster.kill_host(newer);
    cluster.truth().store_was_emptied = true;
    cluster.truth().promises_broken_until = cluster.world().now() + 30s;
    cluster.dcs().replace();
    row = cluster.rows();
  }
  void start_others() {
    cluster.start_agent(newer);
    cluster.start_agent(third);
  }
  bool has_newest(std::size_t host) { return cluster.server(host).data().has_row(row); }

  HealthyCluster cluster;
  std::size_t old = 0;
  std::size_t newer = 0;
  std::size_t third = 0;
  std::uint64_t row = 0;  // the last row that the newer primary has committed
};

}  // namespace

TEST_CASE("cluster: after a loss of the store an old primary waits for the newest data") {
  for (const bool store_is_late : {false, true}) {
    CAPTURE(store_is_late);
    StoreLost lost(12);
    auto& cluster = lost.cluster;
    REQUIRE(lost.has_newest(lost.newer));
    if (store_is_late) cluster.dcs().set_down(SimDcs::Down::refusing);
    cluster.start_agent(lost.old);
    cluster.world().run_for(20s);
    cluster.dcs().set_down(SimDcs::Down::no);
    cluster.world().run_for(5min);
    CHECK_FALSE(cluster.leader());
    lost.start_others();
    CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
    CHECK(cluster.leader() != lost.old);
    for (std::size_t host = 0; host < cluster.size(); ++host) CHECK(lost.has_newest(host));
    check_clean(cluster);
  }
}

TEST_CASE("cluster: after a loss of the store newer data are not replaced without consent") {
  StoreLost lost(13);
  auto& cluster = lost.cluster;
  auto& world = cluster.world();
  cluster.start_agent(lost.old);
  world.run_for(30s);
  // The operator believes that the other nodes are lost for good, and chooses `old` as the leader.
  cluster.request_switchover("", cluster.name(lost.old));
  REQUIRE(world.run_until([&] { return cluster.leader() == lost.old; }, 30s));
  lost.start_others();
  world.run_for(5min);
  CHECK(cluster.leader() == lost.old);
  CHECK(lost.has_newest(lost.newer));
  const auto told = [&](std::size_t host) {
    const auto view = parse_cluster(cluster.dcs().snapshot(cluster.scope()), TimePoint{});
    const auto* member = view.member(NodeName(cluster.name(host)));
    return member != nullptr && !member->own_history.empty();
  };
  CHECK(told(lost.newer));
  // Now the operator chooses `newer` as the leader. The rows that `old` has accepted meanwhile must
  // not be replaced without consent either.
  const auto later = cluster.rows();
  cluster.request_switchover("", cluster.name(lost.newer));
  REQUIRE(world.run_until([&] { return cluster.leader() == lost.newer; }, 60s));
  world.run_for(2min);
  CHECK(lost.has_newest(lost.newer));
  CHECK(lost.has_newest(lost.third));
  CHECK(cluster.server(lost.old).data().has_row(later));
  CHECK(told(lost.old));
  CHECK_FALSE(told(lost.third));
  ha::OperatorRequest copy;
  copy.kind = ha::OperatorRequest::Kind::reinitialize;
  cluster.ask(lost.old, copy);
  world.run_for(1min);
  CHECK(told(lost.old));
  copy.force = true;
  cluster.ask(lost.old, copy);
  CHECK_MESSAGE(cluster.run_until_healthy(60s), cluster.unhealthy());
  check_clean(cluster);
}

// The standby fails after the backup, and the leader replaces it by another one. Then all machines
// fail, and the store comes back from the backup, which names the first standby.
TEST_CASE("cluster: a standby that failed first does not lead in a restored store") {
  auto chosen = options(21);
  chosen.synchronous_mode = "on";
  Simulation cluster(chosen);
  auto& world = cluster.world();
  cluster.restart_after = 0s;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(60s));
  REQUIRE(world.run_until([&] { return !cluster.sync_standbys().empty(); }, 60s));
  const auto leader = *cluster.leader();
  const auto standby = cluster.host_of(cluster.sync_standbys().front().str());
  const auto other = 3 - leader - standby;
  const auto backup = cluster.dcs().back_up();
  cluster.kill_host(standby);
  const auto replaced = [&] {
    const auto now = cluster.sync_standbys();
    return now.size() == 1 && now.front().str() == cluster.name(other);
  };
  REQUIRE(world.run_until(replaced, 60s));
  world.run_for(30s);
  cluster.kill_host(leader);
  cluster.kill_host(other);
  cluster.dcs().restore(*backup);
  cluster.truth().store_was_set_back = true;
  cluster.truth().old_lock = cluster.dcs().peek(cluster.scope(), keys::leader)->version;
  cluster.start_agent(standby);
  cluster.start_agent(other);
  world.run_for(2min);
  CHECK_FALSE(cluster.leader());
  cluster.start_agent(leader);
  CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
  check_clean(cluster);
}

// Another node has led since the backup. Then all machines fail, and the store comes back from the
// backup, which names the first leader. On Consul its key lives for up to another ttl.
TEST_CASE("cluster: a leader that was replaced does not lead in a restored store") {
  struct Way {
    Duration linger;
    bool in_order;
  };
  for (const Way& way : {Way{0s, true}, Way{0s, false}, Way{10s, true}, Way{10s, false}}) {
    const auto linger = way.linger;
    const bool in_order = way.in_order;
    CAPTURE(linger.count());
    CAPTURE(in_order);
    auto chosen = options(23);
    chosen.synchronous_mode = "on";
    HealthyCluster cluster(chosen);
    auto& world = cluster.world();
    cluster.restart_after = 0s;
    REQUIRE(world.run_until([&] { return !cluster.sync_standbys().empty(); }, 60s));
    const auto leader = *cluster.leader();
    const auto standby = cluster.host_of(cluster.sync_standbys().front().str());
    const auto backup = cluster.dcs().back_up();
    if (in_order) {
      cluster.stop_agent(leader);
    } else {
      cluster.kill_host(standby);  // the leader chooses another standby, and notes this
      world.run_for(60s);
      cluster.start_agent(standby);
      REQUIRE(cluster.run_until_healthy(60s));
      cluster.kill_host(leader);
    }
    REQUIRE(new_leader(cluster, leader, 60s));
    world.run_for(30s);
    for (std::size_t host = 0; host < cluster.size(); ++host) cluster.kill_host(host);
    cluster.dcs().linger(linger);
    cluster.dcs().restore(*backup);
    cluster.truth().store_was_set_back = true;
    cluster.truth().old_lock = cluster.dcs().peek(cluster.scope(), keys::leader)->version;
    cluster.start_agent(leader);
    world.run_for(2min);
    CHECK_FALSE(cluster.leader());
    cluster.start_all();
    CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
    check_clean(cluster);
  }
}

// The standby failed when the backup was made, so it can't know of later commits, and no other member
// is there to tell it.
TEST_CASE(
    "cluster: a member keeps its commits if another one led without them in a restored store") {
  auto chosen = options(22);
  chosen.synchronous_mode = "on";
  Simulation cluster(chosen);
  auto& world = cluster.world();
  cluster.restart_after = 0s;
  cluster.start_all();
  REQUIRE(cluster.run_until_healthy(60s));
  REQUIRE(world.run_until([&] { return !cluster.sync_standbys().empty(); }, 60s));
  const auto leader = *cluster.leader();
  const auto standby = cluster.host_of(cluster.sync_standbys().front().str());
  const auto other = 3 - leader - standby;
  const auto backup = cluster.dcs().back_up();
  cluster.kill_host(standby);
  world.run_for(1min);
  const auto row = cluster.rows();
  world.run_for(5s);
  REQUIRE(cluster.server(other).data().has_row(row));
  cluster.kill_host(leader);
  cluster.kill_host(other);
  cluster.truth().promises_broken_until = world.now() + 10min;
  cluster.dcs().restore(*backup);
  cluster.start_agent(standby);
  REQUIRE(new_leader(cluster, leader, 2min));
  CHECK_FALSE(cluster.server(standby).data().has_row(row));
  cluster.start_agent(other);
  world.run_for(2min);
  CHECK(cluster.leader() == standby);
  CHECK(cluster.server(other).data().has_row(row));
  cluster.request_switchover("", cluster.name(other));
  CHECK(world.run_until([&] { return cluster.leader() == other; }, 60s));
  cluster.start_agent(leader);
  // Now the standby keeps the commits that it has acknowledged as the leader.
  ha::OperatorRequest copy;
  copy.kind = ha::OperatorRequest::Kind::reinitialize;
  copy.force = true;
  cluster.ask(standby, copy);
  CHECK_MESSAGE(cluster.run_until_healthy(2min), cluster.unhealthy());
  CHECK(cluster.server(standby).data().has_row(row));
  check_clean(cluster);
}

TEST_CASE("cluster: a deleted leader key is not free while its holder is being promoted") {
  auto chosen = options(32);
  chosen.failsafe = false;
  HealthyCluster cluster(chosen);
  auto& world = cluster.world();
  const auto first = *cluster.leader();
  for (std::size_t host = 0; host < cluster.size(); ++host)
    cluster.server(host).faults.promote_max = 5s;
  cluster.restart_after = 0s;
  cluster.kill_host(first);
  const auto holder = [&] { return cluster.truth().holder(); };
  REQUIRE(
      world.run_until([&] { return !holder().empty() && holder() != cluster.name(first); }, 60s));
  const auto second = cluster.host_of(holder());
  world.run_for(20ms);
  REQUIRE_FALSE(cluster.server(second).writable());
  cluster.dcs().erase(cluster.scope(), "leader");
  cluster.dcs().link(cluster.node(second)).cut = true;
  CHECK(new_leader(cluster, second, 60s));
  check_clean(cluster);
}

namespace {

// The key `leader` is deleted by hand while the first leader cannot reach the store. Another node
// leads, and dies. When the first leader reaches the store again, the key `leader` is missing, and
// the first leader's session and lease are still valid. Only the token, a number that each new
// leader raises, shows that another node has led meanwhile.
std::vector<std::string> usurped(bool no_token_check) {
  auto chosen = options(8);
  chosen.timing = Timing{.ttl = 20s, .loop_wait = 1s, .retry_timeout = 8s};
  chosen.failsafe = false;
  chosen.plant.no_token_check = no_token_check;
  // A second planted mistake is needed. Without it, no other node would lead before the first
  // leader's lease has expired.
  chosen.plant.no_expiry_wait = true;
  HealthyCluster cluster(chosen);
  const auto first = *cluster.leader();
  cluster.restart_after = 0s;
  cluster.truth().promises_broken_until = cluster.world().now() + 60s;
  cluster.dcs().link(cluster.node(first)).cut = true;
  isolate(cluster, first);
  cluster.dcs().erase(cluster.scope(), "leader");
  REQUIRE(new_leader(cluster, first, 10s));
  const auto second = *cluster.leader();
  cluster.crash_agent(3 - first - second);
  cluster.kill_host(second);
  cluster.dcs().expire_sessions(cluster.node(second));
  REQUIRE(cluster.server(first).writable());
  cluster.dcs().link(cluster.node(first)).cut = false;
  // With the token check, the first leader's server ends immediately. It waits neither for the end
  // of the lease nor for the guard.
  const auto period = cluster.server(first).period();
  cluster.world().run_for(1s);
  CHECK((cluster.server(first).period() == period) == no_token_check);
  CHECK(cluster.guard(first).fired() == 0);
  return cluster.world().violations();
}

}  // namespace

TEST_CASE("plant no-token-check: an old primary takes the lock again after another one has led") {
  const auto sound = usurped(false);
  for (const auto& text : sound) FAIL_CHECK(text);
  const auto found = usurped(true);
  REQUIRE(!found.empty());
  CHECK_MESSAGE(found.front().starts_with("token: "), found.front());
}
