// Tests the check whether our cluster may become the standby of an external server. If the check
// allows it wrongly, commits are lost.
#include "pg/site/external_check.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <optional>

#include "pg/base/command.hpp"
#include "pg/parts.hpp"
#include "pg/user_programs.hpp"

namespace spilo::test {
namespace {

using namespace std::chrono_literals;

struct OurSite : Parts {
  using Parts::Parts;
  pg::ExternalCheck external_check{context, own_log, others, upstream_log};
};

}  // namespace

TEST_CASE("giving way to an external server") {
  Bench bench;
  Node ours(bench, "n1");
  Node outside(bench, "n2");
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  outside.options.scope = Scope("other_site");
  outside.agent();
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, ours));
  REQUIRE(outside.observe_until(Node::streams));
  OurSite site(bench, ours.options);
  REQUIRE_OK(run(bench.io, site.programs.look()));
  auto upstream = outside.as_upstream();
  upstream.remote = true;
  const auto ask = [&] { return run(bench.io, site.external_check.ask(upstream)); };
  const auto refusal = [&] {
    const auto answer = ask();
    return answer.has_error() ? answer.error().text() : "none";
  };
  const auto has = [](const std::string& text, const std::string& part) {
    INFO(text);
    REQUIRE(text.find(part) != std::string::npos);
  };

  has(refusal(), "n2 is a standby of this cluster, not a primary");
  upstream.may_take_over = true;
  CHECK(*ask() == pg::GiveWay::stands_by);

  // If the external server has not received our latest commit yet, ask() waits until it has.
  const auto receiver = std::atoi(outside.value("SELECT pid FROM pg_stat_wal_receiver").c_str());
  REQUIRE(receiver > 1);
  REQUIRE(::kill(receiver, SIGSTOP) == 0);
  REQUIRE_OK(ours.sql("CREATE TABLE t AS SELECT 1 AS i"));
  std::optional<Result<pg::GiveWay>> answer;
  boost::asio::co_spawn(
      bench.io,
      site.external_check.ask(upstream),
      [&](const std::exception_ptr&, const Result<pg::GiveWay>& given) { answer = given; });
  CHECK_FALSE(run_until(bench.io, [&] { return answer.has_value(); }, 200ms));
  REQUIRE(::kill(receiver, SIGCONT) == 0);
  REQUIRE(run_until(bench.io, [&] { return answer.has_value(); }, 50s));
  REQUIRE_OK(*answer);
  CHECK(**answer == pg::GiveWay::stands_by);

  REQUIRE_OK(ours.stop());
  REQUIRE_OK(outside.perform(ha::TaskKind::promote));
  CHECK(*ask() == pg::GiveWay::follow);

  // An orderly stop adds no commit.
  REQUIRE_OK(ours.start_as_primary());
  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  stop.checkpoint_first = true;
  REQUIRE_OK(ours.perform(stop));
  CHECK(refusal() == "none");

  // Both sites accept writes now. Our primary has a commit that the external server lacks.
  REQUIRE_OK(ours.start_as_primary());
  REQUIRE_OK(ours.sql("INSERT INTO t VALUES (2)"));
  const auto text = refusal();
  has(text, "n2 lacks ");
  has(text, "To accept this loss, repeat `spiloctl demote-cluster` with `--discard 1@");
  const auto place = text.find("--discard ") + 10;
  upstream.discard = text.substr(place, text.find('`', place) - place);
  CHECK(*ask() == pg::GiveWay::parted);
  upstream.discard += "0";  // the operator has given up commits after another position
  has(refusal(), "--discard");

  // After a crash the end of our WAL is unknown, so the external server might lack commits. Our
  // cluster must not become its standby.
  REQUIRE(ours.controller->kill_now().has_value());
  has(refusal(), "did not shut down in order");
  // If the external server does not answer, our cluster must not become its standby either.
  REQUIRE_OK(ours.start_as_primary());
  REQUIRE(outside.controller->kill_now().has_value());
  has(refusal(), "ask the upstream n2");
}

TEST_CASE("a primary does not give way to a standby that has more WAL on the same timeline") {
  Bench bench;
  Node source(bench, "n1");
  Node ours(bench, "n2");
  Node outside(bench, "n3");
  REQUIRE_OK(source.perform(ha::TaskKind::bootstrap));
  outside.options.scope = Scope("other_site");
  outside.agent();
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, source));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, source));
  REQUIRE(ours.observe_until(Node::streams));
  // Our server continues timeline 1 from an older position, like a restored snapshot.
  REQUIRE_OK(ours.stop());
  REQUIRE_OK(ours.start_as_primary());
  REQUIRE_OK(ours.sql("CREATE TABLE later AS SELECT 1"));
  REQUIRE_OK(source.sql("CREATE TABLE t AS SELECT generate_series(1, 100000)"));
  REQUIRE(outside.observe_until([&](const NodeView&) {
    return outside.value("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1";
  }));
  OurSite site(bench, ours.options);
  REQUIRE_OK(run(bench.io, site.programs.look()));
  auto upstream = outside.as_upstream();
  upstream.remote = upstream.may_take_over = true;
  const auto answer = run(bench.io, site.external_check.ask(upstream));
  REQUIRE(answer.has_error());
  CHECK(answer.error().is(errc::conflict));
  CHECK(answer.error().text().find("has written only up to") != std::string::npos);
}

TEST_CASE("a restored primary does not give way if the other site has removed the WAL to compare") {
  Bench bench;
  Node source(bench, "n1");
  Node ours(bench, "n2");
  Node outside(bench, "n3");
  REQUIRE_OK(source.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, source));
  REQUIRE(ours.observe_until(Node::streams));
  // Our server continues timeline 1 from an older position, like a restored snapshot.
  REQUIRE_OK(ours.stop());
  REQUIRE_OK(ours.start_as_primary());
  REQUIRE_OK(ours.sql("CREATE TABLE later AS SELECT 1"));
  // A later copy does not have the segment in which our WAL ends.
  REQUIRE_OK(source.sql("CREATE TABLE t AS SELECT 1"));
  REQUIRE_OK(source.sql("SELECT pg_switch_wal()"));
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, source));
  REQUIRE(outside.observe_until(Node::streams));
  REQUIRE_OK(outside.perform(ha::TaskKind::promote));
  OurSite site(bench, ours.options);
  REQUIRE_OK(run(bench.io, site.programs.look()));
  auto upstream = outside.as_upstream();
  upstream.remote = true;
  const auto refused = run(bench.io, site.external_check.ask(upstream));
  REQUIRE(refused.has_error());
  CHECK(refused.error().is(errc::conflict));
  CHECK(refused.error().text().find("--discard 1@0/0") != std::string::npos);
  upstream.discard = "1@0/0";
  const auto accepted = run(bench.io, site.external_check.ask(upstream));
  REQUIRE_OK(accepted);
  CHECK(*accepted == pg::GiveWay::parted);
}

// The agent kills a server that has shut down, but whose archive_command does not end. The demotion
// then goes on.
TEST_CASE("giving way to an external server does not wait for the archiver") {
  Bench bench;
  Node ours(bench, "n1");
  Node outside(bench, "n2");
  // The command outlives the server that is killed, and ends with the test's directory.
  ours.options.parameters.set("archive_mode", "on")
      .set("archive_command",
           "while test -d " + ours.options.data_dir + "; do sleep 1; done; false");
  ours.agent();
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  outside.options.scope = Scope("other_site");
  outside.agent();
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, ours));
  REQUIRE(outside.observe_until(Node::streams));
  ha::Task demotion;
  demotion.kind = ha::TaskKind::stop;
  demotion.upstream = outside.as_upstream();
  demotion.upstream.remote = demotion.upstream.may_take_over = true;
  std::optional<Result<void>> demoted;
  boost::asio::co_spawn(
      bench.io,
      ours.controller->perform(demotion),
      [&](const std::exception_ptr&, const Result<void>& result) { demoted = result; });
  REQUIRE(ours.observe_until([](const NodeView& view) { return view.has_shut_down(); }));
  // The server sends its shutdown checkpoint only after it has written the control file.
  const auto end = ours.observe().checkpoint_lsn;
  REQUIRE(outside.observe_until([&](const NodeView& view) { return view.last_lsn() > end; }));
  CHECK_FALSE(demoted);
  REQUIRE_OK(ours.controller->kill_now());
  REQUIRE(run_until(bench.io, [&] { return demoted.has_value(); }, 50s));
  REQUIRE_OK(*demoted);
}

TEST_CASE("a site whose archive lacks WAL does not give way to one that has only the archive") {
  Bench bench;
  Node ours(bench, "n1");
  const auto works = bench.directory / "works";
  ours.options.parameters.set("archive_mode", "on")
      .set("archive_command", "test -e " + works + " && echo %f >>" + works);
  ours.agent();
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  ha::Task demotion;
  demotion.kind = ha::TaskKind::stop;
  demotion.upstream.remote = true;
  CHECK(error_of(ours.perform(demotion)).find("has not taken all its WAL") != std::string::npos);
  std::ofstream(works).close();
  REQUIRE_OK(ours.start_as_primary());
  REQUIRE_OK(ours.perform(demotion));
  // The other site needs the shutdown checkpoint, too. A segment has 16 MB.
  const auto last = fmt::format("{:08X}\n", to_int(ours.observe().checkpoint_lsn) >> 24);
  CHECK_FALSE(slurp(works).ends_with(last));  // the demotion can still be called off
  REQUIRE_OK(ours.perform(ha::Task{.kind = ha::TaskKind::start, .hands_over_by_archive = true}));
  CHECK(slurp(works).ends_with(last));
  REQUIRE_OK(ours.perform(ha::TaskKind::promote));
  REQUIRE_OK(ours.stop());
  std::ofstream(ours.options.data_dir + "/pg_wal/archive_status/00000002.history.ready").close();
  ours.options.parameters.set("archive_mode", "off");
  ours.agent();
  REQUIRE_OK(ours.start_as_primary());
  CHECK(error_of(ours.perform(demotion)).find("archive_mode is off") != std::string::npos);
  demotion.upstream.discard = "all";
  REQUIRE_OK(ours.perform(demotion));
}

TEST_CASE("a replica of a site that was promoted shows that this site leads") {
  Bench bench;
  Node ours(bench, "n1");
  Node leader(bench, "n2");
  Node replica(bench, "n3");
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(leader.perform(ha::TaskKind::clone, ours));
  REQUIRE_OK(replica.perform(ha::TaskKind::clone, leader));
  const auto leads = [&] {
    const auto address = replica.as_upstream().conn_url;
    const auto answer = run(bench.io, ours.controller->leads(address, bench.clock.now() + 50s));
    REQUIRE_OK(answer);
    return *answer;
  };
  CHECK_FALSE(leads());
  REQUIRE_OK(leader.perform(ha::TaskKind::promote));
  CHECK(replica.observe_until([&](const NodeView&) { return leads(); }));

  // All hosts of a list are asked at once. So a silent one does not use up a part of the time.
  const boost::asio::ip::tcp::acceptor silent(bench.io,
                                              {boost::asio::ip::address_v4::loopback(), 0});
  const auto list =
      "host=127.0.0.1,127.0.0.1 port=" + std::to_string(silent.local_endpoint().port()) + "," +
      std::to_string(leader.options.port);
  const auto found = run(bench.io, ours.controller->leads(list, bench.clock.now() + 1h));
  REQUIRE_OK(found);
  CHECK(*found);

  // A host that is down does not hide a primary that refuses the account for replication.
  REQUIRE_OK(replica.stop());
  REQUIRE_OK(leader.sql("ALTER ROLE replicator PASSWORD 'changed'"));
  const auto both = "host=127.0.0.1,127.0.0.1 port=" + std::to_string(leader.options.port) + "," +
                    std::to_string(replica.options.port);
  const auto answer = run(bench.io, ours.controller->leads(both, bench.clock.now() + 50s));
  REQUIRE_OK(answer);
  CHECK(*answer);
}

TEST_CASE("a standby of a demoted site follows the other site if it is on that timeline already") {
  Bench bench;
  Node other(bench, "n1");
  Node ours(bench, "n2");
  REQUIRE_OK(other.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, other));
  REQUIRE(ours.observe_until(Node::streams));
  REQUIRE_OK(ours.perform(ha::Task{.kind = ha::TaskKind::follow}));  // no upstream
  REQUIRE_OK(other.sql("CREATE TABLE t AS SELECT 1"));
  ha::Task rejoin{.kind = ha::TaskKind::rejoin, .upstream = other.as_upstream()};
  rejoin.upstream.remote = rejoin.upstream.own_history = true;
  CHECK(ours.observe_until([&](const NodeView&) { return ours.perform(rejoin).has_value(); }));
  CHECK(ours.observe_until([&](const NodeView&) {
    return ours.value("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1";
  }));
}

TEST_CASE("a member of a standby cluster that streams from its leader has rejoined") {
  Bench bench;
  Node leader(bench, "n1");
  Node ours(bench, "n2");
  REQUIRE_OK(leader.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, leader));
  REQUIRE(ours.observe_until(Node::streams));
  const auto outside = json::Value::object().set("host", "127.0.0.1");
  ours.controller->configure(
      *parse_dynamic_config(json::Value::object().set("standby_cluster", outside)));
  REQUIRE_OK(ours.perform(ha::TaskKind::rejoin, leader));
}

TEST_CASE("a segment switch does not hide that the WAL of the external server differs") {
  Bench bench;
  Node other(bench, "n1");
  Node ours(bench, "n2");
  REQUIRE_OK(other.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.sql("CREATE TABLE t AS SELECT generate_series(1, 10000)"));
  SUBCASE("our WAL ends within a segment") {}
  SUBCASE("our WAL ends with a switch") {
    REQUIRE_OK(ours.sql("SELECT pg_switch_wal()"));
  }
  const auto position = [](Node& node) {
    return parse_lsn(node.value("SELECT pg_current_wal_flush_lsn()")).value();
  };
  const pg::Divergence end{TimelineId{1}, position(ours)};
  while (position(other) < end.at) {
    REQUIRE_OK(other.sql("SELECT txid_current()"));
    REQUIRE_OK(other.sql("SELECT pg_switch_wal()"));
  }
  OurSite site(bench, ours.options);
  const auto with_other = run(bench.io, site.upstream_log.is_same(other.as_upstream(), end));
  REQUIRE_OK(with_other);
  CHECK_FALSE(*with_other);
  const auto with_itself = run(bench.io, site.upstream_log.has_our_end(ours.as_upstream(), end));
  REQUIRE_OK(with_itself);
  CHECK(*with_itself);
}

TEST_CASE("a site keeps its data if the external server may lack WAL from before our timeline") {
  Bench bench;
  Node other(bench, "n1");
  Node ours(bench, "n2");
  REQUIRE_OK(other.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, other));
  REQUIRE(ours.observe_until(Node::streams));
  REQUIRE_OK(ours.perform(ha::TaskKind::promote));
  REQUIRE_OK(ours.stop());
  OurSite site(bench, ours.options);
  REQUIRE_OK(run(bench.io, site.programs.look()));
  const auto own = run(bench.io, site.own_log.position(site.clock.now() + 5s));
  REQUIRE_OK(own);
  pg::GiveWayFacts facts;
  static_cast<pg::WalExtent&>(facts) = *own;
  REQUIRE_FALSE(facts.history.empty());
  facts.outside_timeline = facts.history.back().timeline;
  facts.outside_flush = facts.history.back().end;
  auto upstream = other.as_upstream();
  upstream.remote = true;
  const auto with_proof = run(bench.io, site.external_check.decide(upstream, facts));
  REQUIRE_OK(with_proof);
  CHECK(*with_proof == pg::GiveWay::parted);
  SUBCASE("its WAL ends earlier") {
    facts.outside_flush = Lsn{to_int(facts.outside_flush) - 8};
  }
  SUBCASE("its WAL can't be compared") {
    REQUIRE_OK(other.sql("SELECT txid_current()"));
    REQUIRE_OK(other.sql("SELECT pg_switch_wal()"));
    // At the end of a segment, PostgreSQL 17 would name the next segment.
    const auto last_byte = to_text(Lsn{to_int(facts.outside_flush) - 1});
    const auto name = other.value("SELECT pg_walfile_name('" + last_byte + "')");
    REQUIRE(std::filesystem::remove(other.options.data_dir + "/pg_wal/" + name));
  }
  const auto way = run(bench.io, site.external_check.decide(upstream, facts));
  REQUIRE(way.has_error());
  CHECK(way.error().is(errc::conflict));
  CHECK(way.error().detail().find("restored from a backup") != std::string::npos);
}

// The external server may have continued the same timeline from an older snapshot.
TEST_CASE("a stopped standby that may have commits of its own starts without an upstream") {
  Bench bench;
  Node other(bench, "n1");
  Node ours(bench, "n2");
  REQUIRE_OK(other.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, other));
  REQUIRE(ours.observe_until(Node::streams));
  REQUIRE_OK(ours.stop());
  ha::Task rejoin{.kind = ha::TaskKind::rejoin, .upstream = other.as_upstream()};
  rejoin.upstream.remote = rejoin.upstream.own_history = true;
  REQUIRE_OK(ours.perform(rejoin));
  CHECK(ours.value("SELECT current_setting('primary_conninfo') = ''") == "t");
}

TEST_CASE("a rewound standby follows the external server although no node leads") {
  Bench bench;
  Node ours(bench, "n1");
  Node outside(bench, "n2");
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, ours));
  REQUIRE(outside.observe_until(Node::streams));
  REQUIRE_OK(outside.perform(ha::TaskKind::promote));
  REQUIRE_OK(outside.sql("CHECKPOINT"));
  REQUIRE_OK(ours.sql("CREATE TABLE lost AS SELECT 1 AS i"));
  REQUIRE_OK(ours.stop());
  // The machine has failed between pg_rewind and the start of the server.
  const auto& dir = ours.options.data_dir;
  pg::Command command(
      script(bench,
             "rewind.sh",
             "pg_rewind -D " + dir +
                 " --source-server='host=127.0.0.1 port=" + std::to_string(outside.options.port) +
                 " dbname=postgres user=super' && touch " + dir + "/standby.signal"));
  command.env("PGPASSWORD", outside.options.superuser.password);
  const auto rewound =
      run(bench.io, pg::run_program(bench.clock, command, bench.clock.now() + 1min));
  REQUIRE(rewound.has_value());
  REQUIRE_MESSAGE(rewound->ok(), rewound->last_words());
  ha::Task rejoin{.kind = ha::TaskKind::rejoin, .upstream = outside.as_upstream(), .follow = false};
  rejoin.upstream.remote = true;
  REQUIRE_OK(ours.perform(rejoin));
  CHECK(ours.value("SELECT current_setting('primary_conninfo') <> ''") == "t");
}

TEST_CASE("without pg_rewind a crashed primary keeps commits that the external server lacks") {
  Bench bench;
  Node ours(bench, "n1");
  Node outside(bench, "n2");
  ours.options.use_pg_rewind = false;
  ours.agent();
  ours.controller->configure(*parse_dynamic_config(
      *json::parse(R"({"postgresql":{"parameters":{"max_prepared_transactions":1}}})")));
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, ours));
  REQUIRE(outside.observe_until(Node::streams));
  REQUIRE_OK(outside.perform(ha::TaskKind::promote));
  REQUIRE_OK(ours.sql("CHECKPOINT"));
  REQUIRE_OK(ours.sql("CREATE TABLE t AS SELECT 1 AS i"));
  REQUIRE_OK(ours.sql("BEGIN; INSERT INTO t VALUES (2); PREPARE TRANSACTION 'two'"));
  REQUIRE(ours.controller->kill_now().has_value());
  ha::Task rejoin;
  rejoin.kind = ha::TaskKind::rejoin;
  rejoin.upstream = outside.as_upstream();
  rejoin.upstream.remote = rejoin.upstream.own_history = true;
  const auto joined = ours.perform(rejoin);
  REQUIRE(joined.has_error());
  CHECK(joined.error().is(errc::conflict));
  CHECK(joined.error().text().find("lacks 2 transactions") != std::string::npos);
  CHECK(ours.observe_until([&](const NodeView&) { return ours.value("SELECT i FROM t") == "1"; }));
}

TEST_CASE("a site that was demoted during our own demotion does not lead") {
  Bench bench;
  Node ours(bench, "n1");
  Node other(bench, "n2");
  // Before our server stops, the other site's primary becomes a standby.
  ours.options.before_stop =
      stand_in(bench,
               "pg_ctl",
               fmt::format("touch {0}/standby.signal; $real restart -w -D {0} -l {1}\n",
                           other.options.data_dir,
                           other.options.log_file));
  ours.agent();
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(other.perform(ha::TaskKind::clone, ours));
  REQUIRE(other.observe_until(Node::streams));
  REQUIRE_OK(other.perform(ha::TaskKind::promote));
  ha::Task demotion{.kind = ha::TaskKind::stop, .upstream = other.as_upstream()};
  demotion.upstream.remote = true;
  REQUIRE(ours.perform(demotion).has_error());
  REQUIRE(ours.observe().down());
  const auto leads = [&] {
    const auto answer =
        run(bench.io, ours.controller->leads(demotion.upstream.conn_url, bench.clock.now() + 50s));
    REQUIRE_OK(answer);
    return *answer;
  };
  CHECK_FALSE(leads());
  // After any other task, the newer timeline counts again.
  REQUIRE_OK(ours.stop());
  CHECK(leads());
}

TEST_CASE("a standby that fails during our demotion does not lead") {
  Bench bench;
  Node ours(bench, "n1");
  Node other(bench, "n2");
  other.options.scope = Scope("other_site");
  other.agent();
  // Before our server stops, the standby at the other site ends.
  ours.options.before_stop = stand_in(
      bench, "pg_ctl", fmt::format("$real stop -w -m immediate -D {}\n", other.options.data_dir));
  ours.agent();
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(other.perform(ha::TaskKind::clone, ours));
  REQUIRE(other.observe_until(Node::streams));
  ha::Task demotion{.kind = ha::TaskKind::stop, .upstream = other.as_upstream()};
  demotion.upstream.remote = demotion.upstream.may_take_over = true;
  REQUIRE(ours.perform(demotion).has_error());
  REQUIRE(ours.observe().down());
  // The agent would take another error for a primary if a proxy accepted the connection.
  const auto answer =
      run(bench.io, ours.controller->leads(demotion.upstream.conn_url, bench.clock.now() + 50s));
  REQUIRE(answer.has_error());
  CHECK(answer.error().is(errc::conflict));
}

TEST_CASE("a forced copy does not replace the data by another cluster's") {
  Bench bench;
  Node ours(bench, "n1");
  Node outside(bench, "n2");
  REQUIRE_OK(ours.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(outside.perform(ha::TaskKind::bootstrap));
  const auto system_id = ours.observe().system_id;
  REQUIRE_OK(ours.stop());
  ha::Task copy;
  copy.kind = ha::TaskKind::rejoin;
  copy.force = true;
  copy.upstream = outside.as_upstream();
  copy.upstream.remote = true;
  const auto refused = ours.perform(copy);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("n2 has another cluster's data") != std::string::npos);
  CHECK(ours.observe().system_id == system_id);
}

TEST_CASE("without --force a copy does not delete WAL that a restarted standby has not replayed") {
  Bench bench;
  Node primary(bench, "n1");
  Node outside(bench, "n2");
  Node ours(bench, "n3");
  REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, primary));
  ours.options.recovery_conf = json::Value::object().set("recovery_min_apply_delay", "1h");
  ours.controller->reconfigure(ours.options);
  REQUIRE_OK(ours.perform(ha::TaskKind::reload));
  REQUIRE_OK(primary.sql("CREATE TABLE t (i int)"));
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, primary));
  REQUIRE_OK(outside.stop());
  REQUIRE_OK(outside.perform(ha::TaskKind::start));
  REQUIRE_OK(primary.sql("INSERT INTO t VALUES (1)"));
  const auto end = primary.observe().flushed;
  REQUIRE(ours.observe_until([&](const NodeView& view) { return view.received >= end; }));
  REQUIRE_OK(ours.stop());
  SUBCASE("the server is down") {}
  SUBCASE("the server runs") {
    REQUIRE_OK(ours.perform(ha::TaskKind::start));
    CHECK(ours.observe().last_lsn() < end);
  }
  ha::Task copy;
  copy.kind = ha::TaskKind::rejoin;
  copy.force = copy.keeps_wal = true;
  copy.upstream = outside.as_upstream();
  copy.upstream.remote = true;
  CHECK(error_of(ours.perform(copy)).find("n2 lacks WAL of this server") != std::string::npos);
}

TEST_CASE("without --force a standby is not replaced by an external server that lags") {
  Bench bench;
  Node primary(bench, "n1");
  Node outside(bench, "n2");
  Node ours(bench, "n3");
  REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(outside.perform(ha::TaskKind::clone, primary));
  REQUIRE_OK(ours.perform(ha::TaskKind::clone, primary));
  REQUIRE_OK(outside.stop());
  REQUIRE_OK(outside.perform(ha::TaskKind::start));
  REQUIRE_OK(primary.sql("CREATE TABLE t AS SELECT 1 AS i"));
  const auto has_row = [&](const NodeView&) { return ours.value("SELECT i FROM t") == "1"; };
  REQUIRE(ours.observe_until(has_row));
  ha::Task copy;
  copy.kind = ha::TaskKind::rejoin;
  copy.force = copy.keeps_wal = true;
  copy.upstream = outside.as_upstream();
  copy.upstream.remote = true;
  const auto refused = ours.perform(copy);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("n2 lacks WAL of this server") != std::string::npos);
  CHECK(has_row(ours.observe()));
  copy.upstream = primary.as_upstream();
  copy.upstream.remote = true;
  REQUIRE_OK(ours.perform(copy));
  CHECK(ours.observe_until(has_row));
}

}  // namespace spilo::test
