// Many participants that wait in line for one lock.
#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <list>

#include "spilo/runtime/election.hpp"
#include "testing/world/sim_dcs.hpp"

namespace spilo::testing {
namespace {

using namespace std::chrono_literals;

// Each participant holds the lock once, and then ends its session, as `spiloctl lock` does.
class WaitingLine {
 public:
  WaitingLine(int count, Duration hold) : hold_(hold) {
    for (int i = 0; i < count; ++i) join(std::to_string(i));
  }
  ~WaitingLine() {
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

  SimWorld world{1};
  SimDcs store{world};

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
    listener.acquired = [this, &one, executor, rethrow](std::uint64_t) {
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
  WaitingLine few(10, 100ms);
  WaitingLine many(100, 100ms);
  REQUIRE(few.serves(10, 4s));
  REQUIRE(many.serves(100, 20s));
  CHECK(many.calls() / 100 < 2 * few.calls() / 10);
}

TEST_CASE("election: the next in line takes the lock at once, and the line outlives that waiter") {
  WaitingLine line(5, 20s);
  REQUIRE(line.serves(3, 40s + 500ms));

  line.world.run_for(10s);
  const auto next = line.store.peek(Scope("jobs"), "leader-next");
  REQUIRE(next.has_value());
  line.world.crash(line.store.owner_of(next->owner).value());
  CHECK(line.serves(4, 14s));
}

}  // namespace spilo::testing
