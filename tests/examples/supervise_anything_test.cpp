// Tests supervise_anything, which supervises a program that is not PostgreSQL. The program
// must run on only one node at a time, even if it or its agents are killed or frozen.
#include <doctest/doctest.h>
#include <fmt/format.h>
#include <sqlite3.h>

#include <filesystem>
#include <fstream>

#include "example.hpp"

using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

struct Tick {
  std::string node;
  pid_t pid = 0;
};

// Starts agents that supervise a shell script. The script writes lines "NODE PID" into a file that
// all nodes share, and ends after SIGTERM.
class World {
 public:
  std::unique_ptr<Process> start_agent(const std::string& name) {
    std::filesystem::create_directory(folder_ / name);
    const auto script = fmt::format(
        "trap 'echo {0} stopped >> {1}; exit 0' TERM; "
        "while :; do echo {0} $$ >> {1}; sleep 0.02; done",
        name,
        folder_ / "ticks");
    std::vector<std::string> command = {SUPERVISE_ANYTHING_PROGRAM,
                                        "sqlite://" + store_,
                                        "demo",
                                        name,
                                        folder_ / name,
                                        "/bin/sh",
                                        "-c",
                                        script};
    return std::make_unique<Process>(std::move(command), folder_ / (name + ".log"));
  }

  void freeze(const Process& agent) const { freeze_between_writes(agent, store_); }

  // The creator takes the lock a moment before it records the cluster.
  bool store_has_cluster() const {
    sqlite3* store = nullptr;
    sqlite3_open_v2(store_.c_str(), &store, SQLITE_OPEN_READONLY, nullptr);
    const auto end_at_row = [](void*, int, char**, char**) { return 1; };
    const auto* sql = "SELECT 1 FROM keys WHERE key = 'initialize' AND length(value) > 0";
    const bool found = sqlite3_exec(store, sql, end_at_row, nullptr, nullptr) == SQLITE_ABORT;
    sqlite3_close(store);
    return found;
  }

  std::vector<Tick> ticks() const {
    std::vector<Tick> all;
    std::ifstream in(folder_ / "ticks");
    std::string node, word;
    while (in >> node >> word)
      if (word != "stopped") all.push_back({node, static_cast<pid_t>(std::stol(word))});
    return all;
  }
  Tick last() const {
    const auto all = ticks();
    return all.empty() ? Tick{} : all.back();
  }
  bool wait_for_tick_of(const std::string& node, std::chrono::seconds limit = 120s) const {
    return wait_until([&] { return last().node == node; }, limit);
  }
  // The nodes that ran the program, in order. If two nodes ran it at the same time, their names
  // alternate in this list.
  std::vector<std::string> order() const {
    std::vector<std::string> names;
    for (const auto& tick : ticks())
      if (names.empty() || names.back() != tick.node) names.push_back(tick.node);
    return names;
  }
  bool stopped_in_order(const std::string& node) const {
    std::ifstream in(folder_ / "ticks");
    const std::string text(std::istreambuf_iterator<char>(in), {});
    return text.find(node + " stopped\n") != std::string::npos;
  }

 private:
  TempDir folder_;
  std::string store_ = folder_ / "store.db";
};

}  // namespace

TEST_CASE("supervise_anything: one node at a time runs the program") {
  World world;
  auto n1 = world.start_agent("n1");
  REQUIRE(world.wait_for_tick_of("n1"));
  REQUIRE(wait_until([&] { return world.store_has_cluster(); }, 120s));
  auto n2 = world.start_agent("n2");
  wait_for_text(*n2, "a secondary, and following a leader (n1)");

  // If the program is killed, the agent must start it again on the same node.
  const auto first = world.last();
  ::kill(first.pid, SIGKILL);
  REQUIRE(wait_until([&] { return world.last().pid != first.pid; }, 120s));
  CHECK(world.last().node == "n1");

  // If the agent is frozen, its keeper process must end the program before another node can start
  // its own.
  const auto second = world.last();
  world.freeze(*n1);
  REQUIRE(world.wait_for_tick_of("n2"));
  CHECK(wait_until([&] { return !runs(second.pid); }, 60s));
  n1->signal(SIGCONT);
  wait_for_text(*n1, "a secondary, and following a leader (n2)");

  // If the agent is killed, the keeper process must end the program in the same way.
  const auto third = world.last();
  n2->end(SIGKILL);
  REQUIRE(world.wait_for_tick_of("n1"));
  CHECK(wait_until([&] { return !runs(third.pid); }, 60s));

  // Start a new agent on n2, which joins again as a secondary. Then end the leader with SIGTERM. It
  // must end its program first, and the other node must take over without waiting until the lease
  // has expired.
  n2 = world.start_agent("n2");
  REQUIRE(wait_until(
      [&] {
        return n2->log().rfind("a secondary, and following a leader (n1)") >
               n2->log().rfind("waiting for the store");
      },
      120s));
  n1->signal(SIGTERM);
  REQUIRE(n1->wait(120s));
  CHECK(n1->status() == 0);
  CHECK(world.stopped_in_order("n1"));
  REQUIRE(world.wait_for_tick_of("n2"));
  CHECK(world.order() == std::vector<std::string>{"n1", "n2", "n1", "n2"});
  n2->signal(SIGTERM);
  REQUIRE(n2->wait(120s));
  CHECK(world.stopped_in_order("n2"));
}

TEST_CASE("supervise_anything: an agent that comes back does not run the program twice") {
  World world;
  auto agent = world.start_agent("n1");
  REQUIRE(world.wait_for_tick_of("n1"));
  REQUIRE(wait_until([&] { return world.store_has_cluster(); }, 120s));
  const auto before = world.last();
  agent->end(SIGKILL);
  agent = world.start_agent("n1");
  REQUIRE(wait_until([&] { return world.last().pid != before.pid; }, 120s));
  CHECK(wait_until([&] { return !runs(before.pid); }, 60s));
  // After the first line of the new program, the old program must not have written any more.
  std::vector<pid_t> pids;
  for (const auto& tick : world.ticks())
    if (pids.empty() || pids.back() != tick.pid) pids.push_back(tick.pid);
  CHECK(pids.size() == 2);
  agent->signal(SIGTERM);
  REQUIRE(agent->wait(120s));
  CHECK(world.stopped_in_order("n1"));
}
