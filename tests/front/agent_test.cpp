// Tests Agent with real PostgreSQL servers.
#include "spilo/agent.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sqlite3.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <csignal>
#include <fstream>
#include <future>
#include <latch>
#include <optional>

#include "front/log_relay.hpp"
#include "journal.hpp"
#include "spilo/client.hpp"
#include "support/end_postgres.hpp"
#include "support/postgres.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

const bool unprivileged = become_unprivileged();

struct Members {
  ~Members() {
    for (const char* name : {"n1", "n2"}) {
      end_postgres(dir / name + "/data");
      if (something_failed) MESSAGE(read(dir / name + "/patroni.log"));
    }
  }

  static std::string read(const std::string& path) {
    std::ifstream in(path);
    return {std::istreambuf_iterator<char>(in), {}};
  }

  // Writes the node's file, and returns its path.
  std::string file(const std::string& name, int ttl = 60, std::string store = {}) {
    REQUIRE(unprivileged);
    rest_port = free_port();
    if (store.empty()) store = fmt::format("sqlite: {{path: {}}}", dir / "store.db");
    std::filesystem::create_directory(dir / name);
    std::ofstream(dir / name + ".yml") << fmt::format(R"(scope: demo
name: {0}
{1}
log: {{dir: {2}}}
restapi: {{listen: "127.0.0.1:{3}", connect_address: "127.0.0.1:{3}"}}
bootstrap:
  dcs: {{ttl: {6}, loop_wait: 1, retry_timeout: 2, synchronous_mode: false}}
  initdb: [{{locale: C}}, no-sync]
postgresql:
  listen: 127.0.0.1:{4}
  connect_address: 127.0.0.1:{4}
  data_dir: {2}/data
  bin_dir: "{5}"
  authentication:
    superuser: {{username: postgres, password: one}}
    replication: {{username: replicator, password: two}}
  parameters: {{unix_socket_directories: {2}, shared_buffers: 16MB, fsync: "off"}}
  pg_hba:
  - host all all 127.0.0.1/32 trust
  - host replication all 127.0.0.1/32 trust
  - local all all trust
)",
                                                      name,
                                                      store,
                                                      dir / name,
                                                      rest_port,
                                                      free_port(),
                                                      programs_directory(),
                                                      ttl);
    return dir / name + ".yml";
  }

  // Asks the node of the latest file.
  std::string post(const std::string& path, const std::string& body) const {
    const auto url = fmt::format("http://127.0.0.1:{}/{}", rest_port, path);
    std::filesystem::remove(dir / "curl.log");
    return run_command({"curl", "-s", "--noproxy", "*", "-D", dir / "headers", "-d", body, url},
                       dir / "curl.log");
  }

  // The headers of the answer to the last post(). Only they have the reason for a refusal.
  std::string last_headers() const { return read(dir / "headers"); }

  // The tags that the store has for a member.
  std::string stored_tags(const std::string& name) const {
    const auto url = "sqlite://" + dir / "store.db";
    std::string out;
    for (const auto& member : must(must(Client::from_url(url, "demo")).members(generous)))
      for (const auto& [tag, value] : member.tags)
        if (member.name == name) out += fmt::format("{}={} ", tag, value);
    return out;
  }

  TempDir dir;
  std::uint16_t rest_port = 0;
};

Agent::OnRole roles_into(Journal& journal) {
  return [&journal](Agent::Role from, Agent::Role to) {
    journal.add(fmt::format("{}>{}", to_text(from), to_text(to)));
  };
}

std::vector<void (*)(int)> signal_handlers() {
  std::vector<void (*)(int)> out;
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGCHLD, SIGPIPE, SIGUSR1}) {
    struct sigaction action{};
    ::sigaction(number, nullptr, &action);
    out.push_back(action.sa_handler);
  }
  return out;
}

// Blocks callbacks until its end. Declare it after their agent, whose destructor waits for them.
struct Blockade {
  ~Blockade() { end->count_down(); }
  std::shared_ptr<std::latch> end = std::make_shared<std::latch>(1);
};

// A worker of the program, without exec(). It lives as long as this object.
struct ForkedWorker {
  ForkedWorker() {
    REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
    pid = ::fork();
    REQUIRE(pid >= 0);
    ::close(ends[pid == 0 ? 0 : 1]);
    if (pid == 0) {
      const char count = static_cast<char>(locks_and_connections());
      ::send(ends[1], &count, 1, 0);
      ::_exit(static_cast<int>(::recv(ends[1], &inherited, 1, 0)));
    }
    REQUIRE(::recv(ends[0], &inherited, 1, 0) == 1);  // so the program's own descriptors survive
  }
  ~ForkedWorker() {
    ::close(ends[0]);
    ::waitpid(pid, nullptr, 0);
  }

  // Counts the TCP sockets, and the open data directories, of the calling process.
  static int locks_and_connections() {
    int count = 0;
    for (int fd = 0; fd < 1024; ++fd) {
      int family = 0;
      socklen_t size = sizeof family;
      ::getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &size);
      if (family == AF_INET || ::faccessat(fd, "PG_VERSION", F_OK, 0) == 0) ++count;
    }
    return count;
  }

  int ends[2] = {};
  pid_t pid = 0;
  char inherited = 0;
};

}  // namespace

TEST_CASE_FIXTURE(Members, "agent: each change of the role is told once") {
  const auto handlers = signal_handlers();
  const pid_t own_child = ::fork();
  if (own_child == 0) ::_exit(7);

  Journal of_n1;
  Journal of_n2;
  auto n1 = must(Agent::open(file("n1")));
  CHECK_FALSE(n1.may_write());
  const auto drain = [&](const std::string& reason) {
    // A request to the agent takes long enough for a stop that would not wait.
    const bool serves =
        n1.reload(generous) && !n1.wait_for(Agent::Role::replica, 1s) && n1.may_write();
    of_n1.add(serves && reason.ends_with("to n2") ? "drained" : reason);
  };
  must(n1.before_demotion(drain, 60s));
  must(n1.start(generous, roles_into(of_n1)));
  must(n1.wait_for(Agent::Role::primary, generous));
  CHECK(n1.may_write());
  const auto first_token = n1.token();
  CHECK(first_token > 0);
  auto n2 = must(Agent::open(file("n2")));
  must(n2.start(generous, roles_into(of_n2)));
  must(n2.wait_for(Agent::Role::replica, generous));
  CHECK_FALSE(n2.may_write());
  CHECK(fails(n2.wait_for(Agent::Role::primary, 0ms), Code::timed_out, "is replica"));
  CHECK(fails(n2.wait(0ms), Code::timed_out));
  CHECK(fails(n2.start(generous), Code::conflict));
  must(n2.reload(generous));
  std::ofstream(dir / "n2.yml", std::ios::app) << "tags: 5\n";
  CHECK(fails(n2.reload(generous), Code::invalid_argument, "tags"));

  const auto switched = [&] {
    return post("switchover", R"({"leader": "n1", "candidate": "n2"})").starts_with("Success") ||
           n2.role() == Agent::Role::primary;
  };
  must(n2.set_tags(R"({"nofailover": true})", generous));
  const auto refused_for_tag = [&] {
    REQUIRE_FALSE(switched());
    return last_headers().find("n2: tagged nofailover") != std::string::npos;
  };
  CHECK(wait_until(refused_for_tag, generous));
  must(n2.set_tags("{}", generous));
  REQUIRE(wait_until(switched, generous));
  must(n2.wait_for(Agent::Role::primary, generous));
  CHECK(n2.may_write());
  CHECK(n2.token() > first_token);
  CHECK(n1.token() == 0);
  CHECK_FALSE(n1.may_write());
  CHECK(wait_until([&] { return post("restart", "{}") == "restarted successfully"; }, generous));
  CHECK(wait_until([&] { return n2.may_write(); }, generous));
  CHECK(signal_handlers() == handlers);

  must(n1.stop(generous));
  CHECK(of_n1.text() == "none>primary drained primary>replica replica>none");
  CHECK(fails(n1.wait_for(Agent::Role::primary, generous), Code::cancelled));
  CHECK(fails(n1.reload(generous), Code::cancelled));
  must(n2.stop(generous));
  CHECK_FALSE(n2.may_write());
  CHECK(of_n2.text() == "none>replica replica>primary primary>none");

  int status = 0;
  REQUIRE(::waitpid(own_child, &status, 0) == own_child);
  CHECK(WEXITSTATUS(status) == 7);
}

TEST_CASE_FIXTURE(Members, "agent: its tags override the file's, and survive a reload") {
  const auto path = file("n1");
  const auto text = read(path);
  std::ofstream(path) << text << "tags: {rack: 1, zone: a}\n";
  auto n1 = must(Agent::open(path));
  CHECK(fails(n1.set_tags("nosync", generous), Code::invalid_argument, "JSON object"));
  CHECK(fails(n1.set_tags("[]", generous), Code::invalid_argument, "JSON object"));
  for (const auto* tags :
       {R"({"nofailovr": true})", R"({"nosync": "maybe"})", R"({"sync_priority": "high"})"})
    CHECK(fails(n1.set_tags(tags, generous), Code::invalid_argument, Reason::invalid_config));
  must(n1.set_tags(R"({"zone": "b"})", generous));
  must(n1.start(generous));
  must(n1.wait_for(Agent::Role::primary, generous));
  CHECK(wait_until([&] { return stored_tags("n1") == "rack=1 zone=b "; }, generous));

  // The call applies no other change of the file.
  std::ofstream(path) << text << "tags: {rack: 2, zone: a}\n";
  must(n1.set_tags(R"({"zone": null, "role": "x", "nosync": "false"})", generous));
  CHECK(stored_tags("n1") == "rack=1 role=x ");
  must(n1.reload(generous));
  CHECK(wait_until([&] { return stored_tags("n1") == "rack=2 role=x "; }, generous));
  for (int call = 0; call < 2; ++call) must(n1.set_tags("{}", generous));
  CHECK(stored_tags("n1") == "rack=2 zone=a ");

  sqlite3* store = nullptr;
  CHECK(sqlite3_open((dir / "store.db").c_str(), &store) == SQLITE_OK);
  sqlite3_busy_timeout(store, 60'000);
  CHECK(sqlite3_exec(store, "BEGIN IMMEDIATE", nullptr, nullptr, nullptr) == SQLITE_OK);
  CHECK(fails(n1.set_tags(R"({"zone": "c"})", 2s), Code::timed_out));
  sqlite3_close(store);
  CHECK(wait_until([&] { return stored_tags("n1") == "rack=2 zone=c "; }, generous));

  must(n1.stop(generous));
  CHECK(fails(n1.set_tags("{}", generous), Code::cancelled));
}

TEST_CASE_FIXTURE(Members, "agent: may_write() ends with the lease while the thread hangs") {
  const auto path = file("n1", 8);
  auto n1 = must(Agent::open(path));
  must(n1.start(generous));
  must(n1.wait_for(Agent::Role::primary, generous));
  // The agent's thread reads the node's file, and a pipe without a writer blocks it.
  std::filesystem::remove(path);
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);
  CHECK(fails(n1.reload(1s), Code::timed_out));
  CHECK(wait_until([&] { return !n1.may_write(); }, generous));
  CHECK(n1.token() == 0);
  CHECK(n1.role() == Agent::Role::primary);  // so the thread has not noticed it
  ::close(::open(path.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
}

TEST_CASE_FIXTURE(Members, "agent: a server that answers late still gets its demotion callback") {
  Journal events;
  auto n1 = must(Agent::open(file("n1")));
  must(n1.before_demotion([&](const std::string&) { events.add("told"); }));
  must(n1.start(generous));
  REQUIRE(wait_until([&] { return n1.may_write(); }, generous));

  const pid_t postmaster = std::stoi(read(dir / "n1/data/postmaster.pid"));
  REQUIRE(::kill(postmaster, SIGSTOP) == 0);
  CHECK(wait_until([&] { return !n1.may_write(); }, generous));
  auto stopped = std::async(std::launch::async, [&] { return n1.stop(generous); });
  CHECK(events.await("told") == "told");
  ::kill(postmaster, SIGCONT);
  must(stopped.get());
}

TEST_CASE_FIXTURE(Members, "agent: a demotion callback that blocks for ever delays no fencing") {
  Journal log;
  Journal events;
  const auto logs = [&](const char* text) {
    return wait_until([&] { return log.text().find(text) != std::string::npos; }, generous);
  };

  // The patience ends the first wait, and the lease ends the second one.
  for (const bool store_hangs : {false, true}) {
    auto n1 = must(Agent::from_text(read(file("n1", 8))));
    const Blockade blockade;
    const auto block = [&events, end = blockade.end](const std::string&) {
      events.add("told");
      end->wait();
    };
    must(n1.before_demotion(block, store_hangs ? 60s : 1s));
    must(n1.on_log([&](Agent::Severity, const std::string& line) { log.add(line); }));
    must(n1.start(generous));
    must(n1.wait_for(Agent::Role::primary, generous));

    auto caller = n1.clone();
    auto stopped = std::async(std::launch::async, [&] { return caller.stop(generous); });
    const auto* told = store_hangs ? "told told" : "told";
    CHECK(events.await(told) == told);
    caller.cancel();

    sqlite3* store = nullptr;
    if (store_hangs) {
      CHECK(fails(stopped.get(), Code::ambiguous, "goes on"));
      CHECK(n1.may_write());
      CHECK(sqlite3_open((dir / "store.db").c_str(), &store) == SQLITE_OK);
      sqlite3_busy_timeout(store, 60'000);
      CHECK(sqlite3_exec(store, "BEGIN IMMEDIATE", nullptr, nullptr, nullptr) == SQLITE_OK);
    }
    CHECK(logs(store_hangs ? "the wait for the demotion callback" : "callback has not returned"));
    CHECK(wait_until([&] { return !guard::server_processes_exist((dir / "n1/data").c_str()); },
                     generous));
    sqlite3_close(store);
    must(n1.wait(generous));
  }
}

TEST_CASE("agent: a log callback that blocks loses messages, and learns how many") {
  Journal journal;
  std::latch release(1);
  front::LogRelay relay([&](Agent::Severity severity, const std::string& line) {
    release.wait();
    if (severity != Agent::Severity::info) journal.add(line.substr(0, 5));
  });

  for (int i = 0; i < front::LogRelay::most_queued + 3; ++i) relay.write(LogLevel::info, "line");
  release.count_down();
  REQUIRE(relay.callbacks().flush(generous));
  relay.write(LogLevel::error, "a\nb");
  CHECK(journal.await("3 log a b") == "3 log a b");
}

TEST_CASE_FIXTURE(Members, "agent: a text configures it, and a cancellation leaves it running") {
  CHECK(fails(Agent::from_text(""), Code::invalid_argument, "is empty"));
  CHECK(
      fails(Agent::from_text("scope: a\ntags: 5"), Code::invalid_argument, "text:2: error: tags"));

  const auto store = fmt::format("etcd3: {{host: \"127.0.0.1:{}\"}}", free_port());
  const auto text = "\xEF\xBB\xBF" + read(file("n1", 60, store));
  ::setenv("SPILO_RESTAPI_LISTEN", "no:address", 1);
  std::optional n1 = must(Agent::from_text(text));
  ::unsetenv("SPILO_RESTAPI_LISTEN");
  CHECK(fails(n1->before_demotion({}, 61s), Code::invalid_argument, "one minute"));

  auto caller = n1->clone();
  auto started = std::async(std::launch::async, [&] { return caller.start(generous); });
  CHECK(wait_until([&] { return n1->on_log({}).error().code == Code::conflict; }, generous));
  caller.cancel();
  CHECK(fails(started.get(), Code::ambiguous));
  CHECK(fails(caller.wait(generous), Code::cancelled));
  CHECK(fails(caller.wait_for(Agent::Role::primary, generous), Code::cancelled));
  CHECK(fails(caller.reload(generous), Code::cancelled));
  CHECK(fails(caller.stop(generous), Code::cancelled));

  caller = n1->clone();
  CHECK(fails(caller.reload_text(text + "tags: 5", generous), Code::invalid_argument, "tags"));
  must(caller.reload(generous));
  must(caller.reload_text(text + "guard: false", generous));
  n1.reset();
  CHECK(read(dir / "n1/patroni.log").find("guard has changed") != std::string::npos);
  CHECK(fails(caller.reload(generous), Code::cancelled));
}

TEST_CASE_FIXTURE(Members, "agent: a callback can destroy its agent, which stops PostgreSQL") {
  Journal journal;
  std::latch started(1);
  std::optional n1 = must(Agent::open(file("n1")));
  must(n1->start(generous, [&](Agent::Role, Agent::Role) {
    started.wait();
    journal.add(n1->may_write() && n1->reload(generous) ? "called" : "failed");
    n1.reset();
    journal.add("destroyed");
  }));
  started.count_down();
  CHECK(journal.await("called destroyed") == "called destroyed");
  CHECK_FALSE(guard::server_processes_exist((dir / "n1/data").c_str()));
}

TEST_CASE_FIXTURE(Members, "agent: a forked worker keeps no port, lock or connection") {
  const int own = ForkedWorker::locks_and_connections();
  const auto path = file("n1");
  auto n1 = must(Agent::open(path));
  must(n1.start(generous));
  must(n1.wait_for(Agent::Role::primary, generous));
  REQUIRE(ForkedWorker::locks_and_connections() > own);

  // The agent can have a descriptor that it has only just opened.
  std::optional<ForkedWorker> worker;
  CHECK(wait_until([&] { return worker.emplace().inherited == own; }, generous));

  n1 = must(Agent::open(path));
  must(n1.start(generous));
}

TEST_CASE_FIXTURE(Members, "agent: it waits for a store that is away, and can be stopped") {
  const auto store = fmt::format("etcd3: {{host: \"127.0.0.1:{}\"}}", free_port());
  auto n1 = must(Agent::open(file("n1", 60, store)));
  CHECK(fails(n1.start(1s), Code::timed_out, "keeps trying"));
  CHECK(n1.role() == Agent::Role::none);
  CHECK(wait_until([&] { return n1.status().store_problem.starts_with("reading"); }, generous));
  CHECK(n1.status().rule == "waiting-for-store");
  CHECK_FALSE(n1.status().store_answers);
  CHECK(fails(n1.detach(50ms), Code::timed_out, "waits for its store"));
  must(n1.stop(generous));
}

TEST_CASE_FIXTURE(Members, "agent: the next agent takes over the server of a detached one") {
  const auto path = file("n1");
  const auto postmaster = [&] { return std::stoi(read(dir / "n1/data/postmaster.pid")); };
  Journal roles;
  auto n1 = must(Agent::open(path));
  CHECK(fails(n1.detach(generous), Code::conflict, "does not run"));
  must(n1.start(generous, roles_into(roles)));
  must(n1.wait_for(Agent::Role::primary, generous));
  const auto server = postmaster();

  auto client = must(Client::from_file(path));
  must(client.schedule_restart(std::chrono::system_clock::now() + 24h, "n1"));
  CHECK(fails(n1.detach(generous), Code::conflict, "scheduled restart"));
  must(client.flush_restart("n1"));

  must(n1.detach(generous));
  CHECK_FALSE(n1.may_write());
  CHECK(n1.status().server == Agent::ServerState::unknown);
  CHECK(fails(n1.stop(generous), Code::conflict, "detached"));
  CHECK(roles.text() == "none>primary");

  n1 = must(Agent::open(path));
  must(n1.start(generous));
  must(n1.wait_for(Agent::Role::primary, generous));
  CHECK(postmaster() == server);
  CHECK(n1.status().leader == "n1");

  // In a pause the agent leaves a stopped server alone.
  must(client.pause());
  ::kill(server, SIGINT);
  CHECK(wait_until([&] { return n1.status().server == Agent::ServerState::stopped; }, generous));
}

TEST_CASE_FIXTURE(Members, "agent: it does not leave a server without a guard") {
  auto n1 = must(Agent::from_text(read(file("n1")) + "guard: off\n"));
  must(n1.start(generous));
  CHECK(fails(n1.detach(generous), Code::conflict, "guard: off"));
}

TEST_CASE_FIXTURE(Members, "agent: it leads in a process whose children the kernel reaps") {
  const auto path = file("n1");
  const auto before = ::signal(SIGCHLD, SIG_IGN);
  {
    auto n1 = must(Agent::open(path));
    CHECK(n1.start(generous));
    CHECK(n1.wait_for(Agent::Role::primary, generous));
  }
  ::signal(SIGCHLD, before);
}

TEST_CASE_FIXTURE(Members, "agent: mistakes get an error") {
  CHECK(fails(Agent::open(dir / "none.yml"), Code::not_found, "none.yml"));
  CHECK(fails(Agent::open(file("n1"), {.name = "daemon"}), Code::denied, "only root"));
  std::ofstream(dir / "empty") << "{}";
  const auto unlinked =
      file("n1", 60, "kubernetes: {labels: {a: b}, kubeconfig: " + dir / "empty" + "}");
  CHECK(fails(must(Agent::open(unlinked)).start(generous), Code::unsupported, "spilo::kubernetes"));
  CHECK(fails(must(Agent::open(unlinked)).start(generous), Code::unsupported, Reason::unsupported));

  ::setenv("PGHOSTADDR", "127.0.0.1", 1);
  CHECK(fails(must(Agent::open(file("n1"))).start(generous), Code::invalid_argument, "PGHOSTADDR"));
  ::unsetenv("PGHOSTADDR");

  auto n1 = must(Agent::open(file("n1")));
  auto moved = std::move(n1);
  CHECK(fails(n1.stop(generous), Code::cancelled));  // NOLINT(bugprone-use-after-move)
  CHECK_FALSE(n1.may_write());
  must(moved.stop(generous));
  CHECK(fails(moved.start(generous), Code::conflict));
}
