// Simulates what Agent::may_write() and Agent::token() answer on each node while the lock moves.
#include <array>

#include "cluster_bench.hpp"
#include "front/standing.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

struct EmbeddedCluster : HealthyCluster {
  static Options with_quorum() {
    auto chosen = test::options(65);
    chosen.synchronous_mode = "quorum";
    chosen.checks_leases = false;  // a revoked primary runs beside its successor
    chosen.commit_interval = 500ms;
    return chosen;
  }

  // After a ttl, the agents have no promise of an earlier run to wait for.
  EmbeddedCluster() : HealthyCluster(with_quorum()), first(*leader()) {
    restart_after = 0s;
    world().run_for(ttl);
    REQUIRE(watch_until([&] { return may_write(first); }, 1s));
  }

  TimePoint now_at(std::size_t host) { return world().clock(node(host)).now(); }
  bool may_write(std::size_t host) { return standings.at(host).may_write(now_at(host)); }
  std::uint64_t token(std::size_t host) { return standings.at(host).token(now_at(host)); }

  // Asks all nodes after each step of the simulation.
  bool watch_until(const std::function<bool()>& condition, Duration at_most) {
    const auto step = [&] {
      int writers = 0;
      for (std::size_t host = 0; host < size(); ++host) {
        auto& one = standings.at(host);
        one = agent_runs(host) ? one.after(*board(host).get(), now_at(host)) : front::Standing();
        writers += may_write(host) ? 1 : 0;
      }
      most_writers = std::max(most_writers, writers);
      return condition();
    };
    return world().run_until(step, at_most);
  }

  // Waits until another node than `before` has the lock and the role of the primary.
  std::size_t successor_of(std::size_t before) {
    const auto leads = [&] {
      const auto host = leader();
      return host && *host != before && standings.at(*host).role() == spilo::Agent::Role::primary;
    };
    REQUIRE(watch_until(leads, 1min));
    return *leader();
  }

  // The leader lives, but its ports refuse the standbys, and it does not see the revocation.
  void hide_leader() {
    dcs().link(node(first)).loses_reads = true;
    for (std::size_t host = 0; host < size(); ++host) {
      if (host == first) continue;
      network().refuse(host, first);
      network().refuse(first, host);
      server(host).reset_stream();
    }
  }

  const Duration ttl = options().timing.ttl;
  const std::size_t first;
  std::array<front::Standing, 3> standings{};
  int most_writers = 0;
};

}  // namespace

TEST_CASE_FIXTURE(EmbeddedCluster, "may_write: a successor waits for the revoked lease") {
  hide_leader();
  auto next = successor_of(first);
  CHECK(token(next) > token(first));

  SUBCASE("of a leader that still renews its session") {}
  SUBCASE("of a leader whose agent is frozen") {
    freeze_agent(first, 1min);
  }
  SUBCASE("after a restart of its own agent") {
    crash_agent(next);
    standings.at(next) = {};
    start_agent(next);
    next = successor_of(first);
    CHECK(token(next) > token(first));  // the role does not come before the token
  }
  SUBCASE("after a switchover to an agent that has not seen the revocation") {
    const auto third = 3 - first - next;
    crash_agent(third);
    start_agent(third);
    const auto votes = [&] {
      const auto voters = sync_standbys();
      return server(third).upstream() == &server(next) &&
             voters == std::vector{NodeName(name(third))};
    };
    REQUIRE(watch_until(votes, ttl));
    request_switchover(name(next), name(third));
    next = successor_of(next);
  }

  REQUIRE(may_write(first));  // so the leases overlap
  CHECK(watch_until([&] { return may_write(next); }, ttl + 1s));
  CHECK(most_writers == 1);
  check_clean(*this);
}

TEST_CASE_FIXTURE(EmbeddedCluster, "may_write: a successor does not wait without a revocation") {
  SUBCASE("after a switchover") {
    request_switchover(name(first), "");
  }
  SUBCASE("after the lease has expired") {
    dcs().link(node(first)).cut = true;
    isolate(*this, first);
  }

  CHECK(may_write(successor_of(first)));
  CHECK(most_writers == 1);
  check_clean(*this);
}

TEST_CASE_FIXTURE(EmbeddedCluster, "may_write: promises keep it true while the store is away") {
  const auto granted = token(first);
  dcs().link(node(first)).cut = true;
  CHECK_FALSE(watch_until([&] { return !may_write(first) || token(first) != granted; }, 2 * ttl));
}

TEST_CASE_FIXTURE(EmbeddedCluster, "may_write: a ttl that was raised after the grant is not used") {
  // A successor may never learn of this ttl: it can be lowered again before that agent starts.
  REQUIRE(configure("ttl", std::int64_t{600}));
  const auto has_long_lease = [&] {
    return board(first).get()->lock_valid_until > now_at(first) + 2 * ttl;
  };
  REQUIRE(watch_until(has_long_lease, 1min));
  CHECK(standings.at(first).read_due().has_value());
  CHECK(board(first).get()->exclusive_until <= now_at(first) + ttl);
}
