#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <array>
#include <ctime>
#include <thread>

#include "pg/base/command.hpp"
#include "pg/base/files.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/node.hpp"
#include "support/certificates.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using State = NodeView::Process;
using Role = NodeView::Role;
using DataDir = NodeView::DataDir;

TEST_CASE("the tests run as a user that PostgreSQL accepts") {
  REQUIRE(unprivileged);
}

TEST_CASE("bootstrap creates a primary with its users; a new agent adopts it") {
  Bench bench;
  Node node(bench, "n1");
  CHECK(node.observe().data_dir == DataDir::empty);
  const auto script = bench.directory / "post.sh";
  {
    std::ofstream out(script);
    out << "#!/bin/sh\necho \"$1|$PGPASSFILE|${SPILO_SECRET:-none}\" > " << script << ".out\n"
        << programs_directory() << "/psql \"$1\" -c 'CREATE TABLE made_by_script()'\n";
  }
  ::chmod(script.c_str(), 0700);
  ::setenv("SPILO_SECRET", "x", 1);
  node.options.post_bootstrap = script + " ";
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  auto view = node.observe();
  INFO(view.problem);
  CHECK(view.process == State::running);
  CHECK(view.role == Role::primary);
  CHECK(view.accepts_writes());
  CHECK(to_int(view.timeline) == 1);
  CHECK(view.flushed != Lsn{});
  CHECK(is_valid(view.system_id));
  CHECK(view.server_version / 10000 >= 13);
  CHECK(view.can_rewind);
  CHECK(view.control_state == "in production");
  CHECK_FALSE(view.pending_restart);
  CHECK(view.start_time.size() == std::string("2026-01-02 03:04:05.123456+00:00").size());
  CHECK(node.value("SELECT string_agg(rolname || rolreplication::text, ',' ORDER BY rolname) FROM "
                   "pg_roles WHERE rolname !~ '^pg_'") == "replicatortrue,rewinderfalse,supertrue");
  CHECK(node.value("SELECT count(*) FROM pg_class WHERE relname = 'made_by_script'") == "1");
  const auto script_saw = slurp(script + ".out");
  CHECK(script_saw.find("none") != std::string::npos);
  CHECK(script_saw.find("secret") == std::string::npos);
  CHECK(slurp(node.options.log_file).find("secret") == std::string::npos);

  // The agent has saved the cluster's configuration in the data directory.
  REQUIRE(node.controller->last_config().has_value());
  CHECK(json::dump(node.controller->last_config()->document) == "{}");
  // A cluster that is restored from the backup of a standby cluster is none itself.
  const auto saved = node.options.data_dir + "/patroni.dynamic.json";
  const auto restored = node.options.data_dir + "/recovery.signal";
  std::ofstream(saved) << R"({"ttl":20,"standby_cluster":{"host":"10.0.0.1"}})";
  CHECK(node.controller->last_config()->standby_cluster);
  std::ofstream(restored).flush();
  CHECK(json::dump(node.controller->last_config()->document) == R"({"ttl":20})");
  CHECK_FALSE(node.controller->forget_copied_config());
  std::filesystem::remove(restored);
  std::ofstream(saved) << "{}";
  // Only a copy of another data directory loses its saved configuration.
  const auto notes = node.options.data_dir + "/spilo.cluster.json";
  std::ofstream(notes) << R"({"directory":")" << pg::identity_of(node.options.data_dir) << R"("})";
  CHECK_FALSE(node.controller->forget_copied_config());
  std::ofstream(notes) << R"({"directory":"1.1"})";
  CHECK(node.controller->forget_copied_config());
  CHECK_FALSE(node.controller->last_config().has_value());
  std::filesystem::remove(notes);
  std::ofstream(saved) << "{}";
  CHECK_FALSE(node.controller->forget_copied_config());  // pg_upgrade copies no notes
  const auto old = view;
  node.agent();
  view = node.observe();
  CHECK(view.process == State::running);
  CHECK(view.postmaster_pid == old.postmaster_pid);
  CHECK(view.start_time == old.start_time);
  REQUIRE_OK(node.stop());
  view = node.observe();
  CHECK(view.process == State::stopped);
  CHECK(view.control_state == "shut down");
  CHECK_FALSE(node.server_exists());

  // pg_waldump must confirm that the shutdown checkpoint is the last record, and that it ends at
  // `checkpoint_end`.
  const auto waldump = run(bench.io, [&]() -> Async<pg::ProgramEnd> {
    pg::Command command(programs_directory() + "/pg_waldump");
    command.arg("--path=" + node.options.data_dir + "/pg_wal").arg("--timeline=1");
    command.arg("--start=" + to_text(view.checkpoint_lsn)).env("LC_ALL", "C");
    co_return co_await pg::run_program(bench.clock, command, bench.clock.now() + 10s);
  }());
  REQUIRE(waldump.has_value());
  INFO(waldump->output);
  CHECK(waldump->output.find("CHECKPOINT_SHUTDOWN") != std::string::npos);
  CHECK(waldump->output.find("invalid record length at " + to_text(view.checkpoint_end)) !=
        std::string::npos);

  // The agent reads pg_control by itself. pg_controldata must show the same values.
  const auto text = run(bench.io, [&]() -> Async<pg::ProgramEnd> {
    pg::Command command(programs_directory() + "/pg_controldata");
    command.arg(node.options.data_dir).env("LC_ALL", "C");
    co_return co_await pg::run_program(bench.clock, command, bench.clock.now() + 10s);
  }());
  REQUIRE(text.has_value());
  const auto file = pg::read_control_file(node.options.data_dir);
  REQUIRE(file.has_value());
  std::array<char, 64> written{};
  std::tm local{};
  const std::time_t seconds = file->written;
  REQUIRE(std::strftime(written.data(), written.size(), "%c", ::localtime_r(&seconds, &local)) > 0);
  for (const auto& [label, value] :
       {std::pair<std::string, std::string>{"Database system identifier:", file->system_id.str()},
        {"Database cluster state:", file->state},
        {"pg_control last modified:", written.data()},
        {"Latest checkpoint location:", to_text(file->checkpoint)},
        {"Latest checkpoint's REDO location:", to_text(file->redo)},
        {"Latest checkpoint's TimeLineID:", std::to_string(to_int(file->timeline))},
        {"Minimum recovery ending location:", to_text(file->min_recovery_point)},
        {"Backup start location:", to_text(file->backup_start)},
        {"wal_log_hints setting:", file->wal_log_hints ? "on" : "off"},
        {"max_connections setting:", std::to_string(file->max_connections)},
        {"max_worker_processes setting:", std::to_string(file->max_worker_processes)},
        {"max_wal_senders setting:", std::to_string(file->max_wal_senders)},
        {"max_prepared_xacts setting:", std::to_string(file->max_prepared_xacts)},
        {"max_locks_per_xact setting:", std::to_string(file->max_locks_per_xact)},
        {"WAL block size:", std::to_string(file->wal_block_size)},
        {"Bytes per WAL segment:", std::to_string(file->wal_segment_size)},
        {"Data page checksum version:", file->checksums ? "1" : "0"}}) {
    CAPTURE(label);
    const auto at = text->output.find(label);
    REQUIRE(at != std::string::npos);
    const auto line = text->output.substr(at, text->output.find('\n', at) - at);
    CHECK(line.ends_with(" " + value));
  }
}

TEST_CASE("a killed postmaster is noticed at once, and none of its processes survives") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  for (const bool adopted : {false, true}) {
    CAPTURE(adopted);
    if (adopted) {
      // A new agent takes over a server that an earlier agent has started.
      REQUIRE_OK(node.start_as_primary());
      node.agent();
    }
    // The agent finds the end of the WAL without running a recovery, even if pg_switch_wal() has
    // left the rest of a segment unused.
    REQUIRE_OK(node.sql(adopted ? "SELECT pg_switch_wal()" : "CREATE TABLE t AS SELECT 1"));
    auto view = node.observe();
    REQUIRE(view.running());
    const auto written = view.flushed;
    node.changes = 0;
    const auto begin = steady();
    ::kill(view.postmaster_pid, SIGKILL);
    CHECK(run_until(bench.io, [&] { return node.changes > 0; }, 60s));
    const auto took = ms_since(begin);
    std::printf("postmaster killed: noticed, and its children gone, after %.1f ms\n", took);
    CHECK_FALSE(node.server_exists());
    view = node.observe();
    CHECK(view.process == State::crashed);
    CHECK(view.role == Role::primary);
    CHECK(view.postmaster_pid == 0);
    CHECK(view.flushed >= written);
    CHECK(to_int(view.flushed) <= to_int(written) + 8192);
  }
}

TEST_CASE("a killed postmaster that cannot be reaped counts as down, and so do its children") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  const auto program = bench.directory / "postgres";
  // This stand-in for `postgres` waits until the test opens the FIFO for writing.
  const auto gate = bench.directory / "gate";
  REQUIRE(::mkfifo(gate.c_str(), 0600) == 0);
  std::ofstream(program) << "#!/bin/sh\ncase \"$*\" in *--version*|*' -C '*) exec "
                         << programs_directory() << "/postgres \"$@\";; esac\n: <" << gate
                         << "\nexec " ODD_PROCESS " \"$@\"\n";
  REQUIRE(::chmod(program.c_str(), 0700) == 0);
  for (const bool adopted : {false, true}) {
    CAPTURE(adopted);
    node.options.bin_name["postgres"] = program;
    node.agent();
    ha::Task start;
    start.kind = ha::TaskKind::start;
    start.as_primary = true;
    // On a busy machine, the time might be over before the agent starts the program.
    auto begun = State::stopped;
    for (start.timeout = 100ms; begun == State::stopped && start.timeout < 60s;
         start.timeout *= 2) {
      CHECK(node.perform(start).error().is(errc::timed_out));
      begun = node.observe().process;
    }
    // The stand-in has not changed to the data directory yet. The agent must not conclude that the
    // data directory was moved away.
    REQUIRE(begun == State::starting);
    std::ofstream(gate).close();
    REQUIRE(node.observe_until([&](const NodeView& v) {
      return v.postmaster_pid != 0 &&
             guard::postmaster_pid(node.options.data_dir.c_str()) == v.postmaster_pid;
    }));
    CHECK(node.last.process == State::starting);
    const int pid = node.last.postmaster_pid;
    if (adopted) {
      node.agent();
      REQUIRE(node.observe().postmaster_pid == pid);
    }
    REQUIRE(::kill(pid, SIGTERM) == 0);
    REQUIRE(wait_until([&] { return !guard::can_act(pid); }, 60s));
    REQUIRE(::kill(pid, 0) == 0);  // ended, but not reaped: its id still exists
    const auto view = node.observe();
    CHECK(view.down());
    CHECK(view.postmaster_pid == 0);
    CHECK_FALSE(node.server_exists());
    // The agent must not start another server beside this process, which might still use the port.
    const auto refused = node.perform(start);
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("does not end") != std::string::npos);
    REQUIRE(::kill(pid, SIGKILL) == 0);
    node.options.bin_name.clear();
    node.controller->reconfigure(node.options);
    REQUIRE_OK(node.start_as_primary());
    CHECK(node.observe().accepts_writes());
    REQUIRE_OK(node.stop());
  }
}

TEST_CASE("a server starts although the lock file of its socket is stale") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  // After the restart of a container, another process can have the id of the old postmaster.
  pg::Command other("/bin/sleep");
  other.arg("600");
  const auto pid = pg::start_program(other, STDERR_FILENO);
  REQUIRE_OK(pid);
  const auto lock = bench.directory / fmt::format(".s.PGSQL.{}.lock", node.options.port);
  SUBCASE("the file is of this data directory") {
    std::ofstream(lock) << *pid << "\n" << node.options.data_dir << "\n";
    CHECK(node.start_as_primary().has_value());
  }
  SUBCASE("a power failure has left the file without content") {
    std::ofstream(lock) << std::string(80, '\0');
    std::filesystem::last_write_time(lock, std::filesystem::last_write_time(lock) - 1min);
    CHECK(node.start_as_primary().has_value());
  }
  SUBCASE("the file of another data directory stays") {
    std::ofstream(lock) << *pid << "\n" << node.options.data_dir << "2\n";
    CHECK(node.start_as_primary().has_error());
    CHECK(std::filesystem::exists(lock));
  }
  ::kill(*pid, SIGKILL);
  ::waitpid(*pid, nullptr, 0);
}

TEST_CASE("a server starts although a power failure has left postmaster.pid without content") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  for (const std::size_t zero_bytes : {0U, 80U}) {
    CAPTURE(zero_bytes);
    REQUIRE_OK(node.stop());
    std::ofstream(node.options.data_dir + "/postmaster.pid") << std::string(zero_bytes, '\0');
    REQUIRE_OK(node.start_as_primary());
  }
}

TEST_CASE("a postmaster without postmaster.pid is stopping, not starting") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const int pid = node.observe().postmaster_pid;
  // Simulate a postmaster that is about to end: it has removed postmaster.pid and accepts no
  // connections.
  REQUIRE_OK(
      node.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE "
               "application_name = 'libspilo'"));
  REQUIRE(::kill(pid, SIGSTOP) == 0);
  const auto file = node.options.data_dir + "/postmaster.pid";
  std::filesystem::rename(file, file + ".kept");
  const auto view = node.observe(2s);
  CHECK(view.postmaster_pid == pid);
  CHECK(view.process == State::stopping);
  std::filesystem::rename(file + ".kept", file);
  REQUIRE(::kill(pid, SIGCONT) == 0);
  CHECK(node.observe_until([](const NodeView& v) { return v.running(); }));
}

TEST_CASE("a smart shutdown does not wait for the agent's own session") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto before = node.observe();
  REQUIRE(before.running());
  REQUIRE(::kill(before.postmaster_pid, SIGTERM) == 0);
  REQUIRE(node.observe_until([](const NodeView& v) { return v.down(); }));
  CHECK(node.last.control_state == "shut down");
}

TEST_CASE("a slow answer of pg_rewind does not mean that it is missing") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto program = bench.directory / "pg_rewind";
  const auto asked = bench.directory / "asked";
  std::ofstream(program) << "#!/bin/sh\necho asked > " << asked << "\nexec sleep 1000\n";
  REQUIRE(::chmod(program.c_str(), 0700) == 0);
  node.options.bin_name["pg_rewind"] = program;
  node.options.answer_limit = 2s;
  node.agent();
  CHECK(node.observe_until([](const NodeView& v) { return v.can_rewind; }));
  CHECK(std::filesystem::exists(asked));
  // This pg_rewind does not exist at all, and the agent must notice that.
  node.options.bin_name["pg_rewind"] = program + "-of-nobody";
  node.agent();
  REQUIRE(node.observe_until([](const NodeView& v) { return v.running(); }));
  CHECK_FALSE(node.last.can_rewind);
}

TEST_CASE("kill_now leaves no process") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto begin = steady();
  REQUIRE(node.controller->kill_now().has_value());
  std::printf("kill_now took %.1f ms\n", ms_since(begin));
  CHECK_FALSE(node.server_exists());
  CHECK(node.observe().process == State::crashed);
}

TEST_CASE("a data directory that its group can write is closed, and its server starts") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto open_and_look = [&] {
    REQUIRE(::chmod(node.options.data_dir.c_str(), 02770) == 0);
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::initialized);
    return view.process;
  };
  CHECK(open_and_look() == State::running);
  REQUIRE_OK(node.stop());
  CHECK(open_and_look() == State::stopped);
  REQUIRE_OK(node.start_as_primary());
}

TEST_CASE("unusable surroundings give an error in one sentence, and nothing is changed") {
  Bench bench;
  Node node(bench, "n1");
  SUBCASE("not empty, no PG_VERSION") {
    ::mkdir(node.options.data_dir.c_str(), 0700);
    std::ofstream(node.options.data_dir + "/precious") << "data";
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.problem.find("precious") != std::string::npos);
    CHECK(node.perform(ha::TaskKind::bootstrap).error().is(errc::denied));
    CHECK(slurp(node.options.data_dir + "/precious") == "data");
  }
  SUBCASE("not writable") {
    ::mkdir(node.options.data_dir.c_str(), 0500);
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.problem.find("not writable") != std::string::npos);
  }
  SUBCASE("owned by somebody else") {
    node.options.data_dir = "/usr";
    node.agent();
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.problem.find("belongs to user id 0") != std::string::npos);
    node.options.data_dir = bench.directory / "n1";
  }
  SUBCASE("another major version") {
    ::mkdir(node.options.data_dir.c_str(), 0700);
    std::ofstream(node.options.data_dir + "/PG_VERSION") << "9\n";
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.problem.find("of PostgreSQL 9") != std::string::npos);
  }
  SUBCASE("no programs") {
    node.options.bin_dir = "/nowhere";
    node.agent();
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.problem.find("bin_dir") != std::string::npos);
  }
}

TEST_CASE("taken port, wrong password, odd values") {
  Bench bench;
  Node node(bench, "n1");
  // Invalid parameters are ignored with a warning. The others are used.
  node.options.parameters.set("work_mem", "a lot")
      .set("no_such_parameter", 1)
      .set("max_connections", 10);
  node.options.parameters.set("log_min_messages", json::Value::array()).set("work mem", "1MB");
  node.options.parameters.set("maintenance_work_mem", "32MB");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  for (const char* name :
       {"work_mem", "no_such_parameter", "max_connections", "log_min_messages", "work mem"}) {
    CAPTURE(name);
    CHECK(node.logged.find(std::string("postgresql.parameters.") + name) != std::string::npos);
  }
  CHECK(node.value("SHOW maintenance_work_mem") == "32MB");
  CHECK(node.value("SHOW max_connections") == "100");

  SUBCASE("wrong password: it runs, and the reason why we can't look is told") {
    const auto good = node.options.superuser.password;
    node.options.superuser.password = "wrong";
    node.agent();
    const auto view = node.observe();
    CHECK(view.process == State::running);
    CHECK(view.role == Role::primary);
    CHECK(view.problem.find("28P01") != std::string::npos);
    CHECK(view.problem.find("LOCATION") == std::string::npos);
    CHECK(view.problem.find("; the password under postgresql.authentication is not the one that "
                            "this server has") != std::string::npos);
    CHECK(view.configuration_problem == "the agent can't read the server's state: " + view.problem);
    CHECK(view.problem.find("wrong") == std::string::npos);
    node.options.superuser.password = good;
  }
  SUBCASE("refused certificate: it runs, and the reason why we can't look is told") {
    const Certificates certificates(bench.directory);
    node.options.parameters.set("ssl", true)
        .set("ssl_cert_file", certificates.file("server.crt"))
        .set("ssl_key_file", certificates.file("server.key"));
    node.agent();
    REQUIRE_OK(node.perform(ha::TaskKind::reload));
    CHECK(node.observe_until([&](const NodeView&) { return node.value("SHOW ssl") == "on"; }));
    node.options.superuser.sslmode = "verify-ca";
    node.options.superuser.sslrootcert = certificates.file("other-ca.crt");
    node.agent();
    const auto view = node.observe();
    CHECK(view.process == State::running);
    CHECK(view.configuration_problem.find("certificate verify failed; the certificate of that "
                                          "server has expired, or") != std::string::npos);
    node.options.superuser.sslmode.clear();
    node.options.superuser.sslrootcert.clear();
  }
  SUBCASE("taken port") {
    Node other(bench, "n2");
    other.options.port = node.options.port;
    other.agent();
    const auto failed = other.perform(ha::TaskKind::bootstrap);
    REQUIRE(failed.has_error());
    INFO(failed.error().text());
    CHECK(failed.error().is(errc::unavailable));
    CHECK(failed.error().text().starts_with(
        fmt::format("port {} on 127.0.0.1 is taken by another process; end that one (`ss -ltnp` "
                    "names it) or change postgresql.listen",
                    node.options.port)));
    // The failed creation has left nothing behind, so it can be repeated.
    CHECK_FALSE(std::filesystem::exists(other.options.data_dir + ".new"));
    CHECK(other.observe().data_dir == DataDir::empty);
    other.options.port = free_port();
    other.agent();
    REQUIRE_OK(other.perform(ha::TaskKind::bootstrap));
  }
  SUBCASE("pending restart and reload") {
    DynamicConfig dynamic;
    dynamic.document =
        *json::parse(R"({"postgresql":{"parameters":{"max_connections":150,"work_mem":"5MB"}}})");
    node.controller->configure(dynamic);
    node.options.parameters.set("shared_buffers", "24MB").set("deadlock_timeout", "3s");
    node.options.parameters.erase("work_mem");
    node.controller->reconfigure(node.options);
    REQUIRE_OK(node.perform(ha::TaskKind::reload));
    CHECK(node.observe_until([](const NodeView& v) { return v.pending_restart; }));
    CHECK(node.observe_until(
        [&](const NodeView&) { return node.value("SHOW deadlock_timeout") == "3s"; }));
    CHECK(json::dump(node.last.pending_restart_reason)
              .find(R"("max_connections":{"old_value":"100","new_value":"150"})") !=
          std::string::npos);
    CHECK(json::dump(node.last.pending_restart_reason).find("shared_buffers") != std::string::npos);
    REQUIRE_OK(node.perform(ha::TaskKind::restart));
    const auto view = node.observe();
    CHECK_FALSE(view.pending_restart);
    CHECK(view.accepts_writes());
    CHECK(node.value("SHOW max_connections") == "150");
  }
  SUBCASE("slots are made and dropped") {
    const auto sync = [&](const SlotPlan& plan) {
      return run(bench.io, node.controller->sync_slots(plan, bench.clock.now() + 60s));
    };
    const auto names = [&] {
      std::string out;
      for (const auto& [name, at] : node.observe().slots) out += name;
      return out;
    };
    SlotPlan plan;
    plan.wanted = {{"a"}, {"b"}};
    REQUIRE_OK(sync(plan));
    CHECK(names() == "ab");
    plan.wanted = {{"b"}, {"c"}};
    plan.drop_others = false;
    REQUIRE_OK(sync(plan));
    CHECK(names() == "abc");
    plan.drop_others = true;
    plan.spared = {"a"};
    REQUIRE_OK(sync(plan));
    CHECK(names() == "abc");
    plan.spared.clear();
    REQUIRE_OK(sync(plan));
    CHECK(names() == "bc");

    // The standby of slot `b` streams from another server, so the agent moves the slot forward. The
    // standby of slot `c` streams from this server, and moves its slot itself.
    REQUIRE_OK(node.sql("CREATE TABLE moved AS SELECT generate_series(1, 10000)"));
    const auto end = node.observe().flushed;
    plan.wanted = {{"b", false, end}, {"c", true, end}};
    REQUIRE_OK(sync(plan));
    const auto slots = node.observe().slots;
    CHECK(slots.at("b") == end);
    CHECK(slots.at("c") < end);
  }
  SUBCASE("callbacks run with action, role and scope, and without our environment") {
    const auto script = bench.directory / "callback.sh";
    std::ofstream(script) << "#!/bin/sh\necho \"$@ ${SPILO_SECRET:-none}\" > " << script
                          << ".tmp; mv " << script << ".tmp " << script << ".out\n";
    ::chmod(script.c_str(), 0700);
    node.options.callbacks["on_start"] = script + " 'first arg'";
    node.agent();
    node.controller->run_callback("on_start", "primary");
    CHECK(run_until(bench.io, [&] { return ::access((script + ".out").c_str(), R_OK) == 0; }, 60s));
    CHECK(slurp(script + ".out") == "first arg on_start primary test none\n");
  }
}

TEST_CASE("a promotion removes a recovery.signal that the standby has kept") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto signal = b.options.data_dir + "/recovery.signal";
  std::ofstream{signal}.flush();
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK_FALSE(std::filesystem::exists(signal));
}

TEST_CASE("a replica whose replay has locked a system catalogue can be promoted") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  pg::ConnectParams params;
  params.set("host", "127.0.0.1").set("port", std::to_string(a.options.port));
  params.set("user", a.options.superuser.username).set("password", a.options.superuser.password);
  params.set("dbname", "postgres");
  const auto deadline = bench.clock.now() + 50s;
  const auto session = run(bench.io, pg::Connection::open(bench.clock, params, deadline));
  REQUIRE(session.has_value());
  const auto locked = run(
      bench.io,
      (*session)->query("BEGIN; LOCK TABLE pg_authid, pg_class; SELECT pg_switch_wal()", deadline));
  REQUIRE_OK(locked);
  REQUIRE(wait_until([&] { return b.observe(1s).process == NodeView::Process::hung; }, 60s));
  // The pending signals of this thread also show in the status of the startup process. The pause only
  // limits their rate: no check waits for it.
  const std::jthread signals([](const std::stop_token& stop) {
    sigset_t all;
    ::sigfillset(&all);
    ::pthread_sigmask(SIG_BLOCK, &all, nullptr);
    while (!stop.stop_requested() && ::raise(SIGRTMIN) == 0) std::this_thread::sleep_for(20ms);
  });
  // Without a new record, the standby seems to wait for a primary. But commits still wait for it.
  NodeView waits;
  REQUIRE(wait_until([&] { return (waits = b.observe(1s)).has_started(); }, 60s));
  CHECK(waits.streaming);
  REQUIRE(a.controller->kill_now().has_value());
  REQUIRE(
      wait_until([&] { return (waits = b.observe(1s)).has_started() && !waits.streaming; }, 60s));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
}

TEST_CASE("an agent that ends waits until its last note about the cluster is on the disk") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  node.controller->remember({.newest_grant = 1});
  node.controller->remember({.newest_grant = 2});
  REQUIRE_OK(run(bench.io, node.controller->remembered(bench.clock.now() + 50s)));
  CHECK(node.observe().remembered.newest_grant == 2);
}

TEST_CASE(
    "a primary that was started without an agent is told from one that an agent has led with") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK_FALSE(node.observe().never_led);  // nothing is known about a single server
  node.controller->remember({.led_server = node.observe().start_time});
  REQUIRE_OK(run(bench.io, node.controller->remembered(bench.clock.now() + 50s)));
  CHECK_FALSE(node.observe().never_led);
  // The agent's next session may have another time zone.
  node.controller->remember(
      {.led_server = node.value("SELECT to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC' + "
                                "interval '9 hours', 'YYYY-MM-DD HH24:MI:SS.US') || '+09:00'")});
  REQUIRE_OK(run(bench.io, node.controller->remembered(bench.clock.now() + 50s)));
  CHECK_FALSE(node.observe().never_led);
  REQUIRE_OK(node.stop());
  REQUIRE_OK(node.start_as_primary());
  CHECK(node.observe().never_led);
  std::ofstream(node.options.data_dir + "/postmaster.opts")
      << R"(/usr/bin/postgres "-D" "data" "--config-file=postgresql.conf" "--cluster_name=demo")";
  CHECK_FALSE(node.observe().never_led);  // Patroni has started it
}

TEST_CASE("a recovery does not begin while its target is in the file that the agent overwrites") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.stop());
  const auto conf = a.options.data_dir + "/postgresql.conf";
  std::ofstream(a.options.data_dir + "/recovery.signal").flush();
  const std::string own = slurp(conf);
  const std::string target = "  recovery_target_name='before the mistake'\r\n";
  std::ofstream(a.options.data_dir + "/target.conf") << target;
  for (const auto& text : {own + target,
                           target + own,
                           own + "RECOVERY_TARGET_XID = 700\n",
                           own + "recovery_target_timeline = '1'\n",
                           own + "include 'target.conf'\n"}) {
    CAPTURE(text);
    std::ofstream(conf) << text;
    const auto refused = a.start_as_primary();
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("postgresql.auto.conf") != std::string::npos);
    CHECK(slurp(conf) == text);
  }
}
