#include "pg/base/command.hpp"

#include <doctest/doctest.h>

#include <set>

#include "os/host_programs.hpp"
#include "os/spawn.hpp"
#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// The ids of all processes whose command line contains `word`.
std::set<int> with_argument(const std::string& word) {
  std::set<int> out;
  for (const auto& entry : std::filesystem::directory_iterator("/proc")) {
    const int pid = std::atoi(entry.path().filename().c_str());
    if (pid > 0 && slurp(entry.path() / "cmdline").find(word) != std::string::npos) out.insert(pid);
  }
  return out;
}

}  // namespace

TEST_CASE("run_program: a process that reaps all children gets no false success") {
  Bench bench;
  const auto how = [&](const std::string& script) {
    pg::Command command("sh");
    command.arg("-c").arg(script);
    const auto end = run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + 1min));
    return end.has_value() ? end->how() + ": " + end->last_words() : "error";
  };
  const auto before = ::signal(SIGCHLD, SIG_IGN);
  CHECK(how("exit 1") == "error");
  CHECK(how("echo no; exit 3") == "exit status 3: no");
  CHECK(how("echo \"$0\"; [ ! -e /proc/$$/fd/3 ]") == "exit status 0: sh");
  CHECK(how("kill -TERM $$").starts_with("signal 15"));
  CHECK(how("kill -KILL $PPID").starts_with("signal 9"));
  ::signal(SIGCHLD, before);
  host_may_reap() = false;
}

TEST_CASE("run_program: status, output, limits, deadline") {
  Bench bench;
  const auto shell = [&](const std::string& script, Duration limit) {
    pg::Command command("sh");
    command.arg("-c").arg(script);
    return run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + limit));
  };
  // No output may be lost, even if the program ends just after its last line.
  for (int i = 0; i < 100; ++i) {
    const auto outcome = shell("echo first; echo last >&2; exit 3", 30s);
    REQUIRE(outcome.has_value());
    REQUIRE(outcome->how() == "exit status 3");
    REQUIRE(outcome->output == "first\nlast\n");
  }
  const auto large = shell("head -c 1000000 /dev/zero | tr '\\0' x; echo; echo end", 30s);
  REQUIRE(large.has_value());
  CHECK(large->output.size() < 200'000);
  CHECK(large->last_words() == "end");
  // At the deadline, the program and all processes that it has started are ended.
  const auto begin = steady();
  bool heard = false;
  pg::Command sleeper("sh");
  sleeper.arg("-c").arg("echo begun; sleep 100 & sleep 100");
  const auto late = run(bench.io,
                        pg::run_program(
                            bench.clock,
                            sleeper,
                            bench.clock.now() + 20ms,
                            [&](std::string_view) { heard = true; },
                            [&](pid_t) { return bench.clock.now() + (heard ? 0ms : 20ms); }));
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  CHECK(late.error().text().find("begun") != std::string::npos);
  CHECK(ms_since(begin) < 50'000);
  // The program ends, but its child keeps the pipe open. The result does not wait for the child.
  const auto daemon = shell("sleep 100 & exit 0", 30s);
  REQUIRE(daemon.has_value());
  CHECK(ms_since(begin) < 90'000);
  // A program that never stops writing is ended at the deadline, too.
  const auto babbling = steady();
  const auto never_silent = shell("yes", 300ms);
  REQUIRE(never_silent.has_error());
  CHECK(never_silent.error().is(errc::timed_out));
  CHECK(ms_since(babbling) < 50'000);
  pg::Command missing("/nowhere/program");
  const auto failed = run(bench.io, pg::run_program(bench.clock, missing, bench.clock.now() + 5s));
  CHECK(failed.error().is(errc::command_failed));
}

TEST_CASE("run_program ends the whole process tree, including processes that left the session") {
  Bench bench;
  const auto mark = std::to_string(86'400 + ::getpid());
  pg::Command command("sh");
  command.arg("-c").arg("setsid sh -c 'sleep " + mark + "; true' & sleep " + mark + "; true");
  std::set<int> seen;
  const auto more_time = [&](pid_t) {
    seen = with_argument(mark);
    // Wait for four processes: two `sleep`, and the shell of each.
    return seen.size() >= 4 ? bench.clock.now() : bench.clock.now() + 20ms;
  };
  const auto late =
      run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + 20ms, {}, more_time));
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  CHECK(seen.size() >= 4);
  CHECK(wait_until([&] { return with_argument(mark).empty(); }, 60s));
}

TEST_CASE("a copy program may run for as long as it makes progress") {
  Bench bench;
  const auto lasts = [&](std::vector<std::string> argv, Duration limit, Duration stall = 1500ms) {
    pg::Command command;
    command.argv = std::move(argv);
    pg::Patience patience(bench.clock, stall, stall, limit);
    const auto begin = steady();
    const auto outcome = run(bench.io,
                             pg::run_program(
                                 bench.clock,
                                 command,
                                 patience.deadline(),
                                 [&](std::string_view piece) { patience.heard(piece); },
                                 [&](pid_t program) { return patience.more_time(program); }));
    const bool timed_out = outcome.has_error() && outcome.error().is(errc::timed_out);
    return std::pair(timed_out, ms_since(begin));
  };
  // A program that writes nothing and uses no CPU is ended after `stall`, long before `limit`.
  const auto silent = lasts({"sleep", "100"}, 50s);
  CHECK(silent.first);
  CHECK(silent.second < 30'000);
  const auto same_words = lasts({"sh", "-c", "while echo same; do sleep 0.3; done"}, 50s);
  CHECK(same_words.first);
  CHECK(same_words.second < 40'000);
  // A program that keeps writing new lines may run for longer than `stall`, even if a wrapper has
  // started it.
  const auto news =
      lasts({"sh", "-c", "sh -c 'for i in 1 2 3 4 5 6 7 8 9; do echo $i; sleep 0.7; done'; true"},
            50s,
            5s);
  CHECK_FALSE(news.first);
  CHECK(news.second > 5000);
  // A program can also be silent because it computes or waits for a slow disk, as pg_basebackup
  // does when it writes its files to the disk at the end of a copy. Such a program may run until
  // `limit`. The two programs of this test never end by themselves, so they are ended at `limit`.
  const auto busy = lasts({"sh", "-c", "sh -c 'while :; do :; done'; true"}, 4s);
  CHECK(busy.first);
  CHECK(busy.second >= 3900);
  const auto disk = lasts({"sh", "-c", std::string(ODD_PROCESS) + " disk; true"}, 4s);
  CHECK(disk.first);
  CHECK(disk.second >= 3900);
}

TEST_CASE("libpq's variables do not override the configuration, but scripts get them") {
  Bench bench;
  ::setenv("PGHOST", "elsewhere", 1);
  ::setenv("PGPASSWORD", "wrong", 1);
  ::setenv("PGSSLMODE", "prefer", 1);
  const auto gets = [&](bool logs_in, bool has_password, const std::string& variable) {
    pg::Command command("env");
    command.logs_in = logs_in;
    command.has_password = has_password;
    command.env("PGOPTIONS", "-c statement_timeout=0");
    const auto outcome =
        run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + 30s));
    REQUIRE(outcome.has_value());
    return ("\n" + outcome->output).find("\n" + variable + "\n") != std::string::npos;
  };
  const auto check = [&] {
    CHECK_FALSE(gets(true, true, "PGHOST=elsewhere"));
    CHECK_FALSE(gets(true, true, "PGPASSWORD=wrong"));
    CHECK(gets(true, false, "PGPASSWORD=wrong"));  // the only password
    CHECK(gets(true, true, "PGSSLMODE=prefer"));
    CHECK(gets(true, true, "PGOPTIONS=-c statement_timeout=0"));
    CHECK(gets(false, false, "PGHOST=elsewhere"));
    CHECK(gets(false, false, "PGPASSWORD=wrong"));
  };
  check();
  pg::hide_libpq_variables();
  CHECK(std::getenv("PGHOST") == nullptr);
  check();
  ::unsetenv("PGPASSWORD");
  ::unsetenv("PGSSLMODE");
}

TEST_CASE("command_words") {
  const auto split = [](const char* text) { return *command_words(text); };
  CHECK(split("a  'b c' \"d \\\" e\" f\\ g ''") ==
        std::vector<std::string>{"a", "b c", "d \" e", "f g", ""});
  CHECK(split("").empty());
  CHECK_FALSE(command_words("a 'b").has_value());
}

TEST_CASE("a script that can't run is explained") {
  Bench bench;
  const auto script = bench.directory / "script";
  for (const auto& [text, problem] : {std::pair("#!/bin/sh\r\ntrue\r\n", "Windows line ends"),
                                      {"#!/usr/bin/env sh\r\ntrue\r\n", "Windows line ends"},
                                      {"\xEF\xBB\xBF#!/bin/sh\nfalse\n", "byte order mark"},
                                      {"#!/nowhere/sh\n", "the interpreter /nowhere/sh"}}) {
    std::ofstream(script) << text;
    REQUIRE(::chmod(script.c_str(), 0700) == 0);
    pg::Command shell("/bin/sh");
    shell.arg("-c").arg(script + " argument");
    for (const auto& command : {pg::Command(script), shell}) {
      const auto ran =
          run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + 60s));
      const auto said = ran.has_error() ? ran.error().text() : ran->last_words();
      INFO(said);
      CHECK(said.find(problem) != std::string::npos);
    }
  }
}
