// Tests of the guard with a real PostgreSQL server whose backends are busy.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sched.h>
#include <sys/resource.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <optional>
#include <set>
#include <sstream>
#include <thread>

#include "guard/busy_machine.hpp"
#include "guard/end_server.hpp"
#include "guard/ok.hpp"
#include "guard/process_guard.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/end_postgres.hpp"
#include "support/postgres.hpp"
#include "support/process.hpp"
#include "support/run.hpp"

namespace {

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

const std::string programs = programs_directory() + "/";

// PostgreSQL refuses to run as root. So if the test runs as root, the command runs as an
// unprivileged user. With the user "postgres", a guard under another group could end the orphans of other tests.
std::vector<std::string> as_user(std::vector<std::string> command) {
  if (::geteuid() != 0) return command;
  const char* user = "nobody";
  const auto group = std::to_string(::getpwnam(user)->pw_gid);
  std::vector<std::string> all{
      "setpriv", std::string("--reuid=") + user, "--regid=" + group, "--clear-groups", "--"};
  all.insert(all.end(), command.begin(), command.end());
  return all;
}

class RealServer {
 public:
  // `key_in_use`: another program has shared memory with the key that PostgreSQL tries first, which
  // is the inode number of its data directory.
  explicit RealServer(bool key_in_use = false) {
    std::filesystem::permissions(dir_.path(), std::filesystem::perms::all);
    run_command(
        as_user({programs + "initdb", "-D", data_dir(), "-A", "trust", "-U", "postgres", "-N"}),
        dir_ / "initdb.log");
    guard::DirectoryId id;
    REQUIRE(guard::directory_id(data_dir().c_str(), id) == 0);
    if (key_in_use)
      other_memory_ = ::shmget(static_cast<key_t>(id.inode), 4096, IPC_CREAT | IPC_EXCL | 0600);
    start();
  }
  // Creates a streaming replica of `primary`.
  explicit RealServer(const RealServer& primary) {
    std::filesystem::permissions(dir_.path(), std::filesystem::perms::all);
    run_command(as_user({programs + "pg_basebackup",
                         "-D",
                         data_dir(),
                         "-h",
                         primary.dir_.path(),
                         "-p",
                         primary.port_,
                         "-U",
                         "postgres",
                         "-R",
                         "-c",
                         "fast"}),
                dir_ / "basebackup.log");
    start();
  }
  ~RealServer() {
    end_postgres(data_dir());
    if (other_memory_ >= 0) ::shmctl(other_memory_, IPC_RMID, nullptr);
  }
  std::string data_dir() const { return dir_ / "data"; }
  std::vector<std::string> client(std::vector<std::string> command) const {
    command.insert(command.end(), {"-h", dir_.path(), "-p", port_, "-U", "postgres", "postgres"});
    command.front() = programs + command.front();
    return command;
  }
  std::string query(const std::string& sql) const {
    const auto file = log("query.log");
    std::filesystem::remove(file);
    return run_command(client({"psql", "-Atqc", sql}), file);
  }
  void promote() const {
    run_command(as_user({programs + "pg_ctl", "promote", "-D", data_dir()}), log("promote.log"));
  }
  std::string log(const std::string& name) const { return dir_ / name; }
  bool exists() const { return guard::server_processes_exist(data_dir().c_str()); }

 private:
  void start() {
    const std::vector<std::string> command{
        programs + "postgres", "-F", "-D", data_dir(), "-k", dir_.path(), "-p", port_, "-h", ""};
    postmaster_ = std::make_unique<Process>(as_user(command), dir_ / "server.log");
    const auto answers = [&] {
      Process ready({programs + "pg_isready", "-q", "-h", dir_.path(), "-p", port_},
                    dir_ / "ready.log");
      return ready.wait(20s) && ready.status() == 0;
    };
    REQUIRE(wait_until(answers, 120s));
  }

  int other_memory_ = -1;
  TempDir dir_;
  std::string port_ = std::to_string(free_port());
  std::unique_ptr<Process> postmaster_;
};

// Lets a guard stand down while its server's directory is moved away. Returns false if a step fails.
bool guard_moved(const std::string& data_dir) {
  boost::asio::io_context io;
  ProcessGuard guard(io.get_executor(), {.data_dir = data_dir, .ready_limit = 60s});
  if (guard.ensure().has_error()) return false;
  guard.watch_server(guard::postmaster_pid(data_dir.c_str()));
  std::filesystem::rename(data_dir, data_dir + ".moved");
  const auto done = guard.stand_down();
  std::filesystem::rename(data_dir + ".moved", data_dir);
  return done.has_value();
}

}  // namespace

TEST_CASE("a busy PostgreSQL ends with its agent's lease") {
  BusyMachine machine;
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  RealServer server;
  run_command(server.client({"pgbench", "-i", "-q"}), server.log("init.log"));
  Process load(server.client({"pgbench", "-c", "8", "-T", "600"}), server.log("load.log"));
  const auto backends_work = [&] {
    const auto out = run_command(
        server.client(
            {"psql", "-Atc", "select count(*) from pg_stat_activity where state='active'"}),
        server.log("activity.log"));
    return std::atoi(out.c_str() + out.find_last_of('\n', out.size() - 2) + 1) >= 3;
  };
  REQUIRE(wait_until(backends_work, 60s));

  GuardOptions options;
  options.data_dir = server.data_dir();
  options.ready_limit = 60s;
  ProcessGuard guard(io.get_executor(), options);
  REQUIRE(ok(guard.ensure()));
  const auto deadline = clock.now() + 300ms;
  REQUIRE(ok(guard.hold_until(deadline)));
  REQUIRE(wait_until([&] { return !server.exists(); }, 60s));
  const auto late = clock.now() - deadline;
  std::printf(
      "PostgreSQL 15 with 8 busy backends was gone %.1f ms after the deadline (seen within 5)\n",
      static_cast<double>(late.count()) / 1e6);
  CHECK(late > 0ms);
  CHECK(late < 1s + 5 * machine.longest_wait());  // this test has to wait for a processor, too
  CHECK(load.wait(60s));
}

TEST_CASE("the guard also ends a stopped backend of PostgreSQL") {
  boost::asio::io_context io{1};
  SystemClock clock(io.get_executor());
  RealServer server;
  Process session(
      server.client({"psql", "-Atc", "select pg_backend_pid()", "-c", "select pg_sleep(600)"}),
      server.log("session.log"));
  REQUIRE(wait_until([&] { return std::atoi(session.log().c_str()) > 0; }, 60s));
  const int backend = std::atoi(session.log().c_str());
  REQUIRE(::kill(backend, SIGSTOP) == 0);
  GuardOptions options;
  options.data_dir = server.data_dir();
  options.ready_limit = 60s;
  ProcessGuard guard(io.get_executor(), options);
  REQUIRE(ok(guard.ensure()));
  REQUIRE(ok(guard.hold_until(clock.now())));
  CHECK(wait_until([&] { return !server.exists(); }, 60s));
  CHECK(session.wait(60s));
}

TEST_CASE("the guard waits for a walsender whose reader is slow") {
  RealServer primary;
  primary.query("create table acknowledged (n int)");
  RealServer replica(primary);
  int receiver = 0;
  REQUIRE(wait_until(
      [&] {
        const auto pid =
            replica.query("select pid from pg_stat_wal_receiver where status='streaming'");
        return (receiver = std::atoi(pid.c_str())) > 0;
      },
      60s));
  REQUIRE(::kill(receiver, SIGSTOP) == 0);
  // Insert more data than the socket buffers can hold, so that the walsender has to wait for the
  // receiver.
  primary.query("insert into acknowledged select generate_series(1, 100000)");
  // Continue the receiver when the guard begins to end the server. The guard first stops the
  // postmaster with SIGSTOP, so wait for that.
  const int postmaster = guard::postmaster_pid(primary.data_dir().c_str());
  std::thread reader([&] {
    wait_until([&] { return state_of(postmaster) == 'T' || !runs(postmaster); }, 60s);
    ::kill(receiver, SIGCONT);
  });
  const auto result = guard::end_server(primary.data_dir().c_str(), 60'000, 30'000);
  reader.join();
  CHECK(result.complete());
  replica.promote();
  CHECK(replica.query("select count(*) from acknowledged") == "100000\n");
}

TEST_CASE("acknowledged commits have reached the replica") {
  RealServer primary;
  primary.query("create table acknowledged (n int)");
  RealServer replica(primary);
  const auto walsender = [&] {
    return std::atoi(
        primary.query("select pid from pg_stat_replication where state='streaming'").c_str());
  };
  int walsender_pid = 0;
  REQUIRE(wait_until([&] { return (walsender_pid = walsender()) > 0; }, 60s));
  // Give the walsender a low priority, so that it falls far behind the clients.
  REQUIRE(::setpriority(PRIO_PROCESS, static_cast<id_t>(walsender_pid), 19) == 0);
  std::vector<std::unique_ptr<Process>> clients;
  for (int client = 0; client < 6; ++client) {
    const auto script = primary.log("rows" + std::to_string(client));
    std::ofstream out(script);
    for (int row = 0; row < 50'000; ++row)
      out << "insert into acknowledged values (" << client * 1'000'000 + row << ") returning n;\n";
    out.close();
    clients.push_back(std::make_unique<Process>(
        primary.client({"psql", "-Atq", "-v", "ON_ERROR_STOP=1", "-f", script}),
        primary.log("acknowledged" + std::to_string(client))));
  }
  const auto rows = [&] {
    return std::atoi(primary.query("select count(*) from acknowledged").c_str());
  };
  REQUIRE(wait_until([&] { return rows() > 3000; }, 120s));
  // By default, the guard gives a walsender 50 ms to send its remaining WAL. On a busy machine, the
  // walsender might not run at all in this time, so the limit is 30 s here.
  const auto result = guard::end_server(primary.data_dir().c_str(), 60'000, 30'000);
  CHECK(result.complete());
  replica.promote();
  std::set<int> kept;
  std::istringstream all(replica.query("select n from acknowledged"));
  for (int n = 0; all >> n;) kept.insert(n);
  int acknowledged = 0;
  int lost = 0;
  for (auto& client : clients) {
    REQUIRE(client->wait(60s));
    std::istringstream lines(client->log());
    for (std::string line; std::getline(lines, line);) {
      if (line.empty() || line.find_first_not_of("0123456789") != std::string::npos) continue;
      ++acknowledged;
      if (!kept.contains(std::stoi(line))) ++lost;
    }
  }
  std::printf("the server was gone after %.1f ms; of %d acknowledged rows %d are missing\n",
              static_cast<double>(result.took_ns) / 1e6,
              acknowledged,
              lost);
  CHECK(acknowledged > 2900);
  CHECK(lost == 0);
}

TEST_CASE("a server that the system hides from the agent is not taken for one that has ended") {
  if (::geteuid() != 0) {
    MESSAGE("skipped: only root can start a program under any group");
    return;
  }
  RealServer server;
  const auto* user = ::getpwnam("nobody");
  const gid_t other_group = user->pw_gid + 1;
  const pid_t agent = ::fork();
  if (agent == 0) {
    if (::unshare(CLONE_NEWIPC) != 0 || ::setgroups(0, nullptr) != 0 ||
        ::setgid(other_group) != 0 || ::setuid(user->pw_uid) != 0)
      ::_exit(2);
    if (guard::is_hidden(::getpid()) || guard::is_hidden(1)) ::_exit(3);
    ::_exit(guard::is_hidden(guard::postmaster_pid(server.data_dir().c_str())) ? 0 : 4);
  }
  int status = -1;
  REQUIRE(::waitpid(agent, &status, 0) == agent);
  CHECK(WEXITSTATUS(status) == 0);
}

TEST_CASE("a server that runs under another group than the agent is found and ended") {
  if (::geteuid() != 0) {
    MESSAGE("skipped: only root can start a program under any group");
    return;
  }
  bool key_in_use = false;
  SUBCASE("alone") {}
  SUBCASE("beside another server whose directory has the same inode number") {
    key_in_use = true;
  }
  bool crashes = false;
  SUBCASE("after a crash of its postmaster") {
    crashes = true;
  }
  bool moves = false;
  SUBCASE("after its directory was moved") {
    moves = true;
  }
  RealServer server(key_in_use);
  std::optional<Process> session;
  if (crashes) {
    session.emplace(
        server.client({"psql", "-Atc", "select pg_backend_pid()", "-c", "select pg_sleep(600)"}),
        server.log("session.log"));
    REQUIRE(wait_until([&] { return std::atoi(session->log().c_str()) > 0; }, 60s));
    // A stopped backend does not notice the crash, like one that runs a long statement.
    REQUIRE(::kill(std::atoi(session->log().c_str()), SIGSTOP) == 0);
    const int postmaster = guard::postmaster_pid(server.data_dir().c_str());
    REQUIRE(::kill(postmaster, SIGKILL) == 0);
    REQUIRE(wait_until([&] { return !guard::can_act(postmaster); }, 60s));
  }
  const auto* user = ::getpwnam("nobody");
  const gid_t other_group = user->pw_gid + 1;
  const pid_t agent = ::fork();
  if (agent == 0) {
    if (::setgroups(0, nullptr) != 0 || ::setgid(other_group) != 0 || ::setuid(user->pw_uid) != 0)
      ::_exit(2);
    if (!server.exists()) ::_exit(3);
    // The server does not count for another directory.
    if (guard::server_processes_exist(server.log("").c_str())) ::_exit(5);
    if (moves) ::_exit(guard_moved(server.data_dir()) ? 0 : 6);
    const auto result = guard::end_server(server.data_dir().c_str(), 60'000);
    ::_exit(result.killed > 0 && result.complete() ? 0 : 4);
  }
  int status = -1;
  REQUIRE(::waitpid(agent, &status, 0) == agent);
  CHECK(WEXITSTATUS(status) == 0);
  // A killed process needs the CPU once more, to give up the shared memory.
  CHECK(wait_until([&] { return !server.exists(); }, 60s));
}
