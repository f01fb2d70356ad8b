// Tests when the lease keeper renews a session, and what happens if the answer is lost.
#include "runtime/lease_keeper.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <vector>

#include "testing/world/sim_dcs.hpp"

using namespace spilo;
using namespace spilo::testing;
using namespace std::chrono_literals;

namespace {

constexpr Duration ttl = 6s;

// A network that can lose the answers to renewals, while it delivers those to reads.
struct RenewalsUnanswered final : dcs::Store {
  RenewalsUnanswered(dcs::Store& to, StoreLink& over) : store(to), link(over) {}
  dcs::Limits limits() const noexcept override { return store.limits(); }
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override {
    link.lose_answer_permille = 0;
    return store.read(freshness, deadline);
  }
  Async<dcs::Lease> renew(Duration lasting, TimePoint deadline) override {
    link.lose_answer_permille = active ? 1000 : 0;
    return store.renew(lasting, deadline);
  }
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override {
    return store.commit(std::move(transaction), deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return store.end_session(deadline); }
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override {
    return store.changed_since(seen, deadline);
  }

  dcs::Store& store;
  StoreLink& link;
  bool active = false;
};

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
  bool has_lock() const { return dcs.peek(Scope("batman"), "leader").has_value(); }
  void take_lock() {
    dcs::Transaction take;
    take.put("leader", "n1", dcs::Binding::session);
    boost::asio::co_spawn(world.executor(node),
                          store.commit(std::move(take), now() + ttl),
                          [](std::exception_ptr failure, const Result<dcs::Committed>&) {
                            if (failure) std::rethrow_exception(failure);
                          });
    REQUIRE(world.run_until([&] { return has_lock(); }, ttl));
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
  RenewalsUnanswered loss{store, dcs.link(node)};
  std::vector<TimePoint> renewed;
  std::vector<SessionId> sessions;
  int failed = 0;
  int lost = 0;
  LeaseKeeper keeper{world.executor(node),
                     loss,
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

TEST_CASE("lease keeper: renewals that arrive, but get no answer, do not keep the lock for ever") {
  KeeperWorld w;
  SUBCASE("the store ends a session after its ttl") {}
  SUBCASE("the store can take twice as long") {
    w.dcs.linger(ttl);
  }
  w.take_lock();
  w.loss.active = true;
  const auto lock_is_free = [&] { return !w.has_lock(); };
  CHECK_FALSE(w.world.run_until(lock_is_free, ttl * 2));
  CHECK(w.world.run_until(lock_is_free, ttl * 2));
  w.loss.active = false;
  const auto healed = w.now();
  w.next();
  CHECK(w.now() - healed < ttl / 2);
  CHECK(w.lost == 1);
}

TEST_CASE("lease keeper: a session that outlives an outage of the store is renewed soon after it") {
  for (auto outage = ttl; outage < ttl * 5; outage += 700ms) {
    CAPTURE(in_seconds(outage));
    KeeperWorld w;
    w.take_lock();
    const auto before = w.dcs.back_up();
    w.dcs.set_down(SimDcs::Down::silent);
    w.world.run_for(outage);
    w.dcs.restore(*before);  // like etcd after an election, this gives each session its ttl again
    w.dcs.set_down(SimDcs::Down::no);
    const auto back = w.now();
    w.next();
    CHECK(w.now() - back <= ttl / 3 + ttl / 20 + 20ms);  // one attempt, and the pause after it
    CHECK(w.lost == 0);
    CHECK(w.has_lock());
  }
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
