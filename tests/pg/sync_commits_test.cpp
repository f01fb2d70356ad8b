// Tests that commits wait for synchronous standbys. Once the agent has reported that the names of
// the standbys are set, no commit may succeed before these standbys have confirmed it.
#include "pg/settings/sync_commits.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>

#include "pg/parts.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;

struct Primary : Parts {
  using Parts::Parts;
  Result<void> set(const SyncNames& names, Duration limit = 50s) {
    std::optional<pg::Following> none;
    return run(io, commits.set(names, none, clock.now() + limit));
  }
  pg::SyncCommits commits{context, checkpoints, configuration};
};

pid_t checkpointer_of(Node& node) {
  const auto pid = std::atoi(
      node.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'").c_str());
  REQUIRE(pid > 1);
  return pid;
}

SyncNames one(const char* standby) {
  SyncNames names;
  names.count = 1;
  names.names = {NodeName(standby)};
  return names;
}

// A client with an open connection, whose commits may have to wait.
class Client {
 public:
  Client(Bench& bench, Node& node) : bench_(bench), node_(node) {
    pg::ConnectParams account;
    account.set("host", "127.0.0.1").set("port", std::to_string(node.options.port));
    account.set("user", node.options.superuser.username);
    account.set("password", node.options.superuser.password).set("dbname", "postgres");
    account.set("application_name", "client").set("options", "-c spilo.internal=on");
    connection_ = *run(bench.io, pg::Connection::open(bench.clock, account, soon()));
  }
  void commit() {
    committed.reset();
    boost::asio::co_spawn(bench_.io,
                          connection_->query("INSERT INTO t VALUES (1)", soon()),
                          [this](const std::exception_ptr&, const Result<pg::Rows>& answer) {
                            committed = answer.has_value();
                          });
  }
  bool waits() {
    return node_.value(
               "SELECT wait_event FROM pg_stat_activity WHERE application_name = "
               "'client'") == "SyncRep";
  }
  bool returns() {
    return run_until(bench_.io, [&] { return committed.has_value(); }, 50s) && *committed;
  }
  std::optional<bool> committed;

 private:
  TimePoint soon() const { return bench_.clock.now() + 50s; }
  Bench& bench_;
  Node& node_;
  std::unique_ptr<pg::Connection> connection_;
};

DynamicConfig synchronous(bool quorum) {
  DynamicConfig config;
  config.document = json::Value::object();
  config.synchronous_mode = true;
  config.quorum_mode = quorum;
  return config;
}

}  // namespace

TEST_CASE("synchronous commits: they wait as soon as the names are set") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLE t (i int)"));
  Primary primary(bench, node.options);
  primary.dynamic.synchronous_mode = true;
  primary.use_programs();
  primary.adopt();
  Client client(bench, node);
  SyncNames names;
  names.count = 1;
  names.names = {NodeName("n2")};

  // PostgreSQL lets commits wait only after its checkpointer has read the new value.
  const auto checkpointer = checkpointer_of(node);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  const auto early = primary.set(names, 300ms);
  CHECK(early.has_error());
  client.commit();
  CHECK(client.returns());
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
  REQUIRE_OK(primary.set(names));
  client.commit();
  CHECK(run_until(bench.io, [&] { return client.committed.has_value() || client.waits(); }, 50s));
  CHECK_FALSE(client.committed.has_value());

  // A new agent has not read the names from the server yet. It must not release the waiting commit.
  Primary next(bench, node.options);
  next.dynamic.synchronous_mode = true;
  next.use_programs();
  next.adopt();
  CHECK(next.configuration.sync_names() == names);
  CHECK_FALSE(next.configuration.knows_sync_names());

  REQUIRE_OK(next.set(SyncNames{}));
  CHECK(client.returns());
  REQUIRE_OK(node.stop());
  CHECK(next.set(names).has_error());
}

TEST_CASE("synchronous commits: the agent does not wait for a disk that hangs") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  Primary primary(bench, node.options);
  primary.dynamic.synchronous_mode = true;
  primary.use_programs();
  primary.adopt();
  // Reading a FIFO without a writer blocks, like a failing disk.
  const auto file = primary.places.passfile();
  std::filesystem::remove(file);
  REQUIRE(::mkfifo(file.c_str(), 0600) == 0);
  SyncNames names;
  names.count = 1;
  names.names = {NodeName("n2")};
  const auto late = primary.set(names, 100ms);
  REQUIRE(late.has_error());
  CHECK(late.error().is(errc::timed_out));
  const int writer = ::open(file.c_str(), O_WRONLY | O_CLOEXEC);
  REQUIRE(writer >= 0);
  std::filesystem::remove(file);
  ::close(writer);
  REQUIRE_OK(primary.set(names));
}

// Only the checkpointer ends these waits, and a fast checkpoint can take minutes.
TEST_CASE("synchronous commits: they go on without a standby although the checkpointer is busy") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("CREATE TABLE t (i int)"));
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  const auto set = [&](const SyncNames& names) {
    return run(bench.io, node.controller->set_sync_names(names, bench.clock.now() + 50s));
  };
  REQUIRE_OK(set(one("n2")));
  Client client(bench, node);
  client.commit();
  REQUIRE(node.observe_until([&](const NodeView&) { return client.waits(); }));
  const auto checkpointer = checkpointer_of(node);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  SUBCASE("the last standby is lost") {
    REQUIRE_OK(set(SyncNames{}));
  }
  SUBCASE("synchronous mode is switched off") {
    DynamicConfig off;
    off.document = json::Value::object();
    node.controller->configure(off);
    REQUIRE_OK(node.perform(ha::TaskKind::reload));
  }
  for (int i = 0; i < 3; ++i) {
    CHECK(node.observe_until([&](const NodeView&) { return client.committed.has_value(); }, 20s));
    client.commit();
  }
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
  CHECK(client.returns());
}

TEST_CASE("a standby does not stream before its upstream has accepted the request") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  Node c(bench, "n3");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  REQUIRE(c.observe_until(Node::streams));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  ha::Task follow;
  follow.kind = ha::TaskKind::follow;
  follow.upstream = b.as_upstream();
  // The WAL sender blocks when it opens this FIFO, so the WAL receiver gets no answer.
  const auto history = b.options.data_dir + "/pg_wal/00000002.history";
  REQUIRE(::unlink(history.c_str()) == 0);
  REQUIRE(::mkfifo(history.c_str(), 0644) == 0);
  CHECK(c.perform(follow).has_value());
  CHECK(c.observe_until(
      [&](const NodeView& view) {
        return !view.streaming &&
               c.value(
                   "SELECT status FROM pg_stat_wal_receiver JOIN pg_stat_activity USING (pid) "
                   "WHERE wait_event ~* '^libpq' AND backend_start < now() - interval '1 s'") ==
                   "streaming";
      },
      30s));
  CHECK(::unlink(history.c_str()) == 0);
  REQUIRE(b.controller->kill_now().has_value());
}

// A demotion would count a commit as data that the other site lacks.
TEST_CASE("synchronous commits: the transaction that makes new standbys answer is rolled back") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  const std::string next = "txid_snapshot_xmax(txid_current_snapshot())";
  const auto first = node.value("SELECT " + next);
  REQUIRE_OK(run(bench.io, node.controller->set_sync_names(one("n2"), bench.clock.now() + 50s)));
  // Autovacuum may have committed other transactions meanwhile.
  CHECK(node.value("SELECT count(*) FROM generate_series(" + first + ", " + next +
                   " - 1) id WHERE txid_status(id) = 'aborted'") == "1");
}

TEST_CASE("a standby streams although its idle upstream has sent no message") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  // A new stream begins at the start of a segment, so the current segment must be empty.
  REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  const auto end = a.observe().flushed;
  REQUIRE(b.observe_until([&](const NodeView& view) { return view.replayed >= end; }));
  const auto others =
      "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND pid <> " +
      a.value("SELECT pid FROM pg_stat_replication");
  REQUIRE_OK(a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"));
  REQUIRE(b.observe_until([&](const NodeView&) { return a.value(others) == "1"; }));
  REQUIRE(b.observe_until(Node::streams, 5s));
  for (int i = 0; i < 100; ++i) CHECK(b.observe().streaming);
}

// If commits have waited before, only the WAL senders must read the new names.
TEST_CASE("synchronous commits: a standby replaces another one although the checkpointer is busy") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  a.controller->configure(synchronous(false));
  REQUIRE_OK(a.perform(ha::TaskKind::reload));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto set = [&](const char* standby, Duration limit) {
    return run(bench.io, a.controller->set_sync_names(one(standby), bench.clock.now() + limit));
  };
  REQUIRE_OK(set("n2", 50s));
  REQUIRE(a.observe_until([](const NodeView& view) {
    return view.wal_senders.size() == 1 && view.wal_senders[0].sync_state == "sync";
  }));
  const auto checkpointer = checkpointer_of(a);
  const auto sender = std::atoi(a.value("SELECT pid FROM pg_stat_replication").c_str());
  REQUIRE(sender > 1);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  // This process still lets commits wait for n2 alone.
  REQUIRE(::kill(sender, SIGSTOP) == 0);
  CHECK(set("n3", 300ms).has_error());
  REQUIRE(::kill(sender, SIGCONT) == 0);
  CHECK(set("n3", 20s).has_value());
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
}

// Until the checkpointer reads the files, commits wait for the placeholder that the standby had.
TEST_CASE(
    "synchronous commits: a new primary without a standby does not wait for its checkpointer") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE t (i int)"));
  b.controller->configure(synchronous(true));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto checkpointer = checkpointer_of(b);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  Client client(bench, b);
  client.commit();
  CHECK(b.observe_until([&](const NodeView&) { return client.committed.has_value(); }, 20s));
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
  CHECK(client.returns());
}

TEST_CASE("synchronous commits: an operator's `*` is reported as a name that must be replaced") {
  Bench bench;
  Node node(bench, "n1");
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe_until([](const NodeView& view) { return view.accepts_writes(); }));
  REQUIRE_OK(node.sql("ALTER SYSTEM SET synchronous_standby_names = '*'"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  CHECK(node.observe_until([](const NodeView& view) { return view.sync_names.same(one("*")); }));
}

TEST_CASE("synchronous commits: an included file does not override the agent's names") {
  Bench bench;
  Node node(bench, "n1");
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  write_text(node.options.data_dir + "/tuning.conf",
             "synchronous_standby_names''\nwork_mem = 7MB\n");
  write_text(node.options.data_dir + "/postgresql.auto.conf", "include 'tuning.conf'\n");
  REQUIRE_OK(run(bench.io, node.controller->set_sync_names(one("n2"), bench.clock.now() + 50s)));
  CHECK(node.value("SHOW synchronous_standby_names") == "n2");
  CHECK(node.value("SHOW work_mem") == "7MB");
}

TEST_CASE("synchronous commits: a syntax error does not hide an unknown parameter before it") {
  Bench bench;
  Node node(bench, "n1");
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  write_text(node.options.data_dir + "/postgresql.base.conf",
             "work_mme = 7MB\nthis is no setting\n");
  REQUIRE_OK(run(bench.io, node.controller->set_sync_names(one("n2"), bench.clock.now() + 50s)));
  CHECK(node.value("SHOW synchronous_standby_names") == "n2");
}

TEST_CASE("synchronous commits: a file standby.signal does not remove the names of a primary") {
  Bench bench;
  Node node(bench, "n1");
  node.controller->configure(synchronous(false));
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(run(bench.io, node.controller->set_sync_names(one("n2"), bench.clock.now() + 50s)));
  write_text(node.options.data_dir + "/standby.signal", "");
  REQUIRE_OK(node.perform(ha::TaskKind::reload));
  CHECK(node.value("SELECT setting FROM pg_file_settings WHERE name = 'synchronous_standby_names' "
                   "AND applied")
            .find("n2") != std::string::npos);
}

TEST_CASE("synchronous commits: the agent soon accepts names that an operator has set") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.sql("ALTER SYSTEM SET synchronous_standby_names = 'other'"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  REQUIRE(node.observe_until(
      [&](const NodeView&) { return node.value("SHOW synchronous_standby_names") == "other"; }));
  Primary primary(bench, node.options);
  primary.use_programs();
  primary.adopt();
  primary.configuration.use_sync_names(one("n2"));
  primary.commits.note_drop();
  primary.configuration.drop_sync_names();
  REQUIRE(primary.commits.needs_look(true));
  bool ended = false;
  boost::asio::co_spawn(bench.io,
                        primary.commits.look(bench.clock.now() + 10min),
                        [&](const std::exception_ptr&, const Result<void>&) { ended = true; });
  bench.io.restart();
  bench.io.poll();
  bench.clock.ahead = 11s;
  CHECK(run_until(bench.io, [&] { return ended; }, 20s));
  CHECK_FALSE(primary.commits.needs_look(true));
}

// If a line in one of its files is refused, PostgreSQL applies no change at all at a reload.
TEST_CASE("a standby with a refused line in an included file can follow and be promoted") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.controller->configure(synchronous(true));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  const auto base = b.options.data_dir + "/postgresql.base.conf";
  const auto before = slurp(base);
  write_text(base, before + "work_mem = 5MB\n");
  REQUIRE_OK(b.perform(ha::TaskKind::reload));
  REQUIRE(b.value("SHOW work_mem") == "5MB");
  SUBCASE("a value needs quotes") {
    write_text(base, before + "work_mem = 64 MB\n");
  }
  SUBCASE("a name is misspelt") {
    write_text(base, before + "wrok_mem = 64MB\n");
  }
  ha::Task follow;
  follow.kind = ha::TaskKind::follow;
  follow.upstream = a.as_upstream();
  follow.upstream.conn_url = "postgres://localhost:" + std::to_string(a.options.port) + "/postgres";
  REQUIRE_OK(b.perform(follow));
  CHECK(b.value("SHOW work_mem") == "5MB");
  CHECK(b.observe_until([&](const NodeView& view) {
    return view.streaming && view.configuration_problem.find(base) != std::string::npos;
  }));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.sync_names = one("n3");
  promote.sync_names.any = true;
  REQUIRE_OK(b.perform(promote));
  CHECK(b.value("SHOW synchronous_standby_names") == "ANY 1 (n3)");
  write_text(base, before + "work_mem = 64MB\n");
  REQUIRE_OK(b.perform(ha::TaskKind::reload));
  CHECK(b.value("SHOW work_mem") == "64MB");
  CHECK(b.observe_until([](const NodeView& view) { return view.configuration_problem.empty(); }));
}

TEST_CASE("a standby with a refused line in postgresql.auto.conf can be promoted") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.controller->configure(synchronous(true));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  std::string line;
  SUBCASE("a value needs quotes") {
    line = "work_mem = 64 MB\n";
  }
  SUBCASE("a name is misspelt") {
    line = "wrok_mem = 64MB\n";
  }
  SUBCASE("the line has no line break") {
    line = "work_mem = 64 MB";
  }
  const auto own = b.options.data_dir + "/postgresql.auto.conf";
  write_text(own, "work_mem = 5MB\n" + line);
  if (!line.ends_with('\n')) line += '\n';
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.sync_names = one("n3");
  promote.sync_names.any = true;
  REQUIRE_OK(b.perform(promote));
  CHECK(b.value("SHOW synchronous_standby_names") == "ANY 1 (n3)");
  CHECK(slurp(own) == "work_mem = 5MB\n# refused by PostgreSQL: " + line);
}

TEST_CASE("an observation tells synchronous_commit as PostgreSQL's files set it") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  CHECK(node.observe().synchronous_commit.empty());
  REQUIRE_OK(node.sql("ALTER SYSTEM SET synchronous_commit = 'Remote_Apply'"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  CHECK(node.observe_until(
      [](const NodeView& view) { return view.synchronous_commit == "remote_apply"; }, 20s));
}

// After the crash of one process PostgreSQL restarts all others, and the standbys connect again.
TEST_CASE("an observation tells that PostgreSQL has just begun to accept writes") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE(node.observe_until([](const NodeView& view) { return !view.just_opened; }));
  REQUIRE(::kill(checkpointer_of(node), SIGKILL) == 0);
  CHECK(node.observe_until([](const NodeView& view) { return view.just_opened; }));
}

// The checkpointer of a standby can be busy for minutes, and a promotion must not wait for it.
TEST_CASE("synchronous commits: after a restart the agent learns whether commits will wait") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.controller->configure(synchronous(true));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  Primary next(bench, b.options);
  next.dynamic = synchronous(true);
  next.use_programs("replica");
  next.adopt();
  REQUIRE(next.commits.needs_look(false));
  REQUIRE_OK(run(bench.io, next.commits.look(next.soon())));
  CHECK_FALSE(next.commits.needs_look(false));
  const auto checkpointer = checkpointer_of(b);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  SyncNames names;
  names.count = 1;
  names.names = {NodeName("n3")};
  CHECK(next.set(names, 5s).has_value());
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
}

TEST_CASE("synchronous commits: a new primary sets its standbys before its first checkpoint") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  b.controller->configure(synchronous(false));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  const auto checkpoints = [&] {
    return b.value("SELECT count(*) FROM pg_stat_activity WHERE query = 'CHECKPOINT'");
  };
  // A stopped checkpointer keeps each request for a checkpoint visible.
  const auto checkpointer = checkpointer_of(b);
  REQUIRE(::kill(checkpointer, SIGSTOP) == 0);
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  for (int i = 0; i < 5; ++i) CHECK(checkpoints() == "0");
  REQUIRE(::kill(checkpointer, SIGCONT) == 0);
  SyncNames names;
  names.count = 1;
  names.names = {NodeName("n3")};
  REQUIRE_OK(run(bench.io, b.controller->set_sync_names(names, bench.clock.now() + 50s)));
  CHECK(b.observe_until([&](const NodeView&) {
    return slurp(b.options.log_file).find("checkpoint starting: immediate") != std::string::npos;
  }));
}

}  // namespace spilo::test
