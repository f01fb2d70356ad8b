// Tests how the agent recognises the end of a WAL archive. This process plays the startup process.
#include "pg/wal/restore_calls.hpp"

#include <doctest/doctest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>
#include <tuple>

#include "pg/wal/archive_misses.hpp"
#include "pg/wal/wal_files.hpp"
#include "support/child.hpp"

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

long uptime() {
  long seconds = 0;
  std::ifstream("/proc/uptime") >> seconds;
  return seconds;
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

TEST_CASE("while the leader changes the archive is asked once for a missing segment") {
  const test::TempDir data;
  std::filesystem::create_directory(data / "pg_wal");
  const auto reaches_archive = [&](const std::string& file, const std::string& result = "false") {
    const auto command = pg::archive_command_for(
        pg::checked_restore_command("touch called; " + result), file, "pg_wal/RECOVERYXLOG");
    const int status = std::system(("cd " + data.path() + "; " + command).c_str());
    CHECK((status == 0) == (result == "true"));
    return std::filesystem::remove(data / "called");
  };
  const std::string segment = "000000010000000000000005";
  const auto misses = data / "pg_wal/spilo.misses";
  CHECK(reaches_archive(segment));
  CHECK_FALSE(std::filesystem::exists(misses));

  // The notes last only for seconds, so each call gets a new end.
  const auto while_noting = [&](const std::string& file, const std::string& result = "false") {
    std::string notes;
    std::ifstream old(misses);
    std::getline(old, notes);
    notes.clear();
    std::getline(old, notes, '\0');
    std::ofstream(misses) << "until " << uptime() + 5 << '\n' << notes;
    return reaches_archive(file, result);
  };
  CHECK(while_noting(segment, "true"));
  CHECK(while_noting(segment, "exit 137"));  // a killed call shows nothing
  CHECK(while_noting(segment));
  CHECK_FALSE(while_noting(segment));
  for (int call = 0; call < 2; ++call) CHECK(while_noting("00000002.history"));

  // A late end is from another boot, or from another machine.
  for (const auto end : {uptime() - 1, uptime() + 3600}) {
    std::ofstream(misses) << "until " << end << '\n' << segment << '\n';
    CHECK(reaches_archive(segment));
    pg::note_archive_misses(data.path());
    CHECK(reaches_archive(segment));

    std::ofstream(misses) << "until " << end << '\n';
    pg::forget_old_archive_misses(data.path());
    CHECK_FALSE(std::filesystem::exists(misses));
  }
}

TEST_CASE("a standby needs no program to skip a known miss or a hidden history file") {
  const test::TempDir data;
  std::filesystem::create_directory(data / "pg_wal");
  const std::string segment = "000000020000000000000005";
  std::ofstream(data / pg::next_timeline_file) << "00000003";
  const auto reaches_archive = [&](const std::string& file) {
    pg::note_archive_misses(data.path(), segment);
    const auto command = pg::archive_command_for(
        pg::restore_command_for_standby(": >called"), file, "pg_wal/RECOVERYXLOG");
    std::ignore = std::system(("cd " + data.path() + "; PATH=/none; " + command).c_str());
    return std::filesystem::remove(data / "called");
  };
  CHECK_FALSE(reaches_archive(segment));
  CHECK_FALSE(reaches_archive("00000003.history"));
  CHECK(reaches_archive("00000002.history"));
}
