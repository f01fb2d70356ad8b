// Many participants that wait in line for one lock.
#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <list>
#include <vector>

#include "spilo/runtime/election.hpp"
#include "testing/world/sim_dcs.hpp"

namespace spilo::testing {
namespace {

using namespace std::chrono_literals;

// Each participant holds the lock once, and then ends its session, as `spiloctl lock` does.
class Crowd {
 public:
  Crowd(int count, Duration hold) : hold_(hold) {
    for (int i = 0; i < count; ++i) join(std::to_string(i));
  }
  ~Crowd() {
    for (const auto& one : waiters_) world.crash(one.node);
  }

  bool serves(int count, Duration limit) {
    return world.run_until([&] { return served_ >= count; }, limit);
  }
  std::uint64_t calls() const {
    std::uint64_t sum = 0;
    for (const auto& one : store.requests()) sum += one.second;
    return sum;
  }

  // Each of them arrives when the one before has its place.
  void arrive(std::string_view names) {
    for (const char name : names) {
      const auto before = store.snapshot(Scope("jobs")).all().size();
      join(std::string(1, name));
      REQUIRE(
          world.run_until([&] { return store.snapshot(Scope("jobs")).all().size() > before; }, 1s));
    }
  }
  NodeId node(int arrival) const { return std::next(waiters_.begin(), arrival)->node; }

  SimWorld world{1};
  SimDcs store{world};
  std::string order;  // of the holders

 private:
  struct Waiter {
    NodeId node;
    std::unique_ptr<SimStore> store;
    std::unique_ptr<Election> election;
  };

  void join(const std::string& name) {
    auto& one = waiters_.emplace_back();
    one.node = world.add_node(name);
    one.store = std::make_unique<SimStore>(store, one.node, Scope("jobs"));
    Election::Options options;
    options.self = NodeName(name);
    options.ttl = 30s;

    const auto executor = world.executor(one.node);
    const auto rethrow = [](std::exception_ptr thrown, auto...) {
      if (thrown) std::rethrow_exception(thrown);
    };
    Election::Listener listener;
    listener.acquired = [this, &one, name, executor, rethrow](std::uint64_t) {
      order += name;
      boost::asio::co_spawn(executor, hold_once(one), rethrow);
    };
    listener.at_risk = [](TimePoint) {};
    listener.lost = [](std::uint64_t, const std::string&) {};
    one.election =
        std::make_unique<Election>(executor, *one.store, world.clock(one.node), options, listener);
    one.election->wait_in_line();
    boost::asio::co_spawn(executor, one.election->run(), rethrow);
  }

  boost::asio::awaitable<void> hold_once(Waiter& one) {
    auto& clock = world.clock(one.node);
    ++served_;
    CHECK(++holders_ == 1);
    co_await sleep_until(clock, clock.now() + hold_);
    --holders_;
    one.election->stop();
    co_await one.store->end_session(clock.now() + 5s);
  }

  Duration hold_;
  std::list<Waiter> waiters_;
  int served_ = 0;
  int holders_ = 0;
};

}  // namespace

TEST_CASE("election: the calls of a waiter do not grow with the number of waiters") {
  Crowd few(10, 100ms);
  Crowd many(100, 100ms);
  REQUIRE(few.serves(10, 4s));
  REQUIRE(many.serves(100, 20s));
  CHECK(many.calls() / 100 < 2 * few.calls() / 10);
}

TEST_CASE("election: waiters get the lock at once, in their order of arrival") {
  Crowd crowd(0, 20s);
  crowd.arrive("hgfedcba");
  REQUIRE(crowd.serves(3, 40s + 500ms));
  crowd.arrive("z");
  REQUIRE(crowd.serves(9, 120s + 500ms));
  CHECK(crowd.order == "hgfedcbaz");
}

TEST_CASE("election: dead and frozen waiters lose their places before their sessions end") {
  Crowd crowd(0, 5s);
  crowd.arrive("abcde");
  crowd.world.crash(crowd.node(1));
  crowd.world.pause(crowd.node(2), 17s);
  REQUIRE(crowd.serves(2, 16s));
  REQUIRE(crowd.serves(4, 11s));
  CHECK(crowd.order == "adec");
}

TEST_CASE("election: a waiter whose session has ended gets a new place") {
  Crowd crowd(0, 20s);
  crowd.arrive("abc");
  crowd.store.expire_sessions(crowd.node(1));
  REQUIRE(crowd.serves(3, 41s));
  CHECK(crowd.order == "acb");
}

TEST_CASE("election: the waiter of 0.5.0 has a place, but no place keeps a free lock for long") {
  Crowd crowd(0, 1s);
  crowd.store.put(Scope("jobs"), "leader-next", "old");
  crowd.arrive("a");
  CHECK_FALSE(crowd.serves(1, 2s));
  CHECK(crowd.serves(1, 2s));
}

TEST_CASE("election: a key that only begins like a place is no waiter, and is not deleted") {
  Crowd crowd(0, 1s);
  const auto keys = {"leader-nextcloud", "leader-next-run", "leader-next-", "leader-next-1-next"};
  for (const char* key : keys) crowd.store.put(Scope("jobs"), key, "other");
  crowd.arrive("a");
  CHECK(crowd.serves(1, 2s));
  const auto snapshot = crowd.store.snapshot(Scope("jobs"));
  for (const char* key : keys) CHECK(snapshot.find(key) != nullptr);
}

TEST_CASE("election: each dead waiter keeps a free lock for one grace") {
  Crowd crowd(0, 1s);
  for (const char* key : {"leader-next-1", "leader-next-2"})
    crowd.store.put(Scope("jobs"), key, "dead");
  crowd.arrive("a");
  CHECK_FALSE(crowd.serves(1, 5s));
  CHECK(crowd.serves(1, 2s));
}

}  // namespace spilo::testing
