// Tests of schedules in the format of cron, and of the jobs that process 1 of the container starts.
#include "common/system/schedule.hpp"

#include <doctest/doctest.h>
#include <stdlib.h>
#include <sys/wait.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "model/codec.hpp"

using namespace common;

namespace {

std::tm at(const char* text) {
  std::tm out{};
  REQUIRE(::strptime(text, "%Y-%m-%d %H:%M", &out) != nullptr);  // sets the weekday, too
  return out;
}

spilo::WallTime utc(const char* text) {
  const auto out = spilo::codec::parse_wall_time(text);
  REQUIRE(out);
  return *out;
}

}  // namespace

TEST_CASE("appliance: schedules, and the minutes that they match") {
  struct Row {
    const char* schedule;
    const char* time;
    bool matches;
  };
  // 2026-12-21 is a Monday.
  const Row rows[] = {
      {"* * * * *", "2026-12-21 13:37", true},
      {"0 1 * * *", "2026-12-21 01:00", true},
      {"0 1 * * *", "2026-12-21 01:01", false},
      {"0 1 * * *", "2026-12-21 13:00", false},
      {"*/15 * * * *", "2026-12-21 01:45", true},
      {"*/15 * * * *", "2026-12-21 01:50", false},
      {"5/20 * * * *", "2026-12-21 01:45", true},
      {"1,30-40/5 2-4 * * *", "2026-12-21 03:35", true},
      {"1,30-40/5 2-4 * * *", "2026-12-21 03:36", false},
      {"0 0 * dec Mon-Fri", "2026-12-21 00:00", true},
      {"0 0 * dec sat,sun", "2026-12-21 00:00", false},
      {"0 0 * * 7", "2026-12-20 00:00", true},
      {"0 0 * * 0", "2026-12-20 00:00", true},
      // If a schedule has both a day of the month and a weekday, it is enough that one of them
      // matches.
      {"0 0 1 * 1", "2026-12-21 00:00", true},
      {"0 0 1 * 1", "2026-12-01 00:00", true},
      {"0 0 1 * 1", "2026-12-02 00:00", false},
      {"@daily", "2026-12-21 00:00", true},
      {"@weekly", "2026-12-21 00:00", false},
      {"@reboot", "2026-12-21 00:00", false},
  };
  for (const auto& row : rows) {
    CAPTURE(row.schedule);
    CAPTURE(row.time);
    const auto schedule = Schedule::parse(row.schedule);
    REQUIRE(schedule);
    CHECK(schedule->matches(at(row.time)) == row.matches);
  }
  for (const char* wrong : {"",
                            "0 1 * *",
                            "0 1 * * * *",
                            "60 * * * *",
                            "* 24 * * *",
                            "* * 0 * *",
                            "* * * 13 *",
                            "* * * * 8",
                            "5-1 * * * *",
                            "*/0 * * * *",
                            "1, * * * *",
                            "x * * * *",
                            "@sometimes"}) {
    CAPTURE(wrong);
    CHECK(!Schedule::parse(wrong));
  }
}

TEST_CASE("appliance: the last scheduled time") {
  struct Row {
    const char* schedule;
    const char* now;
    const char* last;
  };
  const Row rows[] = {
      {"0 1 * * *", "2026-05-06 01:00:00Z", "2026-05-06 01:00:00Z"},
      {"0 1 * * *", "2026-05-06 00:59:59Z", "2026-05-05 01:00:00Z"},
      {"00 01 * * *", "2026-01-01 00:00:00Z", "2025-12-31 01:00:00Z"},
      {"*/20 8-10,22 * * *", "2026-05-06 12:00:00Z", "2026-05-06 10:40:00Z"},
      {"0 1 * * 7", "2026-05-06 12:00:00Z", "2026-05-03 01:00:00Z"},
      {"0 1 1 * 0", "2026-05-06 12:00:00Z", "2026-05-03 01:00:00Z"},
      {"0 1 1 * *", "2026-05-06 12:00:00Z", "2026-05-01 01:00:00Z"},
      {"0 0 29 2 *", "2026-05-06 12:00:00Z", "2024-02-29 00:00:00Z"},
  };
  for (const auto& row : rows) {
    CAPTURE(row.schedule);
    const auto times = Schedule::parse(row.schedule);
    REQUIRE(times);
    CHECK(times->last(utc(row.now)) == utc(row.last));
  }
  CHECK(!Schedule::parse("0 1 31 2 *")->last(utc("2026-05-06 12:00:00Z")));
  CHECK(!Schedule::parse("@reboot")->last(utc("2026-05-06 12:00:00Z")));
}

TEST_CASE("appliance: a line of a crontab") {
  const auto job = parse_crontab_line("  0 3 * * 1-5   date +\\%F > '/tmp/a b'");
  REQUIRE(job);
  CHECK(job->command == std::vector<std::string>{"/bin/sh", "-c", "date +%F > '/tmp/a b'"});
  CHECK(parse_crontab_line("@daily true"));
  CHECK(!parse_crontab_line("0 3 * * *"));
  CHECK(!parse_crontab_line("0 3 * * vacuumdb"));
}

TEST_CASE("appliance: jobs start once when they are due") {
  char directory[] = "/tmp/spilo-schedule-XXXXXX";
  REQUIRE(::mkdtemp(directory) != nullptr);
  const auto file = std::string(directory) + "/runs";
  const auto job = [&](const char* when) {
    return Job{
        "job", *Schedule::parse(when), {"/bin/sh", "-c", "echo \"$X\" >>" + file}, {{"X", when}}};
  };
  constexpr std::time_t start = 1'800'000'000 / 3600 * 3600;
  Scheduler jobs({job("* * * * *"), job("@reboot"), job("@yearly")}, start);
  // Starts the jobs that are due at `now`, waits until they have ended, and returns their output.
  const auto runs = [&](std::time_t now) {
    std::filesystem::remove(file);
    CHECK(jobs.start_due(now) == (60 - now % 60) * 1000);
    int status = 0;
    for (pid_t child = 0; (child = ::wait(&status)) > 0;) jobs.ended(child, status, now);
    std::ifstream in(file);
    return std::string(std::istreambuf_iterator<char>(in), {});
  };
  CHECK(runs(start + 10) == "@reboot\n");
  CHECK(runs(start + 59) == "");
  CHECK(runs(start + 60) == "* * * * *\n");
  CHECK(runs(start + 61) == "");
  CHECK(runs(start + 600) == "* * * * *\n");  // process 1 did not run for some minutes
  CHECK(runs(start + 300) == "");             // the clock was set back
  CHECK(runs(start + 660) == "* * * * *\n");
  CHECK(runs(start + 90 * 86400) == "* * * * *\n");  // the clock was set forward
  CHECK(runs(start) == "* * * * *\n");               // and back again
  jobs.stop();
  CHECK(jobs.start_due(start + 60) == -1);
  std::filesystem::remove_all(directory);
}
