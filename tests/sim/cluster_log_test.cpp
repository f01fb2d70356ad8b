// Tests the levels in the agents' logs.
#include <fmt/ranges.h>

#include "cluster_bench.hpp"

namespace spilo::test {
namespace {

// Collects the lines that would alarm an operator: warnings, errors, and advice that can lose data.
class AlarmingLines {
 public:
  explicit AlarmingLines(Simulation& cluster) : world_(cluster.world()) {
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

// Collects the agents' lines at level INFO, without the heartbeats that repeat a line.
class InfoLines {
 public:
  explicit InfoLines(Simulation& cluster) : world_(cluster.world()) {
    world_.trace_to([this](std::string_view line) {
      const auto at = line.find("INFO ");
      if (at == line.npos) return;
      const std::string message(line.substr(at + 5));
      if (!message.starts_with("no action. ") || idle_.insert(message).second)
        lines.push_back(message);
    });
  }
  ~InfoLines() { world_.trace_to({}); }

  std::ptrdiff_t count(const std::string& begin, const std::string& part) const {
    return std::ranges::count_if(lines, [&](const std::string& line) {
      return line.starts_with(begin) && line.find(part) != line.npos;
    });
  }

  std::vector<std::string> lines;

 private:
  SimWorld& world_;
  std::set<std::string> idle_;
};

std::string change_between(Simulation& cluster, std::size_t from, std::size_t to) {
  return fmt::format(
      "the leader has changed from {} to {}, ", cluster.name(from), cluster.name(to));
}

void run_routine_operations(Simulation& cluster) {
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
      Simulation cluster(chosen);
      AlarmingLines alarming(cluster);

      run_routine_operations(cluster);
      CHECK(alarming.text == "");
      check_clean(cluster);
    }
}

TEST_CASE("a switchover writes at most 12 lines on three nodes, and one of them sums it up") {
  for (const std::string mode : {"", "quorum"}) {
    CAPTURE(mode);
    auto chosen = options(1);
    chosen.synchronous_mode = mode;
    HealthyCluster cluster(chosen);
    InfoLines info(cluster);
    cluster.world().run_for(30s);
    info.lines.clear();

    const auto old = *cluster.leader();
    cluster.request_switchover(cluster.name(old), "");
    REQUIRE(new_leader(cluster, old, 60s));
    cluster.world().run_for(30s);

    INFO(fmt::format("{}", fmt::join(info.lines, "\n")));
    CHECK(info.lines.size() <= 12);
    CHECK(info.count(change_between(cluster, old, *cluster.leader()),
                     "after the request; cause: a switchover was requested") == 1);
  }
}

TEST_CASE("the new leader's log tells why the old leader has lost the lock") {
  HealthyCluster cluster(options(1));
  InfoLines info(cluster);

  const auto first = *cluster.leader();
  cluster.stop_agent(first);
  REQUIRE(new_leader(cluster, first, 60s));
  cluster.world().run_for(30s);
  const auto second = *cluster.leader();
  CHECK(info.count(change_between(cluster, first, second), "released the lock") == 1);

  cluster.restart_after = 0s;
  cluster.kill_host(second);
  REQUIRE(new_leader(cluster, second, 120s));
  cluster.world().run_for(5s);
  CHECK(info.count(change_between(cluster, second, *cluster.leader()), "lock expired") == 1);
  CHECK(info.count("the leader has changed", "") == 2);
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
