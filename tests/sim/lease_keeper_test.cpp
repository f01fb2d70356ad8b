// Tests when the lease keeper renews a session, and what happens if the answer is lost.
#include "spilo/runtime/lease_keeper.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <vector>

#include "spilo/testing/sim_dcs.hpp"

using namespace spilo;
using namespace spilo::testing;
using namespace std::chrono_literals;

namespace {

constexpr Duration ttl = 6s;

struct KeeperWorld {
  KeeperWorld() {
    boost::asio::co_spawn(world.executor(node), keeper.run(), [](std::exception_ptr failure) {
      if (failure) std::rethrow_exception(failure);
    });
    world.run_for(50ms);
    REQUIRE(renewed.size() == 1);
  }
  ~KeeperWorld() { world.crash(node); }
  TimePoint now() { return world.clock(node).now(); }
  // Waits until the session is renewed once more. Returns the time since the previous renewal.
  Duration next() {
    const auto before = renewed.size();
    REQUIRE(world.run_until([&] { return renewed.size() > before; }, ttl * 3));
    return renewed[before] - renewed[before - 1];
  }
  bool near(Duration time, Duration expected) {
    CAPTURE(std::chrono::duration<double>(time).count());
    CHECK(time >= expected - 20ms);
    CHECK(time <= expected + 20ms);
    return time >= expected - 20ms && time <= expected + 20ms;
  }

  SimWorld world{1};
  NodeId node = world.add_node("n1");
  SimDcs dcs{world};
  SimStore store{dcs, node, Scope("batman")};
  std::vector<TimePoint> renewed;
  std::vector<SessionId> sessions;
  int failed = 0;
  int lost = 0;
  LeaseKeeper keeper{world.executor(node),
                     store,
                     world.clock(node),
                     ttl,
                     LeaseKeeper::Listener{[this](dcs::Lease lease) {
                                             renewed.push_back(now());
                                             sessions.push_back(lease.session);
                                           },
                                           [this](Error) { ++failed; },
                                           [this](Error) { ++lost; }}};
};

}  // namespace

TEST_CASE(
    "lease keeper: renews every third of the ttl, or every half while nothing depends on the "
    "session") {
  KeeperWorld w;
  w.near(w.next(), 2s);
  w.near(w.next(), 2s);
  w.keeper.set_needed(false);
  w.near(w.next(), 3s);
  w.near(w.next(), 3s);
  SUBCASE("needed again after more than a third: at once") {
    w.world.run_for(2500ms);
    w.keeper.set_needed(true);
    w.near(w.next(), 2500ms);
  }
  SUBCASE("needed again before: after a third") {
    w.world.run_for(1s);
    w.keeper.set_needed(true);
    w.near(w.next(), 2s);
  }
  w.near(w.next(), 2s);
}

TEST_CASE("lease keeper: a lost answer does not end the session") {
  KeeperWorld w;
  bool needed = true;
  SUBCASE("with a lock") {
    needed = true;
  }
  SUBCASE("without") {
    needed = false;
  }
  w.keeper.set_needed(needed);
  w.next();
  // The next renewal does not reach the store. All later ones are answered.
  w.dcs.link(w.node).lose_request_permille = 1000;
  w.world.run_for((needed ? ttl / 3 : ttl / 2) + 50ms);
  w.dcs.link(w.node).lose_request_permille = 0;
  const auto before = w.renewed.back();
  w.next();
  CHECK(w.failed == 1);
  CHECK(w.lost == 0);
  CHECK(w.sessions.back() == w.sessions.front());
  // The second attempt is successful before the lease expires.
  CHECK(w.renewed.back() - before <= ttl * 5 / 6);
}

// ZooKeeper grants a short lease if the previous renewal was long ago.
TEST_CASE("lease keeper: a short lease does not shorten the attempts after it has expired") {
  KeeperWorld w;
  w.keeper.set_ttl(1s);
  w.next();
  w.keeper.set_ttl(ttl);
  // An answer now takes longer than half of the short lease.
  auto& link = w.dcs.link(w.node);
  link.latency_min = link.latency_max = 300ms;
  CHECK(w.next() < ttl);
}

TEST_CASE("lease keeper: the session expires while its renewals are suspended") {
  KeeperWorld w;
  w.keeper.set_suspended(true);
  w.world.run_for(ttl * 2);
  CHECK(w.renewed.size() == 1);
  w.keeper.set_suspended(false);
  w.next();
  CHECK(w.lost == 1);
  CHECK(w.sessions.back() != w.sessions.front());
}

TEST_CASE("lease keeper: while renewals are suspended, a failed one is repeated only much later") {
  KeeperWorld w;
  w.dcs.link(w.node).lose_request_permille = 1000;
  w.world.run_for(ttl / 3);  // a renewal is on its way
  w.keeper.set_suspended(true);
  w.world.run_for(ttl * 3);
  CHECK(w.failed == 1);
  w.dcs.link(w.node).lose_request_permille = 0;
  w.next();
  CHECK(w.lost == 1);
}

TEST_CASE("lease keeper: after the loss of a session there is soon a new one") {
  KeeperWorld w;
  w.keeper.set_needed(false);
  w.next();
  w.world.run_for(200ms);
  w.dcs.expire_sessions(w.node);
  w.keeper.ask_now();
  w.near(w.next(), 200ms);
  CHECK(w.lost == 1);
  CHECK(w.sessions.back() != w.sessions.front());
  // A hundred calls of ask_now() within a second cause only a few renewals.
  const auto asked = w.dcs.requests().at("renew");
  for (int i = 0; i < 100; ++i) {
    w.keeper.ask_now();
    w.world.run_for(10ms);
  }
  CHECK(w.dcs.requests().at("renew") - asked <= 11);
}
