#include "spilo/runtime/election.hpp"

#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <memory>
#include <vector>

#include "support/effort.hpp"
#include "testing/world/sim_dcs.hpp"

using namespace spilo;
using namespace spilo::testing;
using spilo::test::tries;
using namespace std::chrono_literals;
namespace asio = boost::asio;

namespace {

// One candidate of an election, in a simulated process of its own. `told` lists the calls of its
// listener.
struct Candidate {
  Candidate(SimWorld& world, SimDcs& dcs, const std::string& name, NodeId id)
      : node(id), store(dcs, id, Scope("batman")) {
    Election::Options options;
    options.self = NodeName(name);
    options.ttl = 6s;
    Election::Listener listener;
    listener.acquired = [this](std::uint64_t token) {
      CHECK_FALSE(leading);  // every grant is lost before the next
      CHECK(token > last_token);
      leading = true;
      last_token = token;
      told.push_back("acquired");
    };
    listener.at_risk = [this](TimePoint) {
      CHECK(leading);
      told.push_back("at_risk");
    };
    listener.lost = [this](std::uint64_t token, std::string) {
      CHECK(leading);
      CHECK(token == last_token);
      leading = false;
      told.push_back("lost");
    };
    election =
        std::make_unique<Election>(world.executor(id), store, world.clock(id), options, listener);
    asio::co_spawn(world.executor(id),
                   election->run(),
                   [this](std::exception_ptr failure, Result<void> result) {
                     if (failure) std::rethrow_exception(failure);
                     CHECK(result.has_value());
                     ended = true;
                   });
  }
  NodeId node;
  SimStore store;
  std::unique_ptr<Election> election;
  std::vector<std::string> told;
  std::uint64_t last_token = 0;
  bool leading = false;
  bool ended = false;
};

struct World {
  explicit World(std::uint64_t seed, int size = 3) : world(seed), dcs(world, drifting()) {
    for (int i = 1; i <= size; ++i) {
      const auto name = "n" + std::to_string(i);
      nodes.push_back(world.add_node(name));
    }
    for (std::size_t i = 0; i < nodes.size(); ++i)
      candidates.push_back(
          std::make_unique<Candidate>(world, dcs, "n" + std::to_string(i + 1), nodes[i]));
  }
  ~World() {
    for (const auto node : nodes) world.crash(node);
  }
  static SimDcs::Options drifting() {
    SimDcs::Options options;
    options.drift_allowance_ppm = 5000;  // well below the election's margin: 100 ms of 6 s
    return options;
  }
  // The number of processes that believe that they lead. Each process decides this from its own
  // clock, without I/O, so this function can also ask a frozen process.
  std::size_t holders() const {
    std::size_t count = 0;
    for (const auto& candidate : candidates) count += candidate->election->still_held() ? 1 : 0;
    return count;
  }
  Candidate* leader() const {
    for (const auto& candidate : candidates)
      if (candidate->election->still_held()) return candidate.get();
    return nullptr;
  }
  bool settle(Duration at_most = 60s) {
    return world.run_until([&] { return holders() == 1; }, at_most);
  }
  SimWorld world;
  SimDcs dcs;
  std::vector<NodeId> nodes;
  std::vector<std::unique_ptr<Candidate>> candidates;
};

}  // namespace

TEST_CASE(
    "election: one process leads, and a frozen leader is replaced within its ttl and a second") {
  World w(1);
  REQUIRE(w.settle());
  auto* first = w.leader();
  w.world.pause(first->node, 60s);
  const auto frozen = w.world.now();
  REQUIRE(w.world.run_until([&] { return w.leader() != nullptr && w.leader() != first; }, 30s));
  CHECK(w.world.now() - frozen <= 6s + 1s);
  // The old leader sees from its own clock that it no longer leads, without asking the store.
  CHECK_FALSE(first->election->still_held());
  w.world.run_for(90s);
  CHECK(first->told.back() == "lost");
  CHECK(w.holders() == 1);
}

TEST_CASE("election: a lease that is not renewed is announced before it ends") {
  World w(2);
  REQUIRE(w.settle());
  auto* leader = w.leader();
  w.dcs.set_down(SimDcs::Down::silent);
  const auto deadline = leader->election->deadline();
  REQUIRE(w.world.run_until([&] { return leader->told.back() == "at_risk"; }, 10s));
  CHECK(w.world.now() < deadline);
  REQUIRE(w.world.run_until([&] { return leader->told.back() == "lost"; }, 10s));
  w.dcs.set_down(SimDcs::Down::no);
  CHECK(w.settle());
}

TEST_CASE(
    "election: resign() frees the key at once, can be repeated, and keeps the process from leading "
    "for a while") {
  World w(3);
  REQUIRE(w.settle());
  auto* leader = w.leader();
  const auto token = leader->last_token;
  std::vector<Released> answers;
  const auto resign = [&] {
    asio::co_spawn(w.world.executor(leader->node),
                   leader->election->resign(w.world.now() + 2s),
                   [&](std::exception_ptr failure, Released released) {
                     if (failure) std::rethrow_exception(failure);
                     answers.push_back(released);
                   });
  };
  resign();
  REQUIRE(w.world.run_until([&] { return answers.size() == 1; }, 5s));
  CHECK(answers[0] == Released::yes);
  CHECK(leader->told.back() == "lost");
  REQUIRE(w.settle(3s));
  CHECK(w.leader() != leader);
  CHECK(w.leader()->last_token > token);
  resign();
  REQUIRE(w.world.run_until([&] { return answers.size() == 2; }, 5s));
  CHECK(answers[1] == Released::yes);
  w.dcs.set_down(SimDcs::Down::silent);
  resign();
  REQUIRE(w.world.run_until([&] { return answers.size() == 3; }, 5s));
  CHECK(answers[2] == Released::maybe);
}

TEST_CASE(
    "election: each run of a process gets a greater token, on the session that it continues") {
  SimWorld world(5);
  const auto node = world.add_node("n1");
  SimDcs dcs(world);
  SimStore store(dcs, node, Scope("batman"));
  std::vector<std::uint64_t> tokens;
  for (int run = 0; run < 3; ++run) {
    Election::Options options;
    options.self = NodeName("n1");
    options.ttl = 6s;
    bool willing = run != 1;
    options.willing = [&] { return willing; };
    Election::Listener listener;
    listener.acquired = [&](std::uint64_t token) { tokens.push_back(token); };
    listener.at_risk = [](TimePoint) {};
    listener.lost = [](std::uint64_t, std::string) {};
    Election election(world.executor(node), store, world.clock(node), options, listener);
    bool ended = false;
    asio::co_spawn(world.executor(node), election.run(), [&](std::exception_ptr, Result<void>) {
      ended = true;
    });
    if (run == 1) {
      // In this run the process does not want to lead. It removes the key `leader` of its previous
      // run, which would keep other processes from leading.
      CHECK(world.run_until([&] { return !dcs.peek(Scope("batman"), "leader"); }, 5s));
      willing = true;
    }
    const auto count = static_cast<std::size_t>(run) + 1;
    REQUIRE(world.run_until([&] { return tokens.size() == count; }, 10s));
    election.stop();
    REQUIRE(world.run_until([&] { return ended; }, 10s));
  }
  CHECK(tokens[0] < tokens[1]);
  CHECK(tokens[1] < tokens[2]);
}

TEST_CASE("election: a grant lasts until its lease expires, also if the process restarts") {
  World w(6);
  REQUIRE(w.settle());
  const auto name = w.leader()->election->leader();
  const auto until = w.leader()->election->deadline();
  w.world.crash(w.leader()->node);
  const auto node = w.world.add_node("again");
  SimStore store(w.dcs, node, Scope("batman"));
  Election::Options options;
  options.self = name;
  options.ttl = 6s;
  Election::Listener listener;
  listener.acquired = [](std::uint64_t) {};
  listener.at_risk = [](TimePoint) {};
  listener.lost = [](std::uint64_t, std::string) {};
  Election election(w.world.executor(node), store, w.world.clock(node), options, listener);
  asio::co_spawn(w.world.executor(node), election.run(), [](std::exception_ptr, Result<void>) {});
  const auto freed = [&] { return !w.dcs.peek(Scope("batman"), "leader"); };
  REQUIRE(w.world.run_until(freed, 30s));
  CHECK(w.world.now() >= until);
  w.world.crash(node);
}

TEST_CASE("election: a ttl outside the store's limits is refused with both limits") {
  SimWorld world(4);
  const auto node = world.add_node("n1");
  SimDcs dcs(world);
  SimStore store(dcs, node, Scope("batman"));
  Election::Options options;
  options.self = NodeName("n1");
  options.ttl = 10ms;
  Election::Listener listener;
  listener.acquired = [](std::uint64_t) {};
  listener.at_risk = [](TimePoint) {};
  listener.lost = [](std::uint64_t, std::string) {};
  Election election(world.executor(node), store, world.clock(node), options, listener);
  std::optional<Result<void>> result;
  asio::co_spawn(world.executor(node), election.run(), [&](std::exception_ptr, Result<void> r) {
    result = r;
  });
  world.run_for(1s);
  REQUIRE(result.has_value());
  CHECK(result->error().is(errc::invalid_argument));
  CHECK(result->error().detail().find("10 ms") != std::string::npos);
}

TEST_CASE(
    "election: there are never two leaders, whatever happens, and there is one again afterwards") {
  for (int round = 0; round < tries(60); ++round) {
    const auto seed = static_cast<std::uint64_t>(round) + 100;
    CAPTURE(seed);
    World w(seed);
    auto& rng = w.world.rng();
    for (const auto node : w.nodes)
      w.world.clock(node).set_drift(static_cast<int>(rng.below(4000)) - 2000);
    const auto end = w.world.now() + 10min;
    auto next_fault = w.world.now() + 5s;
    while (w.world.now() < end && w.world.step()) {
      REQUIRE(w.holders() <= 1);
      if (w.world.now() < next_fault) continue;
      next_fault = w.world.now() + std::chrono::milliseconds(500 + rng.below(8000));
      const auto node = w.nodes[rng.below(w.nodes.size())];
      switch (rng.below(7)) {
        case 0:
          w.world.pause(node, std::chrono::milliseconds(rng.below(15000)));
          break;
        case 1:
          w.dcs.link(node).cut = true;
          break;
        case 2:
          w.dcs.link(node).lose_answer_permille = 300;
          break;
        case 3:
          w.dcs.link(node).refuse_permille = 300;
          break;
        case 4:
          w.dcs.set_down(rng.below(2) == 0 ? SimDcs::Down::silent : SimDcs::Down::refusing);
          break;
        default:
          w.dcs.heal_links();
          w.dcs.set_down(SimDcs::Down::no);
      }
    }
    w.dcs.heal_links();
    w.dcs.set_down(SimDcs::Down::no);
    for (const auto node : w.nodes) w.world.resume(node);
    REQUIRE(w.settle(30s));
    REQUIRE(w.world.violations().empty());
  }
}
