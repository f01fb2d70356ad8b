// Tests how a replica is copied, streams, follows another server and is promoted.
#include <filesystem>
#include <optional>

#include "pg/pair.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
using State = NodeView::Process;
using Role = NodeView::Role;

TEST_CASE("clone, stream, switch over, follow, rejoin without a copy") {
  Bench bench;
  Pair pair(bench);
  auto& a = pair.a;
  auto& b = pair.b;
  CHECK(b.last.role == Role::replica);
  CHECK(b.last.upstream == a.options.connect_address);
  CHECK(a.observe().slots.size() == 1);
  CHECK(a.observe().slots.contains("n_2"));
  REQUIRE(a.observe().wal_senders.size() == 1);
  CHECK(a.observe().wal_senders[0].application_name == "n-2");
  CHECK(b.value("SHOW primary_conninfo").find("secret") == std::string::npos);

  // If the WAL receiver ends, the agent must report this immediately.
  b.changes = 0;
  const auto receiver = std::stoi(b.value("SELECT pid FROM pg_stat_wal_receiver"));
  REQUIRE(::kill(receiver, SIGTERM) == 0);
  CHECK(run_until(bench.io, [&] { return b.changes > 0; }, 60s));
  REQUIRE(b.observe_until([](const NodeView& v) { return v.streaming; }));

  // A reload and a restart each apply a changed replication account.
  for (const auto kind : {ha::TaskKind::reload, ha::TaskKind::restart}) {
    const std::string mode = kind == ha::TaskKind::reload ? "disable" : "prefer";
    b.options.replication.sslmode = mode;
    b.controller->reconfigure(b.options);
    REQUIRE_OK(b.perform(kind));
    REQUIRE(b.observe_until([&](const NodeView& v) {
      return v.streaming &&
             b.value("SELECT count(*) FROM pg_stat_wal_receiver WHERE conninfo ~ 'sslmode=" + mode +
                     "'") == "1";
    }));
  }

  // A third node follows `a` first, then `b`. This change needs only a reload, so the server of the
  // third node is not restarted.
  Node c(bench, "n3");
  REQUIRE_OK(c.perform(ha::TaskKind::clone, a));
  REQUIRE(c.observe_until([](const NodeView& v) { return v.streaming; }));
  const auto postmaster_of_c = c.last.postmaster_pid;

  // The leader of a standby cluster connects as CLUSTER/NODE. So the external server does not
  // confuse this leader with a member of its own cluster.
  ha::Task from_outside;
  from_outside.kind = ha::TaskKind::follow;
  from_outside.upstream = a.as_upstream();
  from_outside.upstream.remote = true;
  REQUIRE_OK(c.perform(from_outside));
  CHECK(a.observe_until([](const NodeView& v) {
    return std::ranges::count(v.wal_senders, "test/n3", &WalSender::application_name) == 1;
  }));

  pair.catch_up();
  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  stop.checkpoint_first = true;
  const auto begin = steady();
  REQUIRE_OK(a.perform(stop));
  const auto stopped = ms_since(begin);
  const auto down = a.observe();
  CHECK(down.process == State::stopped);
  // The replica has received the shutdown checkpoint, and nothing after it.
  REQUIRE(b.observe_until([&](const NodeView& v) { return v.received >= down.checkpoint_end; }));
  CHECK(b.last.received == down.checkpoint_end);

  // Node `b` is not a primary yet, so `a` can't compare the histories of the two.
  const auto early = a.perform(ha::TaskKind::rejoin, b);
  REQUIRE(early.has_error());
  CHECK(early.error().text().find("is not a primary yet") != std::string::npos);

  const auto promoting = steady();
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  std::printf("fast stop %.1f ms, promotion %.1f ms\n", stopped, ms_since(promoting));
  REQUIRE_OK(b.sql("INSERT INTO t VALUES (1)"));
  auto view = b.observe();
  CHECK(view.accepts_writes());
  CHECK(to_int(view.timeline) == 2);
  // A primary's configuration files have no recovery targets. PostgreSQL must not see an error in
  // this, because the error would be in its log after each reload.
  REQUIRE_OK(b.perform(ha::TaskKind::reload));
  CHECK(b.value("SELECT string_agg(error, ' ') FROM pg_file_settings").empty());
  b.agent();
  CHECK(json::dump(b.observe().pending_restart_reason) == "null");
  REQUIRE(view.history.size() == 1);
  CHECK(to_int(view.history[0].timeline) == 1);
  CHECK(view.history[0].switch_lsn >= down.checkpoint_end);
  CHECK(view.history[0].reason == "no recovery target specified");
  CHECK(view.history[0].timestamp.size() > 20);
  CHECK(b.observe_until([](const NodeView& v) { return to_int(v.control_timeline) == 2; }));

  REQUIRE_OK(c.perform(ha::TaskKind::follow, b));
  CHECK(c.observe_until([&](const NodeView& v) {
    return v.streaming && v.upstream == b.options.connect_address && to_int(v.timeline) == 2;
  }));
  CHECK(c.last.postmaster_pid == postmaster_of_c);
  // The agent knows the timeline even if no WAL receiver runs, and also just after the agent's own
  // start. The control file does not help: it says 1 until the server has flushed WAL of the new
  // timeline.
  const auto receiver_of_c = std::stoi(c.value("SELECT pid FROM pg_stat_wal_receiver"));
  const auto postmaster_of_b = b.observe().postmaster_pid;
  ::kill(postmaster_of_b, SIGSTOP);  // no other process can connect to it
  ::kill(receiver_of_c, SIGTERM);
  CHECK(c.observe_until([](const NodeView& v) { return !v.streaming; }));
  CHECK(to_int(c.observe().timeline) == 2);
  c.agent();
  CHECK(to_int(c.observe().timeline) == 2);
  CHECK_FALSE(c.observe().streaming);
  ::kill(postmaster_of_b, SIGCONT);

  const auto rejoining = steady();
  REQUIRE_OK(a.perform(ha::TaskKind::rejoin, b));
  std::printf("rejoin by following took %.1f ms\n", ms_since(rejoining));
  CHECK(a.logged.find("rejoin n-2: follow") != std::string::npos);
  CHECK(a.observe_until([](const NodeView& v) { return v.streaming; }));
  CHECK(a.observe_until([&](const NodeView&) { return a.value("SELECT count(*) FROM t") == "1"; }));
  CHECK_FALSE(has_old_directory(a));

  // The standby's upstream is gone, and the control file still says timeline 1, because the standby
  // has made no restartpoint on timeline 2. The agent must know timeline 2 nevertheless, even after
  // a restart of the agent.
  REQUIRE(b.controller->kill_now().has_value());
  REQUIRE(c.observe_until([](const NodeView& v) { return !v.streaming; }));
  CHECK(to_int(c.last.control_timeline) == 1);
  CHECK(to_int(c.last.timeline) == 2);
  c.agent();
  CHECK(to_int(c.observe().timeline) == 2);
}

// The primary of site A was demoted. The leader of site B failed before it had passed on all WAL.
TEST_CASE("a standby gets the rest of the external server's WAL before its promotion") {
  Bench bench;
  Pair pair(bench);
  Node gone(bench, "n3");  // the failed leader: nothing listens at its port
  REQUIRE_OK(pair.b.perform(ha::TaskKind::follow, gone));
  REQUIRE(pair.b.observe_until([](const NodeView& v) { return !v.streaming; }));
  Node lags(bench, "n4");  // a standby of the external site that answers, but lacks the rest
  REQUIRE_OK(lags.perform(ha::TaskKind::clone, pair.a));
  REQUIRE_OK(lags.perform(ha::TaskKind::follow, gone));
  REQUIRE(lags.observe_until([](const NodeView& v) { return !v.streaming; }));
  REQUIRE_OK(pair.a.sql("INSERT INTO t VALUES (7)"));
  REQUIRE_OK(pair.a.stop());
  REQUIRE_OK(pair.a.perform(ha::TaskKind::start, gone));
  ha::Task task;
  task.kind = ha::TaskKind::promote;
  task.upstream.name = NodeName("site A");
  task.upstream.conn_url = fmt::format("host=127.0.0.1,127.0.0.1,127.0.0.1 port={},{},{}",
                                       gone.options.port,
                                       lags.options.port,
                                       pair.a.options.port);
  task.upstream.remote = true;
  REQUIRE_OK(pair.b.perform(task));
  CHECK(pair.b.value("SELECT i FROM t") == "7");
}

TEST_CASE("a replica is copied and streams although PGPASSWORD has another password") {
  ::setenv("PGPASSWORD", "wrong", 1);
  Bench bench;
  const Pair pair(bench);
  ::unsetenv("PGPASSWORD");
}

TEST_CASE("the slot of a reader that is away keeps its WAL when the server becomes a replica") {
  Bench bench;
  Pair pair(bench);
  const std::string slot = " FROM pg_replication_slots WHERE slot_name = 'n_2'";
  REQUIRE_OK(pair.b.sql("ALTER SYSTEM SET hot_standby_feedback = on"));
  REQUIRE_OK(pair.b.sql("SELECT pg_reload_conf()"));
  REQUIRE(pair.a.observe_until(
      [&](const NodeView&) { return pair.a.value("SELECT xmin IS NOT NULL" + slot) == "t"; }));
  REQUIRE_OK(pair.b.stop());
  const auto restart = pair.a.value("SELECT restart_lsn" + slot);
  REQUIRE_OK(pair.a.sql("CREATE TABLE more AS SELECT generate_series(1, 10000)"));
  REQUIRE_OK(pair.a.sql("CHECKPOINT"));
  const auto sync = [&](Lsn reader) {
    SlotPlan plan;
    plan.wanted = {{"n_2", false, reader}};
    return run(bench.io, pair.a.controller->sync_slots(plan, bench.clock.now() + 60s));
  };
  REQUIRE_OK(sync(*parse_lsn(restart)));
  CHECK(pair.a.value("SELECT restart_lsn" + slot) == restart);
  // The reader has received newer WAL from another server. Its old slot on this server would only
  // hold back vacuum, so the agent creates the slot again.
  REQUIRE_OK(sync(pair.a.observe().flushed));
  CHECK(pair.a.value("SELECT xmin IS NULL" + slot) == "t");
}

TEST_CASE("a physical slot that was idle for too long is created again") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  if (std::stoi(node.value("SHOW server_version_num")) < 180000) {
    MESSAGE("skipped: idle_replication_slot_timeout needs PostgreSQL 18");
    return;
  }
  SlotPlan plan;
  plan.wanted = {{"n2", true, Lsn{}}};
  const auto sync = [&] {
    return run(bench.io, node.controller->sync_slots(plan, bench.clock.now() + 60s));
  };
  const auto is_lost = [&](const NodeView&) {
    REQUIRE_OK(node.sql("CHECKPOINT"));
    return node.value("SELECT wal_status FROM pg_replication_slots") == "lost";
  };
  REQUIRE_OK(sync());
  REQUIRE_OK(node.sql("ALTER SYSTEM SET idle_replication_slot_timeout = '1s'"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  REQUIRE(node.observe_until(is_lost));
  CHECK(node.observe().slots.at("n2") == Lsn{});
  REQUIRE_OK(sync());
  CHECK(node.observe().slots.at("n2") != Lsn{});
}

TEST_CASE("a replica without standby.signal stays one when the agent restarts it") {
  Bench bench;
  Pair pair(bench);
  REQUIRE(std::filesystem::remove(pair.b.options.data_dir + "/standby.signal"));
  REQUIRE_OK(pair.b.perform(ha::TaskKind::restart, pair.a));
  CHECK(pair.b.observe().role == Role::replica);
  // A person has created the file on the primary, too.
  std::ofstream(pair.a.options.data_dir + "/standby.signal").close();
  REQUIRE_OK(pair.a.perform(ha::TaskKind::restart));
  CHECK(pair.a.observe().role == Role::primary);
}

TEST_CASE("a copy of a running primary with standby.signal is restarted as a standby") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  // The control file says "in production", as in a base backup whose recovery has not begun.
  REQUIRE(node.controller->kill_now().has_value());
  std::ofstream(node.options.data_dir + "/standby.signal").close();
  (void)node.perform(ha::TaskKind::restart);
  CHECK(std::filesystem::exists(node.options.data_dir + "/standby.signal"));
  CHECK(node.observe().role == Role::replica);
}

TEST_CASE("a primary with standby.signal counts as a primary if it refuses the agent") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  std::ofstream(node.options.data_dir + "/standby.signal").close();
  // This also ends the session of the agent, which then can't log in again.
  (void)node.sql(
      "ALTER ROLE CURRENT_USER NOLOGIN; COMMIT; SELECT pg_terminate_backend(pid) FROM "
      "pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()");
  CHECK(node.observe_until([](const NodeView& view) { return !view.problem.empty(); }));
  CHECK(node.observe().role == Role::primary);
}

TEST_CASE("the agent notices at once that a person has promoted its replica") {
  Bench bench;
  Pair pair(bench);
  REQUIRE_OK(pair.a.stop());
  // The end of the WAL receiver is reported, too. So wait until the replica has none any more.
  REQUIRE(pair.b.observe_until([](const NodeView& v) { return !v.streaming; }));
  pair.b.changes = 0;
  REQUIRE_OK(pair.b.sql("SELECT pg_promote()"));
  CHECK(run_until(bench.io, [&] { return pair.b.changes > 0; }, 60s));
  CHECK(pair.b.observe().role == Role::primary);
}

TEST_CASE("a replica can tell whether the last leader's server is still a primary") {
  Bench bench;
  Pair pair(bench);
  const auto leads = [&](Node& asker, std::string conn_url) {
    return run(
        bench.io, asker.controller->leads(std::move(conn_url), bench.clock.now() + 10s), 20s);
  };
  const auto address_of = [](const Node& node) {
    return "postgres://" + node.options.connect_address + "/postgres";
  };
  for (const auto& address : {std::string(), address_of(pair.a)}) {
    const auto alive = leads(pair.b, address);
    REQUIRE_OK(alive);
    CHECK(*alive);
  }
  const auto replica = leads(pair.b, address_of(pair.b));
  REQUIRE_OK(replica);
  CHECK_FALSE(*replica);
  const auto asked_for = [&](const char* member) {
    return run(bench.io,
               pair.a.controller->member_leads(
                   NodeName(member), address_of(pair.b), bench.clock.now() + 10s),
               20s);
  };
  const auto own = asked_for("n-2");
  REQUIRE_OK(own);
  CHECK_FALSE(*own);
  CHECK(asked_for("n3").error().is(errc::conflict));
  REQUIRE_OK(pair.a.stop());
  CHECK(leads(pair.b, {}).error().is(errc::unavailable));
  CHECK(leads(pair.a, {}).error().is(errc::unsupported));
}

TEST_CASE("a standby whose primary got a higher max_connections can be promoted") {
  Bench bench;
  Pair pair(bench);
  DynamicConfig more;
  more.document = *json::parse(R"({"postgresql":{"parameters":{"max_connections":150}}})");
  pair.a.controller->configure(more);
  REQUIRE_OK(pair.a.perform(ha::TaskKind::restart));
  REQUIRE_OK(pair.a.sql("INSERT INTO t VALUES (7)"));
  // Do not observe the standby here: its agent would restart it. In pause it does not do that.
  const auto paused =
      fmt::format("SELECT pg_is_wal_replay_paused() AND pg_last_wal_receive_lsn() >= '{}'",
                  to_text(pair.a.observe().flushed));
  const auto limit = bench.clock.now() + 60s;
  while (pair.b.value(paused) != "t" && bench.clock.now() < limit)
    run_until(bench.io, [] { return false; }, 20ms);
  REQUIRE(pair.b.value(paused) == "t");
  more.pause = true;
  pair.b.controller->configure(more);
  REQUIRE(pair.b.observe_until([](const NodeView& view) {
    return view.configuration_problem.find("the replay has stopped") != std::string::npos;
  }));
  REQUIRE_OK(pair.a.stop());
  REQUIRE_OK(pair.b.perform(ha::TaskKind::promote));
  CHECK(pair.b.value("SELECT i FROM t") == "7");
}

TEST_CASE("a promotion does not wait for the next attempt to reach the old primary") {
  Bench bench;
  Pair pair(bench);
  auto& b = pair.b;
  // PostgreSQL waits for this time before it starts another WAL receiver. If the promotion waited
  // for it, too, the promotion would exceed its time limit.
  REQUIRE_OK(b.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = '10min'"));
  REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
  // Between the end of one WAL receiver and the start of the next, PostgreSQL notices a request for
  // promotion but keeps sleeping. This period is short, so the test stops the postmaster to prolong
  // it.
  const auto receiver = std::stoi(b.value("SELECT pid FROM pg_stat_wal_receiver"));
  const auto postmaster = b.observe().postmaster_pid;
  REQUIRE(::kill(postmaster, SIGSTOP) == 0);
  REQUIRE(::kill(receiver, SIGTERM) == 0);
  REQUIRE(b.observe_until([](const NodeView& v) { return !v.streaming; }));
  ha::Task promote;
  promote.kind = ha::TaskKind::promote;
  promote.timeout = 100s;
  std::optional<Result<void>> outcome;
  boost::asio::co_spawn(bench.io,
                        b.controller->perform(promote),
                        [&](std::exception_ptr failure, Result<void> result) {
                          if (failure) std::rethrow_exception(failure);
                          outcome = std::move(result);
                        });
  CHECK(run_until(
      bench.io, [&] { return std::filesystem::exists(b.options.data_dir + "/promote"); }, 60s));
  REQUIRE(::kill(postmaster, SIGCONT) == 0);
  REQUIRE(run_until(bench.io, [&] { return outcome.has_value(); }, 200s));
  CHECK_MESSAGE(outcome->has_value(), outcome->error().text());
}

TEST_CASE("a standby whose upstream is out of reach is not stopped by a rejoin") {
  Bench bench;
  Pair pair(bench);
  const auto before = pair.b.observe().postmaster_pid;
  REQUIRE(before != 0);
  REQUIRE_OK(pair.a.stop(ha::StopMode::immediate));
  for (int round = 0; round < 2; ++round) {
    const auto refused = pair.b.perform(ha::TaskKind::rejoin, pair.a);
    REQUIRE(refused.has_error());
    CHECK(refused.error().detail().find("n1") != std::string::npos);
    CHECK(pair.b.observe().postmaster_pid == before);
    CHECK(pair.b.value("SELECT count(*) FROM t") == "0");
  }
}

TEST_CASE("a standby of a promoted site counts as a primary whatever its timeline's number is") {
  Bench bench;
  Pair pair(bench);
  const auto shows_promotion = [&] {
    const auto answer =
        run(bench.io,
            pair.a.controller->leads(pair.b.as_upstream().conn_url, bench.clock.now() + 50s),
            60s);
    REQUIRE_OK(answer);
    return *answer;
  };
  const auto as_standby = [](Node& node) {
    REQUIRE_OK(node.stop());
    REQUIRE_OK(node.perform(ha::TaskKind::start));
  };
  const auto next_timeline = [&](Node& node) {
    as_standby(node);
    REQUIRE_OK(node.perform(ha::TaskKind::promote));
    REQUIRE_OK(node.sql("CHECKPOINT"));
  };
  next_timeline(pair.a);
  REQUIRE(pair.b.observe_until([](const NodeView& view) { return to_int(view.timeline) == 2; }));
  CHECK_FALSE(shows_promotion());
  as_standby(pair.b);  // without an upstream
  next_timeline(pair.a);
  CHECK_FALSE(shows_promotion());
  next_timeline(pair.b);
  as_standby(pair.b);
  CHECK(shows_promotion());  // both have a timeline 3
  next_timeline(pair.a);
  CHECK(shows_promotion());
}

TEST_CASE("a standby in a list of hosts does not hide a primary that refuses replication") {
  Bench bench;
  Pair pair(bench);
  REQUIRE_OK(pair.b.stop());
  REQUIRE_OK(pair.b.perform(ha::TaskKind::start));  // without an upstream
  REQUIRE_OK(pair.a.sql("ALTER ROLE replicator NOLOGIN"));
  const auto both = "host=127.0.0.1,127.0.0.1 port=" + std::to_string(pair.b.options.port) + "," +
                    std::to_string(pair.a.options.port);
  const auto answer = run(bench.io, pair.b.controller->leads(both, bench.clock.now() + 50s), 60s);
  REQUIRE_OK(answer);
  CHECK(*answer);
}
