// Compares the forecast of the status page with the election. Each test reads the forecast, powers
// the leader off, and watches which member takes the lock.
#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "rest/status_json.hpp"
#include "sim/cluster_bench.hpp"
#include "status_page/verdict.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

constexpr std::uint64_t seeds = 3;
constexpr Duration settles = 15s;  // until the store and all members show a change

// A healthy cluster of a leader and the replicas `first` and `second`.
struct Trio {
  explicit Trio(Simulation::Options chosen) : cluster(std::move(chosen)) {
    cluster.restart_after = 0s;
    cluster.world().run_for(settles);
    leader = cluster.leader().value();
    first = (leader + 1) % 3;
    second = (leader + 2) % 3;
  }

  void tag(std::size_t host, const char* tags) {
    cluster.set_tags(host, parse_tags(json::parse(tags).value()));
  }
  void exclude(std::size_t host) { tag(host, R"({"nofailover": true})"); }
  // For a cluster in which each host is a zone of the same name.
  void prefer(std::size_t host) {
    auto zones = json::Value::array();
    zones.push(cluster.name(host));
    REQUIRE(cluster.configure("preferred_sites", std::move(zones)));
  }
  void break_guard(std::size_t host) {
    cluster.guard(host).broken = true;
    cluster.guard(host).die();
  }

  // The hosts that would take over, according to the leader's status page.
  std::vector<std::size_t> forecast() {
    std::vector<page::Report> reports(cluster.size());
    for (std::size_t host = 0; host < cluster.size(); ++host) {
      reports[host].name = NodeName(cluster.name(host));
      if (!cluster.agent_runs(host)) continue;
      const auto& clock = cluster.world().clock(cluster.node(host));
      reports[host].status =
          rest::patroni_json(*cluster.board(host).get(), {clock.now(), clock.wall_now()});
    }

    const auto view = cluster.board(leader).get()->cluster.value();
    const auto verdict = page::judge_cluster(view, true, reports);
    REQUIRE(verdict.leader.str() == cluster.name(leader));

    std::vector<std::size_t> hosts;
    for (const auto& name : verdict.favorites) hosts.push_back(cluster.host_of(name));
    return hosts;
  }

  // Powers the leader off. Returns the first host that takes the lock.
  std::optional<std::size_t> election() {
    cluster.kill_host(leader);
    std::optional<std::size_t> winner;
    cluster.world().run_until(
        [&] {
          for (const auto host : {first, second})
            if (cluster.agent_runs(host) && cluster.board(host).get()->holds_lock) winner = host;
          return winner.has_value();
        },
        90s);
    return winner;
  }

  HealthyCluster cluster;
  std::size_t leader = 0;
  std::size_t first = 0;
  std::size_t second = 0;
};

struct Scene {
  std::size_t candidates = 0;  // how many members the forecast must name
  std::string synchronous_mode = {};
  Duration forecast_after = settles;
  bool idle = false;  // no client commits, so all replicas have the same WAL
  std::vector<std::string> zones = {};
};

void compare(const Scene& scene, const std::function<void(Trio&)>& prepare) {
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    CAPTURE(seed);
    auto chosen = options(seed);
    chosen.synchronous_mode = scene.synchronous_mode;
    chosen.commit_interval = scene.idle ? 0ms : 100ms;
    chosen.zones = scene.zones;
    chosen.maximum_lag_on_failover = 16384;  // the commits of about 6 s
    Trio trio(chosen);
    prepare(trio);
    trio.cluster.world().run_for(scene.forecast_after);

    const auto forecast = trio.forecast();
    CHECK(forecast.size() == scene.candidates);

    const auto winner = trio.election();
    CHECK(winner.has_value() == !forecast.empty());
    if (winner) CHECK(std::ranges::count(forecast, *winner) == 1);
    check_clean(trio.cluster);
  }
}

}  // namespace

TEST_CASE("forecast: each replica of a healthy cluster can be elected") {
  compare({.candidates = 2}, [](Trio&) {});
}

TEST_CASE("forecast: a tag excludes a member") {
  compare({.candidates = 1}, [](Trio& trio) { trio.exclude(trio.first); });
  compare({.candidates = 0}, [](Trio& trio) {
    trio.exclude(trio.first);
    trio.tag(trio.second, R"({"failover_priority": 0})");
  });
}

TEST_CASE("forecast: lag excludes a member") {
  compare({.candidates = 1}, [](Trio& trio) { isolate(trio.cluster, trio.first); });
  compare({.candidates = 0}, [](Trio& trio) {
    isolate(trio.cluster, trio.first);
    trio.exclude(trio.second);
  });
}

TEST_CASE("forecast: a failed guard excludes a member") {
  compare({.candidates = 1}, [](Trio& trio) { trio.break_guard(trio.first); });
  compare({.candidates = 0}, [](Trio& trio) {
    trio.break_guard(trio.first);
    trio.exclude(trio.second);
  });
}

TEST_CASE("forecast: a low disk does not exclude a member") {
  compare({.candidates = 1}, [](Trio& trio) {
    trio.cluster.server(trio.first).faults.disk_low = true;
    trio.exclude(trio.second);
  });
}

TEST_CASE("forecast: in synchronous mode only the synchronous standby can be elected") {
  compare({.candidates = 1, .synchronous_mode = "on"}, [](Trio&) {});
  compare({.candidates = 0, .synchronous_mode = "on"}, [](Trio& trio) {
    trio.tag(trio.first, R"({"nosync": true})");
    trio.exclude(trio.second);
  });
}

TEST_CASE("forecast: in quorum mode a member needs the votes of the quorum") {
  const auto lose_first = [](Trio& trio) { trio.cluster.kill_host(trio.first); };
  compare({.candidates = 2, .synchronous_mode = "quorum"}, [](Trio&) {});
  compare({.candidates = 0, .synchronous_mode = "quorum", .forecast_after = 0s}, lose_first);
  // By then the leader has removed the lost member from the quorum.
  compare({.candidates = 1, .synchronous_mode = "quorum", .forecast_after = 1min}, lose_first);
}

TEST_CASE("forecast: among equal positions the rank decides") {
  for (const std::string mode : {"", "quorum"}) {
    CAPTURE(mode);
    const Scene scene{
        .candidates = 1, .synchronous_mode = mode, .idle = true, .zones = {"n1", "n2", "n3"}};
    for (const auto replica : {&Trio::first, &Trio::second}) {
      compare(scene, [&](Trio& trio) { trio.prefer(trio.*replica); });
      compare(scene, [&](Trio& trio) {
        trio.prefer(trio.*replica);
        trio.tag(trio.*replica, R"({"failover_priority": 5})");
        trio.cluster.server(trio.*replica).faults.lacks_library = true;
      });
    }
    compare(scene, [](Trio& trio) {
      trio.cluster.server(trio.first).faults.lacks_library = true;
      trio.exclude(trio.second);
    });
  }
}

TEST_CASE("forecast: a fit member replaces an unfit synchronous standby") {
  compare({.candidates = 1, .synchronous_mode = "on"}, [](Trio& trio) {
    auto& cluster = trio.cluster;
    const auto voters = cluster.sync_standbys();
    cluster.server(cluster.host_of(voters.at(0).str())).faults.lacks_library = true;
    cluster.world().run_for(settles);
    CHECK(cluster.sync_standbys() != voters);
  });
}

TEST_CASE("rank: a switchover without a candidate avoids an unfit member") {
  for (const std::string mode : {"", "on", "quorum"})
    for (std::uint64_t seed = 1; seed <= 2 * seeds; ++seed) {
      INFO(mode, ", seed ", seed);
      auto chosen = options(seed);
      chosen.synchronous_mode = mode;
      Trio trio(chosen);
      auto& cluster = trio.cluster;
      const auto [fit, unfit] =
          seed % 2 == 0 ? std::pair(trio.first, trio.second) : std::pair(trio.second, trio.first);
      cluster.server(unfit).faults.lacks_library = true;
      cluster.world().run_for(settles);

      cluster.request_switchover(cluster.name(trio.leader), "");
      REQUIRE(new_leader(cluster, trio.leader, 1min));
      CHECK(cluster.leader() == fit);
      CHECK(cluster.run_until_healthy(1min));
      check_clean(cluster);
    }
}

TEST_CASE("rank: a better member that is lost or can't win delays a failover only briefly") {
  using Fault = std::function<void(Trio&)>;
  // The seconds from the end of the leader's lock to the next grant.
  const auto vacancy = [](bool ranked, const Fault& fault) {
    auto chosen = options(1);
    chosen.timing = {.ttl = 30s, .loop_wait = 10s, .retry_timeout = 10s};
    chosen.commit_interval = 0ms;
    Trio trio(chosen);
    auto& cluster = trio.cluster;
    cluster.server(trio.second).faults.lacks_library = ranked;
    cluster.world().run_for(settles);

    cluster.kill_host(trio.leader);
    const auto locked = [&] { return cluster.dcs().peek(cluster.scope(), "leader").has_value(); };
    REQUIRE(cluster.world().run_until([&] { return !locked(); }, 1min));
    const auto since = cluster.world().now();
    fault(trio);
    REQUIRE(cluster.world().run_until(locked, 2min));
    check_clean(cluster);
    return in_seconds(cluster.world().now() - since);
  };

  const Fault none = [](Trio&) {};
  const Fault lost = [](Trio& trio) { trio.cluster.kill_host(trio.first); };
  const Fault without_store = [](Trio& trio) {
    trio.cluster.dcs().link(trio.cluster.node(trio.first)).cut = true;
  };
  CHECK(vacancy(true, none) < vacancy(false, none) + 0.1);
  CHECK(vacancy(true, lost) < vacancy(false, lost) + 0.1);
  CHECK(vacancy(true, without_store) < vacancy(false, without_store) + 2.1);
}
