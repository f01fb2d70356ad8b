// The leases of a plug-in's store in virtual time: the conformance suite, and random schedules.
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <list>

#include "backends/plugin/src/record_store.hpp"
#include "conformance/doctest_glue.hpp"
#include "runtime/lease_keeper.hpp"
#include "testing/world/sim_world.hpp"

namespace spilo::plugin {
namespace {

using boost::asio::awaitable;
using testing::NodeId;
using testing::SimAnswer;
using testing::SimWorld;
using testing::Waited;
using testing::dcs_conformance::Fault;
using namespace std::chrono_literals;

// A server with one record for each name. A request takes effect even if its sender has given up.
struct SimServer {
  explicit SimServer(SimWorld& in) : world(in) {}
  Duration delay() {
    auto& rng = world.rng();
    return rng.chance(late_permille) ? rng.between(Duration(1s), Duration(8s))
                                     : rng.between(one_way / 2, one_way * 3 / 2);
  }

  SimWorld& world;
  std::map<std::string, Stored> records;
  std::uint64_t writes = 0;
  Duration one_way = 1ms;  // the mean time of a request, and of an answer
  bool is_down = false;
  unsigned late_permille = 0;
  unsigned lost_answer_permille = 0;
};

class SimRecord final : public Record {
 public:
  SimRecord(SimServer& server, NodeId node, std::string name)
      : server_(server), node_(node), name_(std::move(name)) {}

  Async<Stored> get(Purpose, TimePoint deadline) override {
    return ask<Stored>([](Stored& stored) { return stored; }, errc::timed_out, deadline);
  }
  Async<std::string> put(std::string data,
                         std::string expected,
                         Purpose,
                         TimePoint deadline) override {
    const auto write = [&server = server_, data, expected](Stored& stored) -> Result<std::string> {
      if (stored.version != expected) return Error(errc::conflict, "another version");
      stored = {data, std::to_string(++server.writes)};
      return stored.version;
    };
    return ask<std::string>(write, errc::ambiguous, deadline);
  }
  Async<void> wait(std::string version, TimePoint deadline) override {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    auto& clock = server_.world.clock(node_);
    while (clock.now() < deadline) {
      const bool waited = co_await sleep_until(clock, std::min(deadline, clock.now() + 50ms));
      if (!waited) co_return Error(errc::cancelled);
      if (server_.records[name_].version != version) co_return Result<void>();
    }
    co_return Error(errc::timed_out);
  }

 private:
  template <class T>
  Async<T> ask(std::function<Result<T>(Stored&)> work, errc unanswered, TimePoint deadline) {
    co_await boost::asio::this_coro::throw_if_cancelled(false);
    const auto answer = std::make_shared<SimAnswer<Result<T>>>(server_.world, node_);
    server_.world.after(server_.delay(), [&server = server_, name = name_, work, answer] {
      if (server.is_down) return;
      const auto result = work(server.records[name]);
      if (!server.world.rng().chance(server.lost_answer_permille))
        server.world.after(server.delay(), [answer, result] { answer->set(result); });
    });
    const auto how = co_await testing::await_answer(answer, deadline);
    if (how == Waited::answered) co_return answer->take();
    if (how == Waited::cancelled && unanswered != errc::ambiguous) co_return Error(errc::cancelled);
    co_return Error(unanswered, "no answer");
  }

  SimServer& server_;
  NodeId node_;
  std::string name_;
};

std::unique_ptr<RecordStore> simulated_store(SimServer& server,
                                             NodeId node,
                                             const std::string& name) {
  auto& world = server.world;
  return std::make_unique<RecordStore>(world.executor(node),
                                       world.clock(node),
                                       std::make_unique<SimRecord>(server, node, name),
                                       StoreOptions{"sim", world.rng().next(), false, Logger()});
}

class SimRecordSubject final : public testing::dcs_conformance::Subject {
 public:
  ~SimRecordSubject() override { world_.crash(node_); }
  std::string name() const override { return "simulated record"; }
  Clock& clock() override { return world_.clock(node_); }
  void run_until(awaitable<void> work) override {
    std::optional<std::exception_ptr> ended;
    boost::asio::co_spawn(world_.executor(node_), std::move(work), [&](std::exception_ptr thrown) {
      ended = thrown;
    });
    REQUIRE(world_.run_until([&] { return ended.has_value(); }, 1h));
    if (*ended) std::rethrow_exception(*ended);
  }
  dcs::Store& make_client(Scope scope) override {
    return *clients_.emplace_back(simulated_store(server_, node_, scope.str()));
  }
  Duration ttl() const override { return 3s; }
  Duration expiry_slack() const override { return 250ms; }
  Duration patience() const override { return {}; }

  std::optional<std::string> why_not(Fault fault) const override {
    if (fault == Fault::freeze_server || fault == Fault::cut_answers) return {};
    return "one server without a disk";
  }
  awaitable<void> freeze_server() override { co_return void(server_.is_down = true); }
  awaitable<void> thaw_server() override { co_return void(server_.is_down = false); }
  awaitable<void> cut_answers(bool cut) override {
    co_return void(server_.lost_answer_permille = cut ? 1000 : 0);
  }

 private:
  SimWorld world_{1};
  NodeId node_ = world_.add_node("n1");
  SimServer server_{world_};
  std::list<std::unique_ptr<RecordStore>> clients_;
};

// Four processes compete for a lock, while they crash and freeze, and the server loses and delays
// requests. A grant is checked against each lease that an earlier holder was given.
class Contest {
 public:
  Contest(std::uint64_t seed, int drift_ppm) : world_(seed) {
    server_.late_permille = server_.lost_answer_permille = 15;
    for (int i = 0; i < 4; ++i) {
      const auto node = world_.add_node(fmt::format("n{}", i));
      world_.clock(node).set_drift(i % 2 == 0 ? drift_ppm : -drift_ppm);
      world_.clock(node).step_wall(std::chrono::hours(i));
      nodes_.push_back(node);
      restart(node);
    }
    for (int step = 0; step < 40; ++step) {
      const auto node = world_.rng().chance(500) ? holder_ : world_.rng().pick(nodes_);
      const auto fault = world_.rng().below(8);
      if (fault < 3) world_.pause(node, world_.rng().between(Duration(1s), Duration(9s)));
      if (fault == 3 || fault == 4) restart(node);
      server_.is_down = fault == 5;
      world_.run_for(world_.rng().between(Duration(500ms), Duration(5s)));
    }
    for (const auto node : nodes_) world_.crash(node);
  }

  int grants = 0;
  int overlaps = 0;
  int old_tokens = 0;

 private:
  void restart(NodeId node) {
    world_.crash(node);
    auto& store = *stores_.emplace_back(simulated_store(server_, node, "demo"));
    boost::asio::co_spawn(
        world_.executor(node), compete(store, node), [](std::exception_ptr thrown) {
          if (thrown) std::rethrow_exception(thrown);
        });
  }

  // `node` learns that it holds the lock `token` until `until`, on its own clock.
  void note_lock(NodeId node, std::uint64_t token, TimePoint until) {
    const auto end = world_.clock(node).to_world(until);
    if (end <= world_.now()) return;
    if (token < token_) ++old_tokens;
    if (token > token_) ++grants;
    if (token != token_ && world_.now() < lease_end_) ++overlaps;
    holder_ = node;
    token_ = token;
    lease_end_ = std::max(lease_end_, end);
  }

  awaitable<void> compete(dcs::Store& store, NodeId node) {
    auto& clock = world_.clock(node);
    for (;;) {
      const auto next = clock.now() + 1s;
      const auto lease = co_await store.renew(world_.rng().chance(100) ? 6s : 3s, next);
      const auto seen = co_await store.read(dcs::Freshness::linearizable, next);
      const auto* lock = seen ? seen->find("leader") : nullptr;
      if (lease && lock != nullptr && lock->owner == lease->session)
        note_lock(node, lock->version.era, lease->valid_until);

      if (lease && seen && lock == nullptr) {
        dcs::Transaction take;
        take.require("leader", dcs::Condition::absent()).put("leader", "", dcs::Binding::session);
        const auto taken = co_await store.commit(std::move(take), next);
        if (taken) note_lock(node, taken->version_of("leader")->era, lease->valid_until);
      }
      if (seen) co_await store.changed_since(seen->index(), next);
      if (!seen) co_await sleep_until(clock, next);
    }
  }

  SimWorld world_;
  SimServer server_{world_};
  std::vector<NodeId> nodes_;
  std::list<std::unique_ptr<RecordStore>> stores_;
  NodeId holder_{};
  std::uint64_t token_ = 0;
  TimePoint lease_end_{};
};

// Seven members keep leases of 3 s for two minutes, as agents do. They start at the same moment, so
// that their renewals collide. Each member follows the record, and writes a key every three seconds.
class Crowd {
 public:
  Crowd(std::uint64_t seed, Duration round_trip) : world_(seed) {
    server_.one_way = round_trip / 2;
    for (int i = 0; i < 7; ++i) join(i);
    world_.run_for(2min);
    for (const auto& member : members_) {
      if (member.valid_until <= world_.clock(member.node).now()) ++lapses;
      world_.crash(member.node);
    }
  }

  int lapses = 0;
  int writes = 0;
  int failed_writes = 0;

 private:
  struct Member {
    NodeId node;
    std::unique_ptr<RecordStore> store;
    std::unique_ptr<LeaseKeeper> keeper;
    TimePoint valid_until = TimePoint::max();
  };

  void join(int number) {
    auto& member = members_.emplace_back();
    member.node = world_.add_node(fmt::format("n{}", number));
    member.store = simulated_store(server_, member.node, "demo");
    auto& clock = world_.clock(member.node);
    const auto executor = world_.executor(member.node);
    const auto renewed = [this, &member, &clock](const dcs::Lease& lease) {
      if (std::exchange(member.valid_until, lease.valid_until) <= clock.now()) ++lapses;
    };
    const auto ignore = [](const Error&) {};
    member.keeper = std::make_unique<LeaseKeeper>(
        executor, *member.store, clock, 3s, LeaseKeeper::Listener{renewed, ignore, ignore});
    member.keeper->set_needed(number == 0);

    const auto rethrow = [](std::exception_ptr thrown) {
      if (thrown) std::rethrow_exception(thrown);
    };
    boost::asio::co_spawn(executor, member.keeper->run(), rethrow);
    boost::asio::co_spawn(executor, work(*member.store, clock), rethrow);
  }

  awaitable<void> work(dcs::Store& store, Clock& clock) {
    for (dcs::Index seen;;) {
      for (const auto next = clock.now() + 3s; clock.now() < next;) {
        const auto changed = co_await store.changed_since(seen, next);
        if (changed) seen = *changed;
      }
      dcs::Transaction change;
      change.put("status", std::to_string(++writes));
      const auto written = co_await store.commit(std::move(change), clock.now() + 1s);
      if (!written) ++failed_writes;
    }
  }

  SimWorld world_;
  SimServer server_{world_};
  std::list<Member> members_;
};

}  // namespace

TEST_CASE("seven members keep leases of 3 s on one record, if a call takes 50 ms") {
  const Crowd crowd(1, 50ms);
  CHECK(crowd.lapses == 0);
  CHECK(crowd.writes > 200);
  CHECK(crowd.failed_writes * 50 < crowd.writes);
}

TEST_CASE("a store on a simulated record passes the conformance suite") {
  SimRecordSubject subject;
  testing::dcs_conformance::check_conformance(subject);
}

TEST_CASE("leases on a record never overlap, and tokens grow, in random schedules") {
  int grants = 0;
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    CAPTURE(seed);
    const Contest contest(seed, 4'000);
    CHECK(contest.overlaps == 0);
    CHECK(contest.old_tokens == 0);
    grants += contest.grants;
  }
  CHECK(grants > 100);
}

TEST_CASE("the schedules find overlapping leases if the clocks' rates differ too much") {
  int overlaps = 0;
  for (std::uint64_t seed = 1; seed <= 20 && overlaps == 0; ++seed)
    overlaps = Contest(seed, 90'000).overlaps;
  CHECK(overlaps > 0);
}

TEST_CASE("a record that is deleted or restored is no free lock, and the token still grows") {
  for (const bool is_restored : {false, true}) {
    SimWorld world(1);
    SimServer server(world);
    const auto node = world.add_node("n1");
    const auto holder = simulated_store(server, node, "demo");
    const auto rival = simulated_store(server, node, "demo");
    const auto soon = [&] { return world.clock(node).now() + 1s; };
    const auto run = [&]<class T>(Async<T> operation) {
      std::optional<Result<T>> out;
      boost::asio::co_spawn(world.executor(node),
                            std::move(operation),
                            [&](std::exception_ptr, Result<T> result) { out = std::move(result); });
      REQUIRE(world.run_until([&] { return out.has_value(); }, 1min));
      return *out;
    };
    dcs::Transaction take;
    take.require("leader", dcs::Condition::absent()).put("leader", "", dcs::Binding::session);

    REQUIRE(run(rival->renew(3s, soon())).has_value());
    const auto backup = server.records["demo"];
    for (int i = 0; i < 3; ++i) REQUIRE(run(holder->renew(3s, soon())).has_value());
    const auto first = run(holder->commit(take, soon())).value().version_of("leader")->era;
    REQUIRE(run(rival->read(dcs::Freshness::linearizable, soon())).has_value());

    server.records["demo"] = is_restored ? backup : Stored();
    const auto newcomer = simulated_store(server, node, "demo");  // writes before the rival reads
    REQUIRE(run(newcomer->renew(3s, soon())).has_value());
    for (int i = 0; i < 2; ++i) run(rival->renew(30s, soon()));
    CHECK(run(rival->commit(take, soon())).error().is(errc::unavailable));
    world.run_for(4s);
    CHECK(run(rival->commit(take, soon())).value().version_of("leader")->era > first);
  }
}

TEST_CASE("a tool sees that all clients of a record are gone, but not because its clock is ahead") {
  SimWorld world(1);
  SimServer server(world);
  const auto node = world.add_node("n1");
  const auto desk = world.add_node("desk");
  const auto run = [&]<class T>(NodeId at, Async<T> operation) {
    std::optional<Result<T>> out;
    boost::asio::co_spawn(world.executor(at),
                          std::move(operation),
                          [&](std::exception_ptr, Result<T> result) { out = std::move(result); });
    REQUIRE(world.run_until([&] { return out.has_value(); }, 1min));
    return out->value();
  };
  const auto shows_leader = [&] {
    RecordStore tool(world.executor(desk),
                     world.clock(desk),
                     std::make_unique<SimRecord>(server, desk, "demo"),
                     StoreOptions{"sim", 1, true, Logger()});
    const auto deadline = world.clock(desk).now() + 10s;
    return run(desk, tool.read(dcs::Freshness::linearizable, deadline)).find("leader") != nullptr;
  };

  const auto holder = simulated_store(server, node, "demo");
  const auto ignore = [](const auto&) {};
  LeaseKeeper keeper(
      world.executor(node), *holder, world.clock(node), 10s, {ignore, ignore, ignore});
  boost::asio::co_spawn(world.executor(node), keeper.run(), ignore);
  world.run_for(1s);
  dcs::Transaction take;
  take.put("leader", "n1", dcs::Binding::session);
  run(node, holder->commit(take, world.clock(node).now() + 1s));

  const auto before = world.now();
  CHECK(shows_leader());
  CHECK(world.now() < before + 100ms);
  world.clock(desk).step_wall(1h);
  for (int i = 0; i < 3; ++i) CHECK(shows_leader());
  world.clock(desk).step_wall(-1h);

  world.crash(node);
  CHECK(shows_leader());
  world.run_for(21s);
  const auto writes = server.writes;
  CHECK_FALSE(shows_leader());
  CHECK(server.writes == writes);
  world.crash(desk);
}

}  // namespace spilo::plugin
