// Tests the levels in the agents' logs.
#include "cluster_bench.hpp"

namespace spilo::test {
namespace {

// Collects the lines that would alarm an operator: warnings, errors, and advice that can lose data.
class AlarmingLines {
 public:
  explicit AlarmingLines(SimCluster& cluster) : world_(cluster.world()) {
    world_.trace_to([this](std::string_view line) {
      // Unlike a real agent, a simulated one reports a position that can be 20 ms old.
      if (line.find("Another server streams") != line.npos) return;
      for (const char* mark : {"WARNING ",
                               "ERROR ",
                               "CRITICAL ",
                               "spiloctl reinit",
                               "spiloctl failover",
                               "spiloctl remove"})
        if (line.find(mark) != line.npos) text.append(line).append("\n");
    });
  }
  ~AlarmingLines() { world_.trace_to({}); }

  std::string text;

 private:
  SimWorld& world_;
};

void run_routine_operations(SimCluster& cluster) {
  const auto settle = [&] {
    cluster.world().run_for(cluster.options().timing.loop_wait + 7s);
    REQUIRE(cluster.run_until_healthy(60s));
  };
  cluster.start_all();
  settle();
  settle();

  const auto first = *cluster.leader();
  cluster.request_switchover(cluster.name(first), "");
  REQUIRE(new_leader(cluster, first, 60s));
  settle();

  using Kind = ha::OperatorRequest::Kind;
  for (const auto kind : {Kind::reload, Kind::restart, Kind::reinitialize}) {
    cluster.ask(first, {.kind = kind});
    settle();
  }
  cluster.ask(*cluster.leader(), {.kind = Kind::restart});
  settle();

  for (const bool paused : {true, false}) {
    cluster.configure("pause", paused);
    settle();
  }
  for (const auto host : {first, *cluster.leader()}) {
    cluster.stop_agent(host);
    settle();
  }
}

}  // namespace

TEST_CASE("routine operations log no warning, no error and no destructive advice") {
  const Timing of_patroni{.ttl = 30s, .loop_wait = 10s, .retry_timeout = 10s};
  for (const auto& timing : {options(1).timing, of_patroni})
    for (const std::string mode : {"", "on", "quorum"}) {
      CAPTURE(in_seconds(timing.ttl));
      CAPTURE(mode);
      auto chosen = options(1);
      chosen.timing = timing;
      chosen.synchronous_mode = mode;
      chosen.commit_interval = 1s;
      SimCluster cluster(chosen);
      AlarmingLines alarming(cluster);

      run_routine_operations(cluster);
      CHECK(alarming.text == "");
      check_clean(cluster);
    }
}

TEST_CASE("a node logs an error when its status asks for an operator, and does not repeat it") {
  auto chosen = options(1);
  chosen.nodes = 2;
  HealthyCluster cluster(chosen);
  const auto leader = *cluster.leader();
  cluster.configure("pause", true);
  cluster.world().run_for(5s);
  int errors = 0;
  cluster.world().trace_to(
      [&](std::string_view line) { errors += line.find("ERROR ") != line.npos; });
  cluster.restart_after = {};
  cluster.kill_host(leader);

  const auto& board = cluster.board(1 - leader);
  CHECK(cluster.world().run_until([&] { return board.get()->needs_operator || errors > 0; }, 60s));
  CHECK(board.get()->needs_operator);
  CHECK(errors == 1);

  // The first problem is the lost stream. The second is the overdue election.
  cluster.world().run_for(60s);
  CHECK(board.get()->needs_operator);
  CHECK(errors == 2);
  cluster.world().trace_to({});
}

}  // namespace spilo::test
