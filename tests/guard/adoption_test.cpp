// Tests how an agent that starts finds the guard of an earlier run, or of another agent.
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <cstddef>
#include <fstream>

#include "guard/earlier_guard.hpp"
#include "guard/fixture.hpp"
#include "guard/guard_page.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace spilo::test::fake;

namespace {

void pose_as_other_version(int guard) {
  const int page = ::open(("/proc/" + std::to_string(guard) + "/fd/3").c_str(), O_RDWR | O_CLOEXEC);
  const std::uint32_t first_release = 0;
  const auto place = offsetof(guard::GuardPage, revision);
  REQUIRE(::pwrite(page, &first_release, sizeof first_release, place) == sizeof first_release);
  ::close(page);
}

}  // namespace

TEST_CASE_FIXTURE(Fixture, "an agent that comes back in time adopts the guard, deadline and all") {
  auto agent = start_agent(lease, 100ms);
  const int theirs = guard_pid;
  agent->end(SIGKILL);
  const auto end_of_lease = clock.now() + lease;

  auto guard = make_guard();
  CHECK(guard->pid() == theirs);
  CHECK(guard->deadline() > clock.now());
  CHECK(guard->deadline() <= end_of_lease);
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  wait_for(end_of_lease + 200ms);
  CHECK(server.acts());
  CHECK(guard->fired() == 0);

  // Now the guard has neither a deadline nor an agent, so it must end.
  REQUIRE(ok(guard->stand_down()));
  guard.reset();
  CHECK(wait_until([&] { return !runs(guard_pid); }, patience));
}

TEST_CASE_FIXTURE(Fixture, "a guard that dies before its adoption is replaced, with its deadline") {
  GuardOptions options;
  options.data_dir = server.data_dir();
  options.ready_limit = patience;
  CHECK(EarlierGuard(io.get_executor(), options).duty().deadline == TimePoint{});
  const auto deadline = clock.now() + 60s;
  REQUIRE(ok(make_guard()->hold_until(deadline)));
  auto earlier = std::make_unique<EarlierGuard>(io.get_executor(), options);
  CHECK(earlier->duty().deadline == deadline);

  const auto kill_guard = [&] {
    ::kill(guard_pid, SIGKILL);
    REQUIRE(wait_until([&] { return !runs(guard_pid); }, patience));
  };
  // The second round kills the replacement.
  for (int round = 0; round < 2; ++round) {
    kill_guard();
    io.poll();
    CHECK(make_guard()->deadline() == deadline);
  }
  kill_guard();
  earlier.reset();  // the executor has not reported this death
  const auto adopted = make_guard();
  CHECK(adopted->deadline() == deadline);
  CHECK(ok(adopted->stand_down()));
}

TEST_CASE_FIXTURE(Fixture,
                  "the server ends at the deadline of a guard that fails before its adoption") {
  GuardOptions options;
  options.data_dir = server.data_dir();
  options.ready_limit = patience;
  auto first = make_guard();
  first->watch_server(guard::postmaster_pid(server.data_dir().c_str()));
  REQUIRE(ok(first->hold_until(clock.now() + 2s)));
  first.reset();
  const auto elsewhere = server.data_dir() + ".moved";
  std::filesystem::rename(server.data_dir(), elsewhere);
  int signal = SIGKILL;
  SUBCASE("the guard is killed") {}
  SUBCASE("no other guard starts") {
    options.program = "/bin/false";
  }
  SUBCASE("the guard is frozen") {
    signal = SIGSTOP;
  }
  bool has_begun = false;
  SUBCASE("the guard is killed while it ends the server") {
    has_begun = true;
  }
  const EarlierGuard earlier(io.get_executor(), options);
  std::fstream page("/proc/" + std::to_string(guard_pid) + "/fd/3");
  ::kill(guard_pid, signal);
  if (has_begun) {
    page.seekp(offsetof(guard::GuardPage, deadline_ns));
    page.write(reinterpret_cast<const char*>(&guard::deadline_passed),
               sizeof guard::deadline_passed)
        .flush();
  }
  CHECK(wait_until(
      [&] {
        io.poll();
        return !guard::server_processes_exist(elsewhere.c_str());
      },
      patience));
  if (signal == SIGSTOP) ::kill(guard_pid, SIGCONT);
}

TEST_CASE_FIXTURE(Fixture, "an inherited deadline stays in force until a guard starts") {
  GuardOptions options;
  options.data_dir = server.data_dir();
  options.ready_limit = patience;
  options.program = server.data_dir() + ".program";
  ProcessGuard guard(io.get_executor(), options);
  auto deadline = clock.now() + 60s;
  guard.inherit({.deadline = deadline});
  CHECK(guard.ensure().has_error());
  SUBCASE("a later limit") {
    CHECK(ok(guard.hold_no_longer_than(deadline + 1s)));
  }
  SUBCASE("a renewed lease") {
    deadline += 1s;
    CHECK(guard.hold_until(deadline).has_error());
  }
  SUBCASE("the server is no primary") {
    deadline = {};
    CHECK(ok(guard.stand_down()));
  }
  CHECK(guard.deadline() == deadline);
  std::filesystem::create_symlink(*find_guard_program(), options.program);
  REQUIRE(ok(guard.ensure()));
  guard_pid = guard.pid();
  CHECK(guard.deadline() == deadline);
  CHECK(ok(guard.stand_down()));
}

TEST_CASE_FIXTURE(Fixture, "an adopted guard keeps its deadline without a call of the new agent") {
  const auto begun = clock.now();
  auto agent = start_agent(lease, 100ms);
  agent->end(SIGKILL);
  const auto end_of_lease = clock.now() + lease;
  auto guard = make_guard();  // no other call of the new agent is needed
  CHECK(in_time(overrun(end_of_lease)));
  CHECK(not_early(server.last_act() - (begun + lease)));
}

// An upgrade can leave the guard of the old version beside a running server, if the agent was killed.
TEST_CASE_FIXTURE(Fixture,
                  "an agent replaces the guard of another version, and keeps its deadline") {
  auto agent = start_agent(lease, 100ms);
  const int old = guard_pid;
  pose_as_other_version(old);
  GuardOptions options;
  options.data_dir = server.data_dir();
  CHECK(ProcessGuard(io.get_executor(), options).ensure().error().is(errc::conflict));
  CHECK(runs(old));

  agent->end(SIGKILL);
  const auto end_of_lease = clock.now() + lease;
  auto guard = make_guard();
  CHECK(guard->pid() != old);
  CHECK(wait_until([&] { return !runs(old); }, patience));
  CHECK(guard->deadline() <= end_of_lease);
  CHECK(on_time(overrun(guard->deadline())));
}

TEST_CASE_FIXTURE(Fixture, "the replacement of another version's guard ends a moved server") {
  auto guard = make_guard();
  const int old = guard_pid;
  guard->watch_server(guard::postmaster_pid(server.data_dir().c_str()));
  REQUIRE(ok(guard->hold_until(clock.now() + 1h)));
  guard.reset();
  pose_as_other_version(old);
  const auto elsewhere = server.data_dir() + ".moved";
  std::filesystem::rename(server.data_dir(), elsewhere);

  guard = make_guard();
  REQUIRE(wait_until([&] { return !runs(old); }, patience));
  REQUIRE(ok(guard->hold_no_longer_than(clock.now())));
  CHECK(wait_until([&] { return !guard::server_processes_exist(elsewhere.c_str()); }, patience));
  guard::end_server(elsewhere.c_str());
}

TEST_CASE_FIXTURE(Fixture, "an agent that names the data directory by a link adopts its guard") {
  auto agent = start_agent(5s, 100ms);
  const int theirs = guard_pid;
  agent->end(SIGKILL);
  std::filesystem::create_directory_symlink(server.data_dir(), dir / "link");
  GuardOptions options;
  options.data_dir = dir / "link";
  ProcessGuard guard(io.get_executor(), options);
  REQUIRE(ok(guard.ensure()));
  CHECK(guard.pid() == theirs);
}

TEST_CASE_FIXTURE(
    Fixture,
    "the data directory's path may end with a slash, and its agent may hold a lock on it") {
  const int lock = ::open(server.data_dir().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  REQUIRE(::flock(lock, LOCK_EX | LOCK_NB) == 0);
  GuardOptions options;
  options.data_dir = server.data_dir() + "/";
  options.ready_limit = patience;
  ProcessGuard guard(io.get_executor(), options);
  CHECK(ok(guard.ensure()));
  ::close(lock);
}

TEST_CASE_FIXTURE(Fixture, "an agent adopts its guard while a program locks the parent directory") {
  auto agent = start_agent(60s, 100ms);
  const int theirs = guard_pid;
  agent->end(SIGKILL);
  const int lock = ::open((server.data_dir() + "/..").c_str(), O_RDONLY | O_CLOEXEC);
  REQUIRE(::flock(lock, LOCK_EX) == 0);
  const auto guard = make_guard();
  ::close(lock);
  CHECK(guard->pid() == theirs);
  REQUIRE(ok(guard->stand_down()));
}

TEST_CASE_FIXTURE(Fixture, "a guard starts although it inherits no standard streams") {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO}) ::fcntl(stream, F_SETFD, FD_CLOEXEC);
  const auto guard = make_guard();
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO}) ::fcntl(stream, F_SETFD, 0);
  CHECK(guard->alive());
}

TEST_CASE_FIXTURE(Fixture, "two agents on one data directory: the second is refused") {
  auto agent = start_agent(5s, 100ms);
  GuardOptions options;
  options.data_dir = server.data_dir();
  ProcessGuard guard(io.get_executor(), options);
  const auto refused = guard.ensure();
  REQUIRE(!refused.has_value());
  CHECK(refused.error().is(errc::conflict));
  CHECK(refused.error().detail().find(std::to_string(agent->pid())) != std::string::npos);
  CHECK(!guard.hold_until(clock.now() + 1s).has_value());
  CHECK(server.acts());
}

// systemd does this at each start of a service with PrivateUsers=yes. The agent then can't open the
// page of the guard that its previous run has left.
TEST_CASE_FIXTURE(Fixture, "an agent in a new user namespace replaces the guard of its last run") {
  const auto start = [&](const char* log) {
    auto agent = std::make_unique<Process>(std::vector<std::string>{"unshare",
                                                                    "--user",
                                                                    "--map-root-user",
                                                                    GUARD_AGENT,
                                                                    server.data_dir(),
                                                                    "600000",
                                                                    "100"},
                                           dir / log);
    const auto ready = [&] { return agent->log().find("ready ") != std::string::npos; };
    REQUIRE(wait_until([&] { return !agent->running() || ready(); }, patience));
    guard_pid = ready() ? std::atoi(agent->log().c_str() + agent->log().find("ready ") + 6) : 0;
    return agent;
  };
  auto first = start("first.log");
  if (guard_pid == 0) {
    MESSAGE("skipped: no user namespace may be created here");
    return;
  }
  const int old = guard_pid;
  first->end(SIGKILL);
  auto second = start("second.log");
  REQUIRE(guard_pid != 0);
  CHECK(guard_pid != old);
  CHECK(wait_until([&] { return !runs(old); }, patience));
  CHECK(runs(guard_pid));
  second->end(SIGKILL);
  ::kill(guard_pid, SIGKILL);
}

TEST_CASE_FIXTURE(Fixture, "a guard in another container is left alone, whatever its path") {
  std::vector<std::string> command{
      "unshare", "--user", "--map-root-user", "--kill-child", "--fork"};
  std::string prepare = "true";
  SUBCASE("it does not see the processes here") {
    command.insert(command.end(), {"--pid", "--mount-proc"});
  }
  SUBCASE("its path leads to another directory") {
    command.emplace_back("--mount");
    std::filesystem::create_directory(dir / "other");
    prepare = "mount --bind " + (dir / "other") + " " + server.data_dir();
  }
  const auto script = prepare + " && exec " GUARD_AGENT " " + server.data_dir() + " 5000 100";
  command.insert(command.end(), {"sh", "-c", script});
  Process container(command, dir / "container.log");
  REQUIRE(wait_until(
      [&] { return !container.running() || container.log().find("ready ") != std::string::npos; },
      patience));
  if (!container.running()) {
    MESSAGE("skipped: no namespaces here: " << container.log());
    return;
  }
  auto guard = make_guard();
  const auto deadline = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(on_time(overrun(deadline)));
  CHECK(container.running());
}

TEST_CASE_FIXTURE(Fixture, "only the server that the agent has seen listening outlives the agent") {
  auto guard = make_guard();
  REQUIRE(ok(guard->hold_until(clock.now() + 3 * patience)));
  guard->note_listener(guard::postmaster_pid(server.data_dir().c_str()));
  guard.reset();
  CHECK_FALSE(server.ended(300ms));

  guard = make_guard();
  REQUIRE(guard::end_server(server.data_dir().c_str()).complete());
  server.start();
  guard.reset();
  CHECK(server.ended(patience));

  server.launch();  // as a wrapper script does, some time after the agent has started it
  CHECK(server.ended(patience));
  CHECK(ok(make_guard()->stand_down()));
}
