// Tests how the agent recognises the end of a WAL archive. This process plays the startup process.
#include "../../libspilo/src/pg/wal/restore_calls.hpp"

#include <doctest/doctest.h>
#include <unistd.h>

#include <cstdio>

using namespace spilo;
using namespace std::chrono_literals;

namespace {

constexpr TimePoint began{1h};

// Asks `end` while a call of restore_command with these arguments runs.
bool is_reached_in_call(pg::ArchiveEnd& end, const std::string& arguments, TimePoint now) {
  auto* call = ::popen(("while echo; do :; done 2>&- # " + arguments).c_str(), "r");
  REQUIRE(call != nullptr);
  CHECK(std::fgetc(call) == '\n');
  const bool reached = end.is_reached(::getpid(), false, now);
  ::pclose(call);
  return reached;
}

int idle_steps(pg::ArchiveEnd& end) {
  int steps = 0;
  while (steps < 100 && !end.is_reached(::getpid(), false, began)) ++steps;
  return steps;
}

}  // namespace

TEST_CASE("an idle standby has reached the end of the archive after a second") {
  pg::ArchiveEnd end(began);
  for (int step = 0; step < 20; ++step) CHECK_FALSE(end.is_reached(::getpid(), true, began));
  CHECK(idle_steps(end) == 10);
  end.expect_replay();
  CHECK(idle_steps(end) == 20);
}

TEST_CASE("the fourth call for a segment shows the end of a slow archive") {
  pg::ArchiveEnd end(began);
  for (int call = 1; call <= 4; ++call) {
    CHECK_FALSE(is_reached_in_call(end, "2.history pg_wal/RECOVERYHISTORY", began));
    CHECK(is_reached_in_call(end, "7 pg_wal/RECOVERYXLOG", began) == (call == 4));
  }
}

TEST_CASE("only the first call for a file counts as progress") {
  for (const auto* arguments : {"7 pg_wal/RECOVERYXLOG", "2.history pg_wal/RECOVERYHISTORY"}) {
    CAPTURE(arguments);
    pg::ArchiveEnd end(began);
    CHECK_FALSE(is_reached_in_call(end, arguments, began + 20s));
    CHECK_FALSE(is_reached_in_call(end, arguments, began + 40s));
    CHECK_FALSE(end.stands_still(began + 49s));
    CHECK(end.stands_still(began + 50s));
  }
}
