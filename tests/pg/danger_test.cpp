// Tests what must never happen during failures: the agent considers a running server down, a
// promotion takes effect after its deadline, or the agent removes the only copy of some data.
#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>
#include <vector>

#include "pg/copy/new_copy.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/pair.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/no_free_descriptor.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using State = NodeView::Process;
using Role = NodeView::Role;
using DataDir = NodeView::DataDir;

namespace fs = std::filesystem;

namespace {

// Returns the process id of a child of the postmaster. It is found by its title.
int server_process(const std::string& data_dir, const std::string& title) {
  const auto postmaster = guard::postmaster_pid(data_dir.c_str());
  for (const auto& entry : fs::directory_iterator("/proc")) {
    const int pid = std::atoi(entry.path().filename().c_str());
    if (pid <= 0 || slurp(entry.path() / "cmdline").find(": " + title) == std::string::npos)
      continue;
    const auto stat = slurp(entry.path() / "stat");
    const auto fields = stat.substr(stat.rfind(')') + 1);
    if (std::atoi(fields.c_str() + 3) == postmaster) return pid;
  }
  return 0;
}

std::string only_sibling(const Node& node, const std::string& kind) {
  std::string found;
  for (const auto& entry : fs::directory_iterator(fs::path(node.options.data_dir).parent_path()))
    if (entry.path().string().starts_with(node.options.data_dir + kind)) found = entry.path();
  return found;
}

}  // namespace

TEST_CASE("a running server is seen even if its directory or programs cannot be used") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().accepts_writes());
  const auto& dir = node.options.data_dir;
  for (const char* what : {"the programs are gone, or too slow to tell their version",
                           "the control file can't be read"}) {
    CAPTURE(what);
    const std::string_view harm = what;
    if (harm.find("control") != harm.npos)
      fs::permissions(dir + "/global/pg_control", fs::perms(0));
    if (harm.find("programs") != harm.npos) node.options.bin_dir = "/nowhere";
    if (harm.find("programs") != harm.npos) node.agent();
    const auto view = node.observe();
    INFO(view.problem);
    CHECK(view.data_dir == DataDir::unusable);
    CHECK(view.alive());
    CHECK(view.role == Role::primary);
    CHECK_FALSE(view.accepts_writes());
    CHECK(node.server_exists());
    fs::permissions(dir + "/global/pg_control", fs::perms(0600));
    if (harm.find("programs") != harm.npos) {
      node.options.bin_dir = programs_directory();
      node.agent();
    }
    CHECK(node.observe().accepts_writes());
  }
}

TEST_CASE("a data directory that an agent can't read does not count as empty") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().accepts_writes());
  NodeView view;
  // Work in the background can close a descriptor, and the agent then reads the directory.
  const auto meets_shortage = [&] {
    const NoFreeDescriptor shortage;
    view = node.observe();
    return view.data_dir != DataDir::initialized;
  };
  CHECK(wait_until(meets_shortage, 30s));
  INFO(view.problem);
  CHECK(view.data_dir == DataDir::unusable);
  CHECK(view.alive());
  CHECK(view.role == Role::primary);
  CHECK(node.observe().accepts_writes());
  REQUIRE(node.server_exists());
  {
    const NoFreeDescriptor shortage;
    CHECK(node.controller->kill_now().has_value());
  }
  CHECK(run_until(bench.io, [&] { return !node.server_exists(); }, 30s));
}

TEST_CASE("data on another device are not taken for the same data") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  // In a snapshot of a volume, all files have the same inodes and the same times of creation. Only
  // the device shows that it is another volume.
  struct statx info{};
  REQUIRE(::statx(AT_FDCWD, node.options.data_dir.c_str(), 0, STATX_BASIC_STATS, &info) == 0);
  const auto device = fmt::format("-{:x}.{:x}", info.stx_dev_major, info.stx_dev_minor);
  CHECK(node.observe().home.ends_with(device));
}

TEST_CASE("a server whose postmaster.pid can't be read is not taken for dead") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  node.agent();
  const auto before = node.observe();
  REQUIRE(before.running());
  const auto file = node.options.data_dir + "/postmaster.pid";
  fs::permissions(file, fs::perms(0));
  const auto view = node.observe();
  CHECK(view.running());
  CHECK(view.postmaster_pid == before.postmaster_pid);
  fs::permissions(file, fs::perms(0600));
  CHECK(node.observe().start_time == before.start_time);
  // A new agent has never read postmaster.pid. It must not consider the server down either.
  fs::permissions(file, fs::perms(0));
  node.agent();
  const auto unknown = node.observe();
  CHECK(unknown.alive());
  CHECK(node.server_exists());
  fs::permissions(file, fs::perms(0600));
  CHECK(node.observe().start_time == before.start_time);
  REQUIRE_OK(node.stop());
}

TEST_CASE("a server whose directory was moved away is ended") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  for (const char* agent : {"the one that started the server", "a new one", "started later"}) {
    CAPTURE(agent);
    const bool adopted = agent == std::string_view("a new one");
    const bool late = agent == std::string_view("started later");
    if (adopted || late) REQUIRE_OK(node.start_as_primary());
    if (adopted) node.agent();
    REQUIRE(node.observe().running());
    const auto elsewhere = node.options.data_dir + "-moved";
    if (late) {
      // A server that is still at its path is left alone.
      node.agent();
      node.controller->end_moved_server();
      REQUIRE(node.server_exists());
      node.agent();
    }
    fs::rename(node.options.data_dir, elsewhere);
    if (late) node.controller->end_moved_server();
    if (adopted) fs::create_directory(node.options.data_dir);
    const auto view = node.observe();
    CHECK(view.data_dir == DataDir::empty);
    CHECK(view.down());
    CHECK_FALSE(guard::server_processes_exist(elsewhere.c_str()));
    // A write of the agent's own notes may have been under way during the move.
    if (adopted) fs::remove_all(node.options.data_dir);
    fs::rename(elsewhere, node.options.data_dir);
    CHECK(node.observe().process == State::crashed);
  }
}

TEST_CASE("a new agent ends the old server if the link data_dir has got another target") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.perform(ha::TaskKind::stop));
  const auto link = node.options.data_dir;
  fs::rename(link, link + "-first");
  fs::create_directory_symlink(link + "-first", link);
  node.agent();
  REQUIRE_OK(node.start_as_primary());
  node.agent();
  node.controller->end_moved_server();
  REQUIRE(guard::server_processes_exist((link + "-first").c_str()));
  fs::remove(link);
  fs::create_directory(link + "-second");
  fs::create_directory_symlink(link + "-second", link);
  node.agent();
  node.controller->end_moved_server();
  CHECK_FALSE(guard::server_processes_exist((link + "-first").c_str()));
}

TEST_CASE("a server is not started before the volumes of its tablespaces are mounted") {
  Bench bench;
  Node node(bench, "n1");
  const auto space = bench.directory / "space";
  const auto volume = bench.directory / "volume";
  fs::create_directory(space);
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLESPACE s LOCATION '" + space + "'"));
  REQUIRE_OK(node.sql("CREATE TABLE t TABLESPACE s AS SELECT generate_series(1, 1000) AS i"));
  REQUIRE_OK(node.sql("CHECKPOINT"));
  REQUIRE(node.controller->kill_now().has_value());
  fs::rename(space, volume);
  SUBCASE("the mount point is empty") {
    fs::create_directory(space);
  }
  SUBCASE("the mount point does not exist") {}
  for (const auto kind : {ha::TaskKind::start, ha::TaskKind::restart, ha::TaskKind::rejoin}) {
    const auto refused = node.perform(kind);
    REQUIRE(refused.has_error());
    CHECK(refused.error().text().find("Mount its volume") != std::string::npos);
    CHECK_FALSE(node.server_exists());
  }
  CHECK((!fs::exists(space) || fs::is_empty(space)));
  fs::remove(space);
  fs::rename(volume, space);
  REQUIRE_OK(node.start_as_primary());
  CHECK(node.value("SELECT count(*) FROM t") == "1000");
}

TEST_CASE("the log of a crashed primary has no known end before the volume of pg_wal is mounted") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS i"));
  REQUIRE(node.controller->kill_now().has_value());
  const fs::path wal = node.options.data_dir + "/pg_wal";
  const fs::path volume = bench.directory / "volume";
  fs::rename(wal, volume);
  fs::create_directory(wal);
  CHECK(node.observe().last_lsn() == Lsn{});
  fs::remove(wal);
  fs::rename(volume, wal);
  const auto view = node.observe();
  CHECK(view.last_lsn() > view.checkpoint_lsn);
}

TEST_CASE("a data directory that a person has emptied gets a new copy") {
  Bench bench;
  Node leader(bench, "n1");
  Node replica(bench, "n2");
  REQUIRE_OK(leader.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(replica.perform(ha::TaskKind::clone, leader));
  REQUIRE(replica.observe_until(Node::streams));
  REQUIRE_OK(replica.stop());
  const auto& dir = replica.options.data_dir;
  for (const auto& entry : fs::directory_iterator(dir)) fs::remove_all(entry);
  // The agent had begun to start the server, and writes its files once more.
  CHECK(replica.start_as_primary().has_error());
  replica.controller->remember({.members = {NodeName("n1")}});
  std::ofstream(dir + "/pg_hba.conf") << "local all all peer\n";
  CHECK(replica.observe().data_dir == DataDir::unusable);  // a person has written this file
  fs::remove(dir + "/pg_hba.conf");
  std::ofstream(dir + "/spilo.cluster.json.tmp") << "{";  // a write that has not ended
  CHECK(replica.observe().data_dir == DataDir::empty);
  CHECK_FALSE(fs::is_empty(dir));
  REQUIRE_OK(replica.perform(ha::TaskKind::clone, leader));
  CHECK(replica.observe_until(Node::streams));
}

TEST_CASE("a server that was killed on a disk that does not answer is down") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().accepts_writes());
  const auto file = node.options.data_dir + "/PG_VERSION";
  fs::rename(file, file + ".kept");
  REQUIRE(::mkfifo(file.c_str(), 0600) == 0);  // opening it blocks
  const auto observe = [&] {
    return run(bench.io, node.controller->observe(bench.clock.now() + 500ms));
  };
  CHECK(observe().has_error());
  REQUIRE_OK(node.controller->kill_now());
  const auto killed = observe();
  REQUIRE(killed.has_value());
  CHECK(killed->process == NodeView::Process::crashed);
  CHECK(killed->role == Role::primary);
  fs::rename(file + ".kept", bench.directory / "version");
  {
    const std::ofstream wakes_the_readers(file);
  }
  fs::rename(bench.directory / "version", file);
  REQUIRE_OK(node.start_as_primary());
}

TEST_CASE("a disk that does not answer delays only the observation") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe().accepts_writes());
  const auto file = node.options.data_dir + "/PG_VERSION";
  fs::rename(file, file + ".kept");
  // PG_VERSION is now a FIFO. Opening it blocks, like a file on a file server that does not answer.
  REQUIRE(::mkfifo(file.c_str(), 0600) == 0);
  int beats = 0;  // how often the event loop ran meanwhile
  std::function<void(boost::system::error_code)> beat = [&](boost::system::error_code ec) {
    if (ec) return;
    ++beats;
    bench.clock.async_wait(bench.clock.now() + 20ms,
                           [&beat](boost::system::error_code next) { beat(next); });
  };
  beat({});
  const auto observe = [&](Duration limit) {
    return run(bench.io, node.controller->observe(bench.clock.now() + limit));
  };
  const auto began = steady();
  const auto known = observe(5s);
  CHECK(ms_since(began) < 50'000);
  REQUIRE(known.has_error());
  CHECK(known.error().is(errc::timed_out));
  CHECK(known.error().text().find("data_dir " + node.options.data_dir + " does not answer") !=
        std::string::npos);
  CHECK(beats > 5);
  // A new agent gets no answer from the disk either. It must not conclude that the directory is
  // empty, or that the server is down.
  node.options.answer_limit = 2s;
  node.agent();
  const auto unknown = observe(500ms);
  REQUIRE(unknown.has_value());
  CHECK(unknown->data_dir == DataDir::unusable);
  CHECK(unknown->alive());
  CHECK_FALSE(unknown->accepts_writes());
  const auto refused = node.stop();
  REQUIRE(refused.has_error());
  CHECK(refused.error().is(errc::timed_out));
  CHECK(node.server_exists());
  // The disk answers again. The agent reports this immediately.
  const int changes = node.changes;
  fs::rename(file + ".kept", bench.directory / "version");
  {
    const std::ofstream wakes_the_readers(file);
  }
  CHECK(run_until(bench.io, [&] { return node.changes > changes; }, 60s));
  fs::rename(bench.directory / "version", file);
  CHECK(node.observe().accepts_writes());
  REQUIRE_OK(node.stop());
}

TEST_CASE("a primary does not stop to follow a replica of its own cluster") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  ha::Task task;
  task.kind = ha::TaskKind::stop;
  task.upstream.name = NodeName("localhost");
  task.upstream.conn_url = "postgres://localhost:" + std::to_string(b.options.port) + "/postgres";
  task.upstream.remote = task.upstream.may_take_over = true;
  const auto stopped = a.perform(task);
  REQUIRE(stopped.has_error());
  INFO(stopped.error().text());
  CHECK(stopped.error().is(errc::conflict));
  CHECK(stopped.error().text().find("is a member of this cluster") != std::string::npos);
  CHECK(a.observe().accepts_writes());
}

TEST_CASE("a promotion that does not end in time cannot happen later") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  const auto startup = server_process(b.options.data_dir, "startup");
  REQUIRE(startup > 0);
  REQUIRE(::kill(startup, SIGSTOP) == 0);
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeout = 500ms;
  const auto failed = b.perform(promote);
  REQUIRE(failed.has_error());
  CHECK(failed.error().is(errc::timed_out));
  ::kill(startup, SIGCONT);
  CHECK_FALSE(b.server_exists());
  const auto view = b.observe();
  CHECK(view.down());
  CHECK(view.role == Role::replica);
  REQUIRE_OK(b.perform(ha::TaskKind::start, a));
  CHECK(b.observe_until([](const NodeView& v) { return v.streaming && v.role == Role::replica; }));
}

TEST_CASE("a promotion continues if PostgreSQL restarts, but never on the old timeline") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  bool late = false;
  SUBCASE("before the startup process has read the request") {}
  SUBCASE("after it has removed standby.signal") {
    late = true;
  }
  const auto startup = server_process(b.options.data_dir, "startup");
  REQUIRE(startup > 0);
  REQUIRE(::kill(startup, SIGSTOP) == 0);
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  std::optional<Result<void>> promoted;
  boost::asio::co_spawn(bench.io,
                        b.controller->perform(promote),
                        [&](std::exception_ptr failure, Result<void> result) {
                          if (failure) std::rethrow_exception(failure);
                          promoted = std::move(result);
                        });
  REQUIRE(run_until(bench.io, [&] { return fs::exists(b.options.data_dir + "/promote"); }, 60s));
  if (late) fs::remove(b.options.data_dir + "/standby.signal");
  // PostgreSQL restarts all its processes if one of them is killed.
  ::kill(server_process(b.options.data_dir, "background writer"), SIGKILL);
  ::kill(startup, SIGCONT);
  REQUIRE(run_until(bench.io, [&] { return promoted.has_value(); }, 200s));
  CHECK(promoted->has_value() == !late);
  CHECK(b.server_exists() == !late);
  const auto view = b.observe();
  CHECK(view.role == (late ? Role::replica : Role::primary));
  CHECK(view.timeline == TimelineId{late ? 1U : 2U});
}

TEST_CASE("the WAL segment of an interrupted promotion does not end the next one") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE(b.observe_until([](const NodeView& v) { return !v.streaming; }));
  // PostgreSQL creates the first segment of a new timeline before the timeline's history file.
  const auto segment = (to_int(b.last.replayed) - 1) >> 24;
  std::ofstream(fmt::format(
      "{}/pg_wal/00000002{:08X}{:08X}", b.options.data_dir, segment >> 8, segment & 0xFF))
      << "";
  b.agent();
  CHECK(b.observe().timeline == TimelineId{1});
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe().timeline == TimelineId{2});
}

TEST_CASE("a crashed primary is compared with a standby that has written on its timeline, too") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t AS SELECT 1 AS i"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(b.stop());
  REQUIRE_OK(a.sql("INSERT INTO t VALUES (10)"));
  REQUIRE_OK(a.controller->kill_now());
  // Without standby.signal, a standby that recovers from a crash becomes a primary on the timeline
  // that it has. Its agent ends it.
  REQUIRE_OK(b.start_as_primary());
  REQUIRE_OK(b.sql("INSERT INTO t SELECT 100 FROM generate_series(1, 1000)"));
  REQUIRE_OK(b.controller->kill_now());
  REQUIRE_OK(b.perform(ha::TaskKind::start));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(a.logged.find("rejoin n2: full copy") != std::string::npos);
  CHECK(a.observe_until([&](const NodeView& v) {
    return v.streaming && a.value("SELECT sum(i) FROM t") == "100001";
  }));
}

TEST_CASE("the pg_rewind of a dead agent does not write into the next copy") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(b.stop());
  const auto fifo = bench.directory / "nobody-writes-here";
  REQUIRE(::mkfifo(fifo.c_str(), 0600) == 0);
  const Process orphan(
      {"/bin/sh", "-c", "read line < " + fifo, "pg_rewind", "-D", b.options.data_dir},
      bench.directory / "orphan.log");
  // Between fork and exec, the child still has the command line of this test. Wait until it has its
  // own, by which the agent recognises it.
  REQUIRE(wait_until(
      [&] {
        return slurp("/proc/" + std::to_string(orphan.pid()) + "/cmdline").find("pg_rewind") !=
               std::string::npos;
      },
      60s));
  std::ofstream(b.options.data_dir + ".rewinding") << "x";
  REQUIRE_OK(b.perform(ha::TaskKind::rejoin, a));
  CHECK_FALSE(runs(orphan.pid()));
}

TEST_CASE("only the remains of our own copies are removed") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  const auto foreign = {b.options.data_dir + ".old-before-upgrade",
                        b.options.data_dir + ".old-2025",
                        b.options.data_dir + ".old-1764035161",
                        b.options.data_dir + ".new"};
  for (const auto& path : foreign) {
    fs::create_directory(path);
    std::ofstream(path + "/precious") << "data";
  }
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));
  // Copy again. When the new copy streams, the agent removes the old one.
  const auto reinit = reinit_from(a);
  REQUIRE_OK(b.perform(reinit));
  REQUIRE(b.observe_until([&](const NodeView& v) {
    return v.streaming && b.logged.find("the new copy streams: removing") != std::string::npos;
  }));
  run_until(bench.io, [] { return false; }, 300ms);
  CHECK(slurp(b.options.data_dir + ".old-before-upgrade/precious") == "data");
  CHECK(slurp(b.options.data_dir + ".old-2025/precious") == "data");
  CHECK(slurp(b.options.data_dir + ".old-1764035161/precious") == "data");
  CHECK(slurp(only_sibling(b, ".found-") + "/precious") == "data");
  CHECK_FALSE(fs::exists(b.options.data_dir + ".new"));
  CHECK_FALSE(fs::exists(b.options.data_dir + ".copying"));
}

TEST_CASE("an interrupted copy is removed although no other copy follows") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  const auto& dir = b.options.data_dir;
  fs::create_directories(dir + ".new/base");
  std::ofstream(dir + ".copying") << "building\n";
  b.agent();
  CHECK(b.observe_until([&](const NodeView& view) {
    return view.streaming && only_sibling(b, ".new").empty() && only_sibling(b, ".old-").empty();
  }));
  CHECK_FALSE(fs::exists(dir + ".copying"));
}

TEST_CASE("a promoted copy removes the replaced data only if it has streamed") {
  bool streamed = true;
  SUBCASE("the agent has seen the stream once") {}
  SUBCASE("the agent has not seen a stream") {
    streamed = false;
  }
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  b.agent();
  fs::create_directory(b.options.data_dir + ".old-spilo-1764035161");
  if (streamed) REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  const auto removes = [&] { return b.logged.find("streams: removing") != std::string::npos; };
  REQUIRE(b.observe().wal_senders.empty());
  CHECK_FALSE(removes());
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  REQUIRE(b.observe_until([](const NodeView& view) {
    return !view.wal_senders.empty() && view.wal_senders.front().state == "streaming";
  }));
  CHECK(removes() == streamed);
  CHECK(b.observe_until([&](const NodeView&) { return has_old_directory(b) != streamed; }));
}

TEST_CASE("a promoted copy keeps replaced data with more WAL than the agent has seen it stream") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  b.agent();
  REQUIRE(b.observe_until(Node::streams));
  REQUIRE_OK(a.stop());
  fs::copy(a.options.data_dir,
           b.options.data_dir + ".old-spilo-1764035161",
           fs::copy_options::recursive);
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  CHECK(b.observe_until([&](const NodeView&) {
    return b.logged.find("commits that this primary lacks") != std::string::npos;
  }));
  // No later agent removes the directory under its new name.
  CHECK(b.logged.find("keeping " + b.options.data_dir + ".found-") != std::string::npos);
  CHECK_FALSE(has_old_directory(b));
}

TEST_CASE("a replica keeps replaced data with more WAL until it has caught up") {
  Bench bench;
  Node a(bench, "n1");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.stop());
  const auto control = pg::read_control_file(a.options.data_dir);
  REQUIRE(control.has_value());
  const std::string path = bench.directory / "copy";
  const auto old = path + ".old-spilo-1764035161";
  fs::copy(a.options.data_dir, old, fs::copy_options::recursive);
  boost::asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  const auto owner = std::make_shared<int>();
  pg::Background background{io.get_executor(), Logger()};
  background.belongs_to(owner);
  pg::Places places{path, a.options};
  pg::DataDirectory data{places, clock, Logger()};
  pg::NewCopy copy{places, data, clock, background, Logger()};
  const auto is_kept_at = [&](Lsn received, Lsn upstream_end) {
    copy.note_stream(received);
    copy.remove_replaced(control->system_id, false, upstream_end);
    io.restart();
    io.run_for(60s);
    return fs::exists(old);
  };
  CHECK(is_kept_at(Lsn{1000}, Lsn{}));
  CHECK(is_kept_at(Lsn{1000}, Lsn{2000}));
  CHECK_FALSE(is_kept_at(Lsn{2000}, Lsn{2000}));
}

TEST_CASE("a complete copy is not lost if the agent dies between the two renames") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(b.stop());
  const auto& dir = b.options.data_dir;
  struct stat info{};
  REQUIRE(::stat(dir.c_str(), &info) == 0);
  const auto complete = "complete " + std::to_string(info.st_ino) + "\n";
  // An agent needs two renames to replace the data directory by a copy. This agent died between
  // them: the old directory is out of the way, but the copy is not in its place yet.
  fs::rename(dir, dir + ".new");
  std::ofstream(dir + ".copying") << complete;
  std::ofstream(dir + ".rewinding") << "x";
  b.agent();
  CHECK(b.observe().data_dir == DataDir::initialized);
  CHECK_FALSE(fs::exists(dir + ".rewinding"));
  CHECK_FALSE(fs::exists(dir + ".new"));
  CHECK_FALSE(fs::exists(dir + ".copying"));
  // This agent died after the second rename. The copy is in its place, but the marker files
  // `.copying` and `.rewinding` still exist.
  std::ofstream(dir + ".copying") << complete;
  std::ofstream(dir + ".rewinding") << "x";
  b.agent();
  CHECK(b.observe().data_dir == DataDir::initialized);
  CHECK_FALSE(fs::exists(dir + ".rewinding"));
  CHECK_FALSE(fs::exists(dir + ".copying"));
  // This `.copying` belongs to another directory (inode 1). So it does not prove that this data
  // directory is complete, and the mark of an interrupted rewind must stay.
  std::ofstream(dir + ".copying") << "complete 1\n";
  std::ofstream(dir + ".rewinding") << "x";
  b.agent();
  CHECK(b.observe().data_dir == DataDir::initialized);
  CHECK(fs::exists(dir + ".rewinding"));
  CHECK_FALSE(fs::exists(dir + ".copying"));
  fs::remove(dir + ".rewinding");
  // The agent died during a copy. The incomplete copy must not be used.
  fs::rename(dir, dir + ".new");
  std::ofstream(dir + ".copying") << "building\n";
  b.agent();
  CHECK(b.observe().data_dir == DataDir::empty);
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  CHECK(only_sibling(b, ".found-").empty());
  CHECK(b.observe().data_dir == DataDir::initialized);
  CHECK_FALSE(fs::exists(dir + ".copying"));
}

TEST_CASE(
    "the mark of an interrupted creation applies only to the cluster that was being created") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto marker = node.options.data_dir + ".creating";
  const auto id = node.observe().system_id;
  std::ofstream(marker) << "a new cluster is being created: 123\n";
  node.agent();
  CHECK(node.observe().accepts_writes());
  CHECK_FALSE(fs::exists(marker));
  std::ofstream(marker) << "a new cluster is being created: " << id.str() << "\n";
  node.agent();
  CHECK(node.observe().data_dir == DataDir::empty);
  CHECK_FALSE(node.server_exists());
  CHECK_FALSE(only_sibling(node, ".failed-").empty());
}
