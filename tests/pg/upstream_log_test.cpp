// Tests that a healthy standby is not replaced because of its upstream's WAL.
#include "pg/node.hpp"

using namespace spilo;
using namespace spilo::test;

TEST_CASE("a segment that the upstream creates during the check does not count as removed") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  a.options.parameters.set("wal_writer_delay", "10s");
  a.agent();
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  // The primary writes WAL right after it has listed its files.
  REQUIRE_OK(a.sql(R"(
    ALTER FUNCTION pg_ls_dir(text, bool, bool) RENAME TO real_ls_dir;
    CREATE FUNCTION pg_catalog.pg_ls_dir(text, bool, bool) RETURNS SETOF text SECURITY DEFINER AS $$
    BEGIN
      RETURN QUERY SELECT real_ls_dir($1, $2, $3);
      PERFORM pg_create_restore_point('listed'), pg_switch_wal();
    END $$ LANGUAGE plpgsql)"));
  // The owner of a database can do this.
  REQUIRE_OK(a.sql(R"(
    CREATE SEQUENCE captured;
    CREATE FUNCTION public.pg_ls_dir(text, bool, bool) RETURNS SETOF text SECURITY DEFINER
      LANGUAGE sql AS $$ SELECT nextval('public.captured')::text $$;
    ALTER DATABASE postgres SET search_path = public, pg_catalog)"));
  // A copy ends with a complete segment, and an idle primary has no file for the next one.
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until([](const NodeView& view) { return view.streaming && !view.replays; }));
  const auto server = b.last.postmaster_pid;
  // The standby can't stream without its slot.
  REQUIRE_OK(b.sql("ALTER SYSTEM SET primary_slot_name = 'missing'"));
  REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming && !view.replays; }));

  std::ignore = b.perform(ha::TaskKind::rejoin, a);
  CHECK(b.observe().postmaster_pid == server);
  CHECK(a.value("SELECT is_called FROM captured") == "f");
}

TEST_CASE("a standby that connects during the check keeps running") {
  Bench bench;
  Node a(bench, "n1");
  Node b(bench, "n2");
  REQUIRE_OK(a.perform(ha::TaskKind::bootstrap));
  REQUIRE_OK(a.sql("CREATE TABLE removed (name text)"));
  // The standby gets its slot and replays all WAL before the primary lists its files.
  REQUIRE_OK(a.sql(R"(
    ALTER FUNCTION pg_ls_dir(text, bool, bool) RENAME TO real_ls_dir;
    CREATE FUNCTION pg_catalog.pg_ls_dir(text, bool, bool) RETURNS SETOF text SECURITY DEFINER AS $$
    DECLARE wal_end pg_lsn := pg_current_wal_flush_lsn();
    BEGIN
      IF NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'late') THEN
        PERFORM pg_create_physical_replication_slot('late');
      END IF;
      WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE replay_lsn >= wal_end) LOOP
        PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
      END LOOP;
      RETURN QUERY SELECT real_ls_dir($1, $2, $3) EXCEPT SELECT name FROM public.removed;
    END $$ LANGUAGE plpgsql)"));
  REQUIRE_OK(b.perform(ha::TaskKind::clone, a));
  REQUIRE(b.observe_until(Node::streams));
  const auto server = b.last.postmaster_pid;
  REQUIRE_OK(b.sql("ALTER SYSTEM SET primary_slot_name = 'late'"));
  REQUIRE_OK(b.sql("ALTER SYSTEM SET wal_receiver_status_interval = 1"));
  REQUIRE_OK(b.sql("SELECT pg_reload_conf()"));
  REQUIRE(b.observe_until([](const NodeView& view) { return !view.streaming && !view.replays; }));
  SUBCASE("it reaches the next timeline") {
    REQUIRE_OK(a.stop());
    REQUIRE_OK(a.perform(ha::TaskKind::start));
    REQUIRE_OK(a.perform(ha::TaskKind::promote));
  }
  SUBCASE("the primary removes the WAL that it has sent") {
    REQUIRE_OK(a.sql("INSERT INTO removed SELECT pg_walfile_name(pg_current_wal_insert_lsn())"));
    REQUIRE_OK(a.sql("SELECT pg_switch_wal()"));
  }
  // The table is larger than shared_buffers, so its replay updates the standby's control file.
  REQUIRE_OK(a.sql("CREATE TABLE t (x text) WITH (fillfactor = 10)"));
  REQUIRE_OK(a.sql("INSERT INTO t SELECT repeat('x', 500) FROM generate_series(1, 5000)"));

  std::ignore = b.perform(ha::TaskKind::rejoin, a);
  CHECK(a.value("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'late'") == "1");
  CHECK(b.observe().postmaster_pid == server);
}
