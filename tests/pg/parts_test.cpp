// Tests the parts of the controller that talk to a server. The server is a real one, which the
// controller of `node` has started.
#include <boost/asio/steady_timer.hpp>

#include "pg/parts.hpp"
#include "pg/slots/slots.hpp"

namespace {
int ticket_searches = 0;
}

// Takes the place of the Kerberos library's function in this program. libpq calls it before it asks
// the Kerberos servers for a ticket.
extern "C" unsigned gss_acquire_cred(
    unsigned*, void*, unsigned, void*, int, void**, void**, unsigned*) {
  ++ticket_searches;
  constexpr unsigned no_ticket = 7U << 16;
  return no_ticket;
}

namespace spilo::test {

TEST_CASE("parts: the server process, its sessions, checkpoints, slots and log") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  Parts parts(bench, node.options);
  REQUIRE_OK(run(parts.io, parts.programs.look()));
  CHECK(parts.programs.major() >= 13);
  CHECK(parts.programs.has_pg_rewind());
  const auto file = parts.postmaster.live();
  REQUIRE(file);
  CHECK(file->status == "ready");
  CHECK(parts.postmaster.child() == 0);
  parts.postmaster.adopt(file->pid);
  CHECK(parts.postmaster.alive());
  CHECK(parts.lives == 1);

  const auto backend = [&] {
    const auto rows = run(parts.io, parts.session.ask("SELECT pg_backend_pid()", parts.soon()));
    return rows.has_value() ? std::string(rows->text(0, 0)) : rows.error().text();
  };
  const auto first = backend();
  CHECK(parts.session.has_kept_one());
  CHECK(backend() == first);
  parts.session.forget_server();
  CHECK(backend() != first);

  // A caller waits only briefly for the kept connection, so a slow machine needs several attempts.
  const auto shares_connection = [&] {
    const auto kept = backend();
    auto taken = run(parts.io, parts.session.take(parts.soon()));
    REQUIRE_OK(taken);
    boost::asio::steady_timer moment(parts.io, std::chrono::milliseconds(2));
    bool is_back = false;
    moment.async_wait([&](const boost::system::error_code&) {
      parts.session.give_back(std::move(*taken));
      is_back = true;
    });
    const bool same = backend() == kept;
    while (!is_back) parts.io.run_one();
    return same;
  };
  int attempts = 1;
  while (attempts < 50 && !shares_connection()) ++attempts;
  CHECK(attempts < 50);

  const auto checkpoint = node.value("SELECT checkpoint_lsn FROM pg_control_checkpoint()");
  REQUIRE_OK(run(parts.io, parts.checkpoints.run(parts.soon())));
  CHECK(node.value("SELECT checkpoint_lsn FROM pg_control_checkpoint()") != checkpoint);

  pg::Slots slots(parts.context);
  SlotPlan plan;
  plan.wanted.emplace_back();
  plan.wanted.back().name = "n2";
  REQUIRE_OK(run(parts.io, slots.sync(plan, parts.soon())));
  CHECK(node.value("SELECT slot_name FROM pg_replication_slots") == "n2");

  const auto position = run(parts.io, parts.own_log.position(parts.soon()));
  REQUIRE_OK(position);
  CHECK(position->timeline == TimelineId{1});
  CHECK(position->end > Lsn{});

  REQUIRE_OK(node.stop());
  CHECK(!parts.postmaster.live());
  parts.postmaster.ended(file->pid);
  CHECK(parts.postmaster.left_nothing());
  CHECK(parts.postmaster.pid() == 0);
}

TEST_CASE("parts: a syntax error in postgresql.conf does not remove the lines after it") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  Parts parts(bench, node.options);
  parts.use_programs();
  parts.adopt();
  const auto file = node.options.data_dir + "/postgresql.conf";
  std::ofstream(file, std::ios::app) << "a.b.c = 1\nsynchronous_standby_names = 'n2'\n";
  REQUIRE_OK(run(parts.io, parts.configuration.load_files(parts.postmaster.pid(), parts.soon())));
  CHECK(slurp(file).ends_with("synchronous_standby_names = 'n2'\n"));
}

TEST_CASE("parts: a failure of pg_waldump is logged") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(node.stop());
  Parts parts(bench, node.options);
  REQUIRE_OK(run(parts.io, parts.programs.look()));
  const Lsn missing{0x1000};  // PostgreSQL never uses segment 0
  const pg::Divergence parted{TimelineId{1}, missing};
  const auto dead =
      run(parts.io, parts.own_log.may_have_dead_index_entries(parted, {TimelineId{}, missing}));
  REQUIRE_OK(dead);
  CHECK(*dead);
  CHECK(parts.has_logged("000000010000000000000000"));
}

TEST_CASE("parts: WAL is compared with the primary of several hosts") {
  Bench bench;
  Node primary(bench, "n1");
  Node stale(bench, "n2");
  REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(stale.perform(ha::TaskKind::clone, primary));
  REQUIRE(stale.observe_until(Node::streams));
  REQUIRE_OK(stale.perform(ha::TaskKind::follow));  // disconnects from the primary
  REQUIRE(stale.observe_until([](const NodeView& v) { return v.running() && !v.streaming; }));
  REQUIRE_OK(primary.sql("CHECKPOINT"));
  const auto control = pg::read_control_file(primary.options.data_dir);
  REQUIRE_OK(control);
  Parts parts(bench, primary.options);
  auto both = primary.as_upstream();
  both.conn_url =
      fmt::format("host=127.0.0.1,127.0.0.1 port={},{}", stale.options.port, primary.options.port);
  const auto chosen = run(parts.io, parts.others.ask(both, parts.soon()));
  REQUIRE_OK(chosen);
  both.conn_url = chosen->conn_url;
  const auto same = run(parts.io, parts.upstream_log.has_our_checkpoint(both, *control));
  REQUIRE_OK(same);
  CHECK(*same);
}

TEST_CASE("parts: a standby on a newer timeline comes before a fenced former primary") {
  Bench bench;
  Node fenced(bench, "n1");
  Node successor(bench, "n2");
  Node standby(bench, "n3");
  REQUIRE_OK(fenced.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(successor.perform(ha::TaskKind::clone, fenced));
  REQUIRE(successor.observe_until(Node::streams));
  REQUIRE_OK(fenced.sql("ALTER SYSTEM SET default_transaction_read_only = on"));
  REQUIRE_OK(fenced.sql("SELECT pg_reload_conf()"));
  REQUIRE_OK(successor.perform(ha::TaskKind::promote));
  REQUIRE_OK(standby.perform(ha::TaskKind::clone, successor));
  REQUIRE(standby.observe_until(Node::streams));
  Parts parts(bench, fenced.options);
  auto both = fenced.as_upstream();
  both.conn_url =
      fmt::format("host=127.0.0.1,127.0.0.1 port={},{}", fenced.options.port, standby.options.port);
  const auto chosen = run(parts.io, parts.others.ask(both, parts.soon()));
  REQUIRE_OK(chosen);
  CHECK(chosen->in_recovery);
  const auto furthest =
      run(parts.io, parts.others.furthest_host(both, chosen->system_id, parts.soon()));
  REQUIRE_OK(furthest);
  CHECK(furthest->conn_url.find(std::to_string(standby.options.port)) != std::string::npos);
}

TEST_CASE("parts: a slot stays on the first standby of a list that keeps up") {
  Bench bench;
  Node primary(bench, "n1");
  Node first(bench, "n2");
  Node second(bench, "n3");
  REQUIRE_OK(primary.perform(ha::TaskKind::bootstrap));
  for (auto* node : {&first, &second}) {
    REQUIRE_OK(node->perform(ha::TaskKind::clone, primary));
    REQUIRE(node->observe_until(Node::streams));
  }
  // The second standby answers later, and so reports more WAL.
  REQUIRE_OK(first.sql("ALTER SYSTEM SET pre_auth_delay = 1"));
  REQUIRE_OK(second.sql("ALTER SYSTEM SET pre_auth_delay = 2"));
  for (auto* node : {&first, &second}) REQUIRE_OK(node->sql("SELECT pg_reload_conf()"));
  Parts parts(bench, primary.options);
  const auto login = parts.others.params_for(primary.as_upstream(), primary.options.superuser);
  const auto writer = run(parts.io, pg::Connection::open(parts.clock, login, parts.soon()));
  REQUIRE_OK(writer);
  // The server continues this loop after the client's deadline.
  const std::string writes =
      "DO $$ BEGIN CREATE TABLE w(); LOOP INSERT INTO w DEFAULT VALUES; COMMIT; "
      "PERFORM pg_sleep(0.05); END LOOP; END $$";
  const auto due = parts.clock.now() + std::chrono::milliseconds(200);
  REQUIRE(run(parts.io, (*writer)->query(writes, due)).has_error());
  auto both = primary.as_upstream();
  both.slot = "site_b";
  both.conn_url =
      fmt::format("host=127.0.0.1,127.0.0.1 port={},{}", first.options.port, second.options.port);
  const auto chosen = run(parts.io, parts.others.ask(both, parts.soon()));
  REQUIRE_OK(chosen);
  CHECK(chosen->slot == "n2");
}

TEST_CASE("parts: questions to another server") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  Parts parts(bench, node.options);
  const auto there = node.as_upstream();
  const auto state = run(parts.io, parts.others.ask(there, parts.soon()));
  REQUIRE_OK(state);
  CHECK(!state->in_recovery);
  CHECK(state->timeline == TimelineId{1});
  CHECK(state->system_id == node.observe().system_id);
  const SystemId other("7000000000000000001");
  CHECK(*run(parts.io, parts.others.leads(there, state->system_id, parts.soon())));
  CHECK(run(parts.io, parts.others.leads(there, other, parts.soon())).error().is(errc::conflict));
  auto anybody = there;
  anybody.name = NodeName();
  CHECK(!*run(parts.io, parts.others.leads(anybody, other, parts.soon())));
  CHECK(*run(parts.io, parts.others.setting_of(there, "checkpoint_timeout")) == "5min");
  CHECK(run(parts.io, parts.others.setting_of(there, "no_such_setting")).has_error());
  CHECK(ticket_searches == 0);
  // The server may refuse a connection because it is not encrypted by GSSAPI.
  REQUIRE_OK(node.sql("CREATE ROLE guest NOLOGIN PASSWORD 'guest'"));
  auto refused = parts.others.params_for(there, {.username = "guest", .password = "guest"});
  const auto opened = run(parts.io, pg::Connection::open(parts.clock, refused, parts.soon()));
  CHECK(opened.error().is(errc::denied));
  CHECK(ticket_searches > 0);
  REQUIRE_OK(run(parts.io, parts.others.ensure_slot(there, "n2", parts.soon())));
  CHECK(node.value("SELECT slot_name FROM pg_replication_slots") == "n2");
  const auto removed = run(parts.io, parts.upstream_log.has_removed(there, state->flush));
  REQUIRE_OK(removed);
  CHECK(!*removed);
  const auto control = pg::read_control_file(node.options.data_dir);
  REQUIRE(control.has_value());
  const auto same = run(parts.io, parts.upstream_log.has_our_checkpoint(there, *control));
  REQUIRE_OK(same);
  CHECK(*same);
  // A person deletes all WAL files, even the current one.
  for (const auto& file : std::filesystem::directory_iterator(node.options.data_dir + "/pg_wal"))
    if (file.is_regular_file()) std::filesystem::remove(file);
  const auto deleted = run(parts.io, parts.upstream_log.has_removed(there, state->flush));
  REQUIRE_OK(deleted);
  CHECK(*deleted);
}

}  // namespace spilo::test
