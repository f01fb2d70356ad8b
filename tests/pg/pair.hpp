// A primary and its replica, for tests with real servers.
#pragma once

#include <fmt/format.h>
#include <signal.h>

#include <algorithm>
#include <sstream>
#include <vector>

#include "pg/node.hpp"

namespace spilo::test {

inline bool has_old_directory(const Node& node) {
  const auto parent = std::filesystem::path(node.options.data_dir).parent_path();
  for (const auto& entry : std::filesystem::directory_iterator(parent))
    if (entry.path().string().starts_with(node.options.data_dir + ".old-")) return true;
  return false;
}

// Two nodes: a primary with a table, and its streaming replica.
struct Pair {
  explicit Pair(Bench& bench) : a(bench, "n1"), b(bench, "n-2") {
    REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
    REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
    REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
    REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  }
  // Waits until the replica has replayed all WAL that the primary has written so far.
  void catch_up() {
    const auto target = a.observe().flushed;
    REQUIRE(b.observe_until([&](const NodeView& v) { return v.replayed >= target; }));
  }
  // Kills the primary when the replica has all of its WAL. The primary's own processes can write
  // WAL at any time, for example the checkpointer and autovacuum. So they are stopped before the
  // last row is inserted. No query follows on the primary, because a query can write WAL, too.
  void crash_without_a_loss() {
    for (int row = 1; row <= 5; ++row) {
      const auto stopped = stop_own_writers();
      const auto inserted = a.sql(fmt::format("INSERT INTO t VALUES ({})", row));
      if (inserted.has_value()) {
        const auto seen = fmt::format("SELECT count(*) FROM t WHERE i = {}", row);
        REQUIRE(b.observe_until([&](const NodeView&) { return b.value(seen) == "1"; }));
        REQUIRE(a.controller->kill_now().has_value());
        return;
      }
      // The insertion needs a lock that one of the stopped processes holds. Continue these
      // processes and try again.
      for (const auto pid : stopped) ::kill(pid, SIGCONT);
      REQUIRE_OK(a.sql("TRUNCATE t"));
    }
    FAIL("the primary takes no row while its own processes stand still");
  }
  // Stops all children of the primary's postmaster, except those that send WAL. Returns their
  // process ids.
  std::vector<int> stop_own_writers() const {
    const auto postmaster = guard::postmaster_pid(a.options.data_dir.c_str());
    REQUIRE(postmaster > 0);
    std::vector<int> stopped;
    for (bool found = true; found;) {  // the postmaster may have started one more meanwhile
      found = false;
      std::istringstream children(slurp(fmt::format("/proc/{0}/task/{0}/children", postmaster)));
      for (int pid = 0; children >> pid;) {
        if (std::ranges::find(stopped, pid) != stopped.end()) continue;
        const auto title = slurp(fmt::format("/proc/{}/cmdline", pid));
        if (title.find("walsender") != std::string::npos || ::kill(pid, SIGSTOP) != 0) continue;
        stopped.push_back(pid);
        found = true;
      }
    }
    REQUIRE(stopped.size() >= 4);
    for (const auto pid : stopped)  // a process may also have ended, like the last session
      REQUIRE(wait_until(
          [&] { return std::string_view("TZX?").find(state_of(pid)) != std::string_view::npos; },
          std::chrono::seconds(60)));
    return stopped;
  }
  Node a;
  Node b;
};

}  // namespace spilo::test
