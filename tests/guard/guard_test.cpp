// Tests how the guard ends a server, and how it is replaced.
#include <linux/filter.h>
#include <linux/fs.h>
#include <linux/seccomp.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <bit>
#include <cstddef>
#include <cstdio>

#include "guard/fixture.hpp"
#include "support/no_free_descriptor.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace spilo::test::fake;

namespace {

// A small file system that can be made to hang. Only root can create one.
class HangingDisk {
 public:
  explicit HangingDisk(const TempDir& dir) : path_(dir / "mount") {
    const auto image = dir / "disk";
    std::filesystem::create_directory(path_);
    const auto make = "truncate -s 16M " + image + " && mkfs.ext4 -q " + image +
                      " && mount -o loop " + image + " " + path_;
    usable_ = ::geteuid() == 0 && std::system(("(" + make + ") 2>/dev/null").c_str()) == 0;
  }
  ~HangingDisk() {
    if (!usable_) return;
    hang(false);
    const auto gone = [&] { return ::umount(path_.c_str()) == 0; };
    CHECK(wait_until(gone, patience));
  }
  bool usable() const { return usable_; }
  const std::string& path() const { return path_; }
  void hang(bool on) {
    const int fd = ::open(path_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    ::ioctl(fd, on ? FIFREEZE : FITHAW, 0);
    ::close(fd);
  }

 private:
  std::string path_;
  bool usable_ = false;
};

// Stops a process as a debugger does, so that only SIGKILL still has an effect on it. Returns false
// if this machine does not allow that.
bool hold_still(int pid) {
  if (::ptrace(PTRACE_SEIZE, pid, nullptr, nullptr) != 0) {
    MESSAGE("skipped: no process may be traced here");
    return false;
  }
  REQUIRE(::ptrace(PTRACE_INTERRUPT, pid, nullptr, nullptr) == 0);
  REQUIRE(::waitpid(pid, nullptr, __WALL) == pid);
  return true;
}

// Lets the kernel end this process when it tries to send SIGKILL through a process descriptor.
bool die_at_first_kill() {
  constexpr std::uint32_t low_half = std::endian::native == std::endian::little ? 0 : 4;
  sock_filter steps[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_send_signal, 0, 3),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, args) + 8 + low_half),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SIGKILL, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  const sock_fprog filter{static_cast<unsigned short>(std::size(steps)), steps};
  return ::prctl(PR_SET_DUMPABLE, 0) == 0 && ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
         ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

void print(const char* what, Duration value) {
  std::printf("%s: %.2f ms\n", what, static_cast<double>(value.count()) / 1e6);
}

}  // namespace

TEST_CASE_FIXTURE(Fixture, "the guard ends every process of the server when its deadline passes") {
  auto guard = make_guard();
  const auto far = clock.now() + 60s;
  REQUIRE(ok(guard->hold_until(far)));
  CHECK(guard->deadline() == far);
  const auto deadline = clock.now() + 200ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  const auto late = overrun(deadline);
  print("deadline passed, the last process of 13 acted after it for", late);
  CHECK(on_time(late));
  CHECK(wait_until([&] { return guard->fired() == 1; }, patience));
  CHECK(guard->deadline() == TimePoint());
  // The guard must report the end of the server in a log beside the data directory.
  const std::string log = server.data_dir() + ".guard.log";
  const auto reported = [&] {
    std::ifstream in(log);
    const std::string text(std::istreambuf_iterator<char>(in), {});
    return text.find("ended PostgreSQL in " + server.data_dir()) != std::string::npos;
  };
  CHECK(wait_until(reported, patience));
}

TEST_CASE_FIXTURE(Fixture, "moving the deadline keeps the server alive") {
  auto guard = make_guard();
  const auto begun = clock.now();
  while (clock.now() < begun + lease + 200ms) {
    REQUIRE(ok(guard->hold_until(clock.now() + lease)));
    wait_for(clock.now() + 40ms);
  }
  CHECK(server.acts());
  CHECK(guard->fired() == 0);
  // The latest deadline must have an effect, but not the earlier ones.
  const auto deadline = guard->deadline();
  const auto late = overrun(deadline);
  CHECK(on_time(late));
}

TEST_CASE_FIXTURE(Fixture, "a deadline that comes nearer wakes the guard") {
  auto guard = make_guard();
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  wait_for(clock.now() + 50ms);
  const auto deadline = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(on_time(overrun(deadline)));
}

TEST_CASE_FIXTURE(Fixture, "a deadline that has passed already ends the server at once") {
  auto guard = make_guard();
  const auto asked = clock.now();
  REQUIRE(ok(guard->hold_until(TimePoint(Duration(0)))));
  CHECK(on_time(overrun(asked)));
}

TEST_CASE_FIXTURE(Fixture, "the reports name a delay only if the time of the deadline is known") {
  bool known = false;
  SUBCASE("known") {
    known = true;
  }
  SUBCASE("unknown") {}
  std::string agent_log;
  auto guard = make_guard(
      Logger(LogLevel::error, [&](LogLevel, std::string_view text) { agent_log += text; }));
  REQUIRE(ok(guard->hold_until(known ? clock.now() : TimePoint(Duration(1)))));
  std::string guard_log;
  const auto reported = [&] {
    std::ifstream in(server.data_dir() + ".guard.log");
    guard_log.assign(std::istreambuf_iterator<char>(in), {});
    return guard_log.find("processes left") != std::string::npos && guard_log.ends_with('\n');
  };
  REQUIRE(wait_until(reported, patience));
  REQUIRE(ok(guard->ensure()));
  REQUIRE(agent_log.find("processes left") != std::string::npos);
  CHECK((agent_log.find("after the deadline") != std::string::npos) == known);
  CHECK((guard_log.find("after the deadline") != std::string::npos) == known);
}

TEST_CASE_FIXTURE(Fixture, "a deadline at which no server runs is not reported as an end") {
  std::string agent_log;
  auto guard = make_guard(
      Logger(LogLevel::error, [&](LogLevel, std::string_view text) { agent_log += text; }));
  REQUIRE(guard::end_server(server.data_dir().c_str()).complete());
  REQUIRE(ok(guard->hold_until(clock.now())));
  REQUIRE(wait_until([&] { return guard->deadline() == TimePoint(); }, patience));
  // The guard has finished its round when it sleeps again.
  const auto sleeps = [&] {
    std::string id, name, state;
    std::ifstream("/proc/" + std::to_string(guard_pid) + "/stat") >> id >> name >> state;
    return state == "S";
  };
  REQUIRE(wait_until(sleeps, patience));
  REQUIRE(ok(guard->ensure()));
  CHECK(guard->fired() == 0);
  CHECK(agent_log.empty());
  CHECK(!std::filesystem::exists(server.data_dir() + ".guard.log"));

  // A server that starts after the deadline is ended, and that is reported.
  server.launch();
  REQUIRE(wait_until([&] { return guard->fired() > 0; }, patience));
  REQUIRE(ok(guard->ensure()));
  CHECK(agent_log.find("it ended PostgreSQL") != std::string::npos);
}

TEST_CASE_FIXTURE(Fixture, "a renewal continues a guard that was stopped") {
  auto guard = make_guard();
  const int pid = guard->pid();
  // Test a guard that sleeps until its deadline, and a guard that sleeps without a deadline.
  bool armed = false;
  SUBCASE("armed") {
    armed = true;
  }
  SUBCASE("not armed") {}
  if (armed) REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  wait_for(clock.now() + 50ms);
  REQUIRE(::kill(pid, SIGSTOP) == 0);
  REQUIRE(wait_until([&] { return state_of(pid) == 'T'; }, patience));
  // This renewal must continue the stopped guard immediately.
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  CHECK(wait_until([&] { return state_of(pid) != 'T'; }, patience));
  CHECK(guard->pid() == pid);
  CHECK(server.acts());
  const auto deadline = clock.now() + 300ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(on_time(overrun(deadline)));
}

TEST_CASE_FIXTURE(Fixture, "a guard that was late because the machine slept is not replaced") {
  auto guard = make_guard();
  const int pid = guard->pid();
  const auto wakes = clock.now() + lease;
  REQUIRE(ok(guard->hold_until(wakes)));
  wait_for(clock.now() + 50ms);
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  // Stop the guard until its first deadline has passed. This simulates a suspended machine on which
  // the agent wakes up before the guard.
  if (!hold_still(pid)) return;
  wait_for(wakes + 6s);
  CHECK(ok(guard->hold_until(clock.now() + 60s)));
  // Renew again before the guard has run.
  CHECK(ok(guard->hold_until(clock.now() + 60s)));
  REQUIRE(::ptrace(PTRACE_DETACH, pid, nullptr, nullptr) == 0);
  CHECK(guard->pid() == pid);
  // The guard must still end the server at its deadline.
  const auto deadline = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(on_time(overrun(deadline)));
}

TEST_CASE_FIXTURE(Fixture, "a guard that had only one deadline does not seem to hang later") {
  std::string warnings;
  auto guard = make_guard(
      Logger(LogLevel::warning, [&](LogLevel, std::string_view text) { warnings += text; }));
  const auto sleeps = [&] { return state_of(guard->pid()) == 'S'; };
  REQUIRE(wait_until(sleeps, patience));
  const auto deadline = clock.now() + 3s;
  REQUIRE(ok(guard->hold_until(deadline)));
  REQUIRE(wait_until(sleeps, patience));
  REQUIRE(ok(guard->stand_down()));
  wait_for(deadline + 200ms);
  REQUIRE(wait_until(sleeps, patience));
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  CHECK_MESSAGE(warnings.find("may hang") == std::string::npos, warnings);
}

TEST_CASE_FIXTURE(Fixture, "a guard that hangs is replaced") {
  auto guard = make_guard();
  const int pid = guard->pid();
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  wait_for(clock.now() + 50ms);
  if (!hold_still(pid)) return;
  REQUIRE(ok(guard->hold_until(clock.now() + 50s)));
  const auto give_up = clock.now() + patience;
  while (guard->hold_until(clock.now() + 60s).has_value() && clock.now() < give_up)
    wait_for(clock.now() + 200ms);
  ::waitpid(pid, nullptr, __WALL);
  REQUIRE(ok(guard->ensure()));
  CHECK(guard->pid() != pid);
  guard_pid = guard->pid();
  CHECK(server.acts());
  const auto deadline = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(on_time(overrun(deadline)));
}

TEST_CASE_FIXTURE(Fixture, "a disk that does not answer does not delay the guard") {
  auto guard = make_guard();
  const auto file = server.data_dir() + "/postmaster.pid";
  std::filesystem::remove(file);
  // This FIFO has no writer, so an attempt to open it blocks, like reading from a disk that does
  // not answer.
  REQUIRE(::mkfifo(file.c_str(), 0600) == 0);
  const auto deadline = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  const bool ended = wait_until([&] { return !server.acts(); }, patience);
  std::filesystem::remove(file);
  CHECK(ended);
  CHECK(on_time(overrun(deadline)));
}

TEST_CASE_FIXTURE(Fixture, "after stand_down the guard does not end the server") {
  auto guard = make_guard();
  const auto deadline = clock.now() + lease;
  REQUIRE(ok(guard->hold_until(deadline)));
  REQUIRE(ok(guard->stand_down()));
  wait_for(deadline + 300ms);
  CHECK(server.acts());
  CHECK(guard->fired() == 0);
}

TEST_CASE_FIXTURE(Fixture,
                  "the agent is killed: the server ends at the deadline, then the guard leaves") {
  const auto begun = clock.now();
  auto agent = start_agent(lease, 100ms);
  agent->end(SIGKILL);
  const auto killed = clock.now();
  const auto late = overrun(killed + lease);
  print("agent killed, server acted after the end of the lease for (at most)", late);
  CHECK(in_time(late));
  CHECK(not_early(server.last_act() - (begun + lease)));
  CHECK(server.last_act() > killed);
  CHECK(wait_until([&] { return !runs(guard_pid); }, patience));
}

TEST_CASE_FIXTURE(Fixture, "the agent is frozen: the server ends at the deadline and stays ended") {
  const auto begun = clock.now();
  auto agent = start_agent(lease, 100ms);
  agent->freeze();
  const auto frozen = clock.now();
  const auto late = overrun(frozen + lease);
  print("agent frozen, server acted after the end of the lease for (at most)", late);
  CHECK(in_time(late));
  CHECK(not_early(server.last_act() - (begun + lease)));
  // The agent, or another program, can start the server again. The guard must then end it again
  // until the agent has confirmed that it knows of the first end.
  server.launch();
  CHECK(server.ended(patience));
  CHECK(wait_until([&] { return !server.exists(); }, patience));
  CHECK(runs(guard_pid));
  agent->signal(SIGCONT);
}

TEST_CASE_FIXTURE(Fixture, "after stand_down a server that was ended may be started again") {
  auto guard = make_guard();
  const auto deadline = clock.now() + 50ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  overrun(deadline);
  REQUIRE(wait_until([&] { return guard->fired() == 1; }, patience));
  REQUIRE(ok(guard->stand_down()));
  server.start();
  wait_for(clock.now() + 400ms);
  CHECK(server.acts());
  CHECK(guard->fired() == 1);
  // At the next deadline, the guard must end the server again.
  const auto next = clock.now() + 100ms;
  REQUIRE(ok(guard->hold_until(next)));
  CHECK(on_time(overrun(next)));
}

TEST_CASE_FIXTURE(
    Fixture,
    "if the guard dies, on_death reports it, and ensure starts another with the same deadline") {
  auto guard = make_guard();
  int deaths = 0;
  guard->on_death([&] { ++deaths; });
  const auto deadline = clock.now() + lease;
  REQUIRE(ok(guard->hold_until(deadline)));
  const int first = guard->pid();
  REQUIRE(::kill(first, SIGKILL) == 0);
  REQUIRE(run_until(io, [&] { return deaths == 1; }, patience));
  CHECK(!guard->alive());
  const auto renewed = clock.now() + lease;
  const auto refused = guard->hold_until(renewed);
  REQUIRE(!refused.has_value());
  CHECK(refused.error().is(errc::unavailable));

  REQUIRE(ok(guard->ensure()));
  CHECK(guard->alive());
  CHECK(guard->pid() != first);
  guard_pid = guard->pid();
  CHECK(guard->deadline() == renewed);  // the refused call has already set the new deadline
  const auto late = overrun(renewed);
  CHECK(on_time(late));
  // The agent must be told of the death of the second guard, too.
  REQUIRE(::kill(guard->pid(), SIGKILL) == 0);
  CHECK(run_until(io, [&] { return deaths == 2; }, patience));
}

TEST_CASE_FIXTURE(Fixture,
                  "the guard uses little memory, has its own process group, and ignores SIGTERM") {
  auto guard = make_guard();
  const int pid = guard->pid();
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM})
    ::kill(pid, number);
  REQUIRE(ok(guard->hold_until(clock.now() + 60s)));
  wait_for(clock.now() + 50ms);
  CHECK(guard->alive());
  CHECK(::getsid(pid) == pid);
  CHECK(::getpgid(pid) == pid);
  // The guard needs descriptors for its standard streams, the shared page, the timer, the signals
  // and the agent, and three in reserve. It must not inherit any others.
  const std::string proc = "/proc/" + std::to_string(pid);
  int descriptors = 0;
  for ([[maybe_unused]] const auto& entry : std::filesystem::directory_iterator(proc + "/fd"))
    ++descriptors;
  CHECK(descriptors <= 11);
  std::ifstream rollup(proc + "/smaps_rollup");
  long rss_kib = 0, pss_kib = 0;
  for (std::string line; std::getline(rollup, line);) {
    std::sscanf(line.c_str(), "Rss: %ld", &rss_kib);
    std::sscanf(line.c_str(), "Pss: %ld", &pss_kib);
  }
  std::printf("resident memory of the guard: %ld KiB (PSS %ld KiB)\n", rss_kib, pss_kib);
  CHECK(rss_kib > 0);
  CHECK(rss_kib < 700);
}

TEST_CASE_FIXTURE(
    Fixture,
    "end_server does not touch other processes, and does not trust an old postmaster.pid") {
  // Two processes must survive, because they do not belong to the server: a shell whose working
  // directory is the data directory, and a process whose id is in an old postmaster.pid.
  Process bystander(
      {"/bin/sh", "-c", "cd " + server.data_dir() + " && echo there && exec sleep 60"},
      dir / "bystander.log");
  REQUIRE(wait_until([&] { return !bystander.log().empty(); }, patience));
  Process stranger({"sleep", "60"}, dir / "stranger.log");
  {
    std::ofstream out(server.data_dir() + "/postmaster.pid");
    out << stranger.pid() << "\n";
  }
  const auto result = guard::end_server(server.data_dir().c_str());
  CHECK(result.complete());
  CHECK(result.killed >= children + 1);
  CHECK(!server.exists());
  CHECK(bystander.running());
  CHECK(stranger.running());
  // Without a server there is nothing to end. This counts as a success.
  const auto again = guard::end_server(server.data_dir().c_str());
  CHECK(again.complete());
  CHECK(again.killed == 0);
  CHECK(guard::end_server((dir / "no-such-directory").c_str()).complete());
}

TEST_CASE_FIXTURE(Fixture, "all backends stand still before the first one is killed") {
  if (!std::filesystem::exists("/proc/thread-self/children")) {
    MESSAGE("skipped: this kernel does not list the children of a process");
    return;
  }
  const int ender = ::fork();
  if (ender == 0) {
    if (die_at_first_kill()) guard::end_server(server.data_dir().c_str());
    ::_exit(0);
  }
  int status = 0;
  REQUIRE(::waitpid(ender, &status, 0) == ender);
  REQUIRE((WIFSIGNALED(status) && WTERMSIG(status) == SIGSYS));
  const auto postmaster = std::to_string(guard::postmaster_pid(server.data_dir().c_str()));
  std::ifstream children("/proc/" + postmaster + "/task/" + postmaster + "/children");
  int backends = 0;
  for (int pid = 0; children >> pid; ++backends)
    CHECK(wait_until([&] { return state_of(pid) == 'T'; }, patience));
  CHECK(backends > 1);
  CHECK(guard::end_server(server.data_dir().c_str(), 60'000).complete());
}

TEST_CASE_FIXTURE(Fixture, "a walsender without a postmaster gets a signal to send the rest") {
  REQUIRE(server.exists());
  std::optional<NoFreeDescriptor> shortage;
  bool short_of_descriptors = false;
  SUBCASE("usually") {}
  SUBCASE("if no file descriptor is free") {
    short_of_descriptors = true;
  }
  const auto sent = dir / "sent";
  const auto word = [&] {
    std::ifstream in(sent);
    return std::string(std::istreambuf_iterator<char>(in), {});
  };
  Process walsender({FAKE_POSTGRES, server.data_dir(), sent}, dir / "walsender.log");
  REQUIRE(wait_until([&] { return word() == "asleep"; }, patience));
  // By default, the guard gives a walsender 50 ms to send its remaining WAL. On a busy machine, the
  // walsender might not run at all in this time, so the limit is 30 s here.
  if (short_of_descriptors) shortage.emplace();
  const auto result = guard::end_server(server.data_dir().c_str(), 60'000, 30'000);
  shortage.reset();
  CHECK(result.complete());
  CHECK(word() == "sent");
}

TEST_CASE_FIXTURE(Fixture, "a limit shortens a deadline, and never lengthens one") {
  auto guard = make_guard();
  const auto limit = clock.now() + 60s;
  REQUIRE(ok(guard->hold_no_longer_than(limit)));  // there was no deadline before
  CHECK(guard->deadline() == limit);
  REQUIRE(ok(guard->hold_until(limit + 30s)));
  REQUIRE(ok(guard->hold_no_longer_than(limit)));
  CHECK(guard->deadline() == limit);
  REQUIRE(ok(guard->hold_no_longer_than(limit + 10s)));
  CHECK(guard->deadline() == limit);
  REQUIRE(ok(guard->hold_no_longer_than(clock.now() + 50ms)));
  CHECK(wait_until([&] { return !server.exists(); }, patience));
  REQUIRE(ok(guard->hold_no_longer_than(limit)));
  CHECK(guard->deadline() == TimePoint{});  // the deadline has passed and stays in force
}

TEST_CASE_FIXTURE(Fixture, "a renamed data directory does not hide the server") {
  auto guard = make_guard();
  std::filesystem::rename(server.data_dir(), server.data_dir() + ".old");
  const auto deadline = clock.now() + 50ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  const auto old_name = server.data_dir() + ".old";
  CHECK(wait_until([&] { return !guard::server_processes_exist(old_name.c_str()); }, patience));
  guard::end_server(old_name.c_str());
}

TEST_CASE_FIXTURE(Fixture, "a server is found in a directory that the guard has not seen") {
  // The configured directory does not exist when the guard starts, so the guard can find the server
  // only by the process id of its postmaster. This happens if the directory is created, or replaced
  // by a copy, after the start of the guard.
  const auto elsewhere = server.data_dir() + ".moved";
  const int postmaster = guard::postmaster_pid(server.data_dir().c_str());
  std::filesystem::rename(server.data_dir(), elsewhere);
  auto guard = make_guard();
  guard->watch_server(postmaster);
  const auto deadline = clock.now() + 50ms;
  REQUIRE(ok(guard->hold_until(deadline)));
  CHECK(wait_until([&] { return !guard::server_processes_exist(elsewhere.c_str()); }, patience));
  guard::end_server(elsewhere.c_str());
}

TEST_CASE_FIXTURE(Fixture, "a guard that is called off ends a server in a moved directory") {
  auto guard = make_guard();
  guard->watch_server(guard::postmaster_pid(server.data_dir().c_str()));
  REQUIRE(ok(guard->hold_until(clock.now() + 1h)));
  REQUIRE(ok(guard->stand_down()));
  CHECK(server.acts());
  const auto elsewhere = server.data_dir() + ".moved";
  std::filesystem::rename(server.data_dir(), elsewhere);
  // In a paused cluster, the agent gives the guard no server to watch (process id 0). So
  // stand_down() must not end the server.
  guard->watch_server(0);
  REQUIRE(ok(guard->hold_until(clock.now() + 1h)));
  REQUIRE(ok(guard->stand_down()));
  CHECK(guard::server_processes_exist(elsewhere.c_str()));
  guard->watch_server(guard::postmaster_pid(elsewhere.c_str()));
  REQUIRE(ok(guard->hold_until(clock.now() + 1h)));
  REQUIRE(ok(guard->stand_down()));
  CHECK(!guard::server_processes_exist(elsewhere.c_str()));
}

TEST_CASE_FIXTURE(Fixture, "a new directory with the same inode is not the old directory") {
  // If a guard outlives its directory, a new directory can get the same inode number. Only the
  // creation time differs.
  guard::DirectoryId id;
  REQUIRE(guard::directory_id(server.data_dir().c_str(), id) == 0);
  const int pid = guard::postmaster_pid(server.data_dir().c_str());
  CHECK(guard::is_server_process(pid, id));
  if (id.born_ns == 0) return;  // this file system does not record creation times
  id.born_ns -= 1;
  CHECK(!guard::is_server_process(pid, id));
  CHECK(guard::end_server(id, 0).killed == 0);
  CHECK(server.acts());
}

TEST_CASE("a missing guard program gives one clear error") {
  boost::asio::io_context io{1};
  TempDir dir;
  GuardOptions options;
  options.data_dir = dir / "data";
  options.program = dir / "no-such-program";
  ProcessGuard guard(io.get_executor(), options);
  const auto failed = guard.ensure();
  REQUIRE(!failed.has_value());
  CHECK(failed.error().is(errc::command_failed));
  CHECK(failed.error().detail().find("no-such-program") != std::string::npos);
  CHECK(!guard.alive());
  // If another program is configured as the guard by mistake, the error must contain the exit
  // status of that program.
  options.program = "/bin/false";
  ProcessGuard other(io.get_executor(), options);
  const auto ended = other.ensure();
  REQUIRE(!ended.has_value());
  CHECK(ended.error().detail().find("status 1") != std::string::npos);
}

TEST_CASE("a killed process that waits for its disk can't act any more, but still exists") {
  const TempDir dir;
  HangingDisk disk(dir);
  if (!disk.usable()) {
    MESSAGE("skipped: no file system can be mounted here");
    return;
  }
  const pid_t server = ::fork();
  if (server == 0) {
    ::prctl(PR_SET_NAME, "postgres");
    const int file =
        ::chdir(disk.path().c_str()) == 0 ? ::open("wal", O_CREAT | O_WRONLY, 0600) : -1;
    while (::pwrite(file, "x", 1, 0) == 1) ::usleep(1000);
    ::_exit(1);
  }
  guard::DirectoryId id;
  REQUIRE(guard::directory_id(disk.path().c_str(), id) == 0);
  REQUIRE(wait_until([&] { return guard::server_processes_exist(id); }, patience));
  disk.hang(true);
  const auto waits = [&] {
    std::ifstream in("/proc/" + std::to_string(server) + "/stat");
    std::string number, name, state;
    return in >> number >> name >> state && state == "D";
  };
  REQUIRE(wait_until(waits, patience));
  CHECK(guard::can_act(server));
  CHECK(guard::server_can_act(id));
  const auto end = guard::end_server(disk.path().c_str(), 60'000);
  CHECK(end.remaining == 1);
  CHECK_FALSE(end.complete());
  CHECK(end.took_ns < 30'000'000'000);
  CHECK_FALSE(guard::can_act(server));
  CHECK_FALSE(guard::server_can_act(id));
  CHECK(guard::server_processes_exist(id));
  disk.hang(false);
  REQUIRE(::waitpid(server, nullptr, 0) == server);
  CHECK_FALSE(guard::server_processes_exist(id));
}

TEST_CASE("a guard can start before the data directory exists") {
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  TempDir dir;
  GuardOptions options;
  options.data_dir = dir / "data";
  options.ready_limit = patience;
  ProcessGuard guard(io.get_executor(), options);
  REQUIRE(ok(guard.ensure()));
  REQUIRE(ok(guard.hold_until(clock.now())));
  CHECK(wait_until([&] { return guard.deadline() == TimePoint(); }, patience));
  CHECK(ok(guard.stand_down()));
}

TEST_CASE_FIXTURE(Fixture,
                  "postgres_exporter is no server, even if it works in the data directory") {
  std::string program = dir / "postgres_exporter";
  SUBCASE("its own name") {}
  SUBCASE("its name in Debian") {
    program = dir / "prometheus-postgres-exporter";
  }
  std::filesystem::copy_file("/bin/sleep", program);
  Process exporter({"/usr/bin/env", "-C", server.data_dir(), program, "600"}, dir / "exporter.log");
  const auto exe = "/proc/" + std::to_string(exporter.pid()) + "/exe";
  REQUIRE(wait_until([&] { return std::filesystem::equivalent(exe, program); }, patience));
  CHECK(guard::end_server(server.data_dir().c_str()).complete());
  CHECK_FALSE(server.exists());
  CHECK_FALSE(exporter.wait(0ms));
}
