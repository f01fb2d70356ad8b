// What the agent does to slots and WAL on a real server, for the consumers of logical slots.
#include "pg/archive/unneeded_wal.hpp"
#include "pg/parts.hpp"
#include "pg/slots/slot_files.hpp"

namespace spilo::test {

TEST_CASE("consumers: a nearly full disk loses only the WAL that nothing needs") {
  Bench bench;
  Node node(bench, "n1");
  node.options.parameters.set("archive_mode", "on").set("archive_command", "false");
  node.agent();
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto current = [&] { return node.value("SELECT pg_walfile_name(pg_current_wal_lsn())"); };
  const auto next_segment = [&] {
    REQUIRE_OK(node.sql("SELECT txid_current(); SELECT pg_switch_wal()"));
    REQUIRE_OK(node.sql("CHECKPOINT"));
  };
  const auto wal = node.options.data_dir + "/pg_wal/";
  const auto archive = [&](const std::string& name) {
    const auto mark = wal + "archive_status/" + name;
    std::filesystem::rename(mark + ".ready", mark + ".done");
  };
  REQUIRE_OK(node.sql("ALTER SYSTEM SET wal_keep_size = 0"));
  REQUIRE_OK(node.sql("SELECT pg_reload_conf()"));
  const auto unarchived = current();
  next_segment();
  const auto unneeded = current();
  next_segment();
  const auto of_slot = current();
  REQUIRE_OK(node.sql("SELECT pg_create_physical_replication_slot('kept', true)"));
  next_segment();
  archive(unneeded);
  archive(of_slot);

  Parts parts(bench, node.options);
  pg::UnneededWal cleaner(parts.context);
  const auto look = [&](NodeView view) {
    view.disk_low = true;
    cleaner.note(view);
    cleaner.look(view);
  };
  // Without a dropped logical slot, the WAL is left to PostgreSQL. An observation takes longer than
  // the cleaner's question.
  for (int round = 0; round < 20; ++round) look(node.observe());
  CHECK(std::filesystem::exists(wal + unneeded));

  auto with_slot = node.observe();
  with_slot.logical_slots.emplace_back().name = "dropped";
  look(with_slot);
  const auto removes = [&](const std::string& name) {
    return node.observe_until([&](const NodeView& view) {
      look(view);
      return !std::filesystem::exists(wal + name) && parts.has_logged("removed 1 WAL");
    });
  };
  CHECK(removes(unneeded));
  CHECK(std::filesystem::exists(wal + of_slot));
  REQUIRE_OK(node.sql("SELECT pg_drop_replication_slot('kept')"));
  parts.logged.clear();
  CHECK(removes(of_slot));
  CHECK(std::filesystem::exists(wal + unarchived));
  CHECK(std::filesystem::exists(wal + current()));
}

TEST_CASE("consumers: the file of a logical slot tells which WAL it needs after a crash") {
  Bench bench;
  Node node(bench, "n1");
  DynamicConfig dynamic;
  dynamic.document = *json::parse(R"({"postgresql": {"parameters": {"wal_level": "logical"}}})");
  node.controller->configure(dynamic);
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  const auto& data = node.options.data_dir;
  const Lsn late{std::uint64_t{1} << 60};
  REQUIRE_OK(node.sql("SELECT pg_create_physical_replication_slot('standby', true)"));
  CHECK(pg::with_saved_slots(data, late) == late);
  REQUIRE_OK(node.sql("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')"));
  CHECK(to_text(pg::with_saved_slots(data, late)) ==
        node.value("SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'feed'"));
  std::filesystem::remove(data + "/pg_replslot/feed/state");
  CHECK(pg::with_saved_slots(data, late) == Lsn{});
}

TEST_CASE("consumers: only a standby moves a slot for which consumers wait") {
  Bench bench;
  Node node(bench, "n1");
  REQUIRE_OK(node.perform(ha::TaskKind::bootstrap));
  if (node.observe().server_version < 170007) {
    MESSAGE("skipped: needs PostgreSQL 17.7");
    return;
  }
  DynamicConfig config;
  config.document = json::Value::object();
  config.synchronous_mode = true;
  config.manage_synchronized_standby_slots = true;
  node.controller->configure(config);
  REQUIRE_OK(node.sql("SELECT pg_create_physical_replication_slot('n2', true)"));
  const auto position = [&](const std::string& name) {
    return node.value("SELECT coalesce(restart_lsn::text, 'none') FROM pg_replication_slots " +
                      ("WHERE slot_name = '" + name + "'"));
  };
  const auto before = position("n2");
  const SyncNames names{.any = true, .count = 1, .names = {NodeName("n2"), NodeName("n3")}};
  const auto soon = bench.clock.now() + std::chrono::seconds(50);
  REQUIRE_OK(run(bench.io, node.controller->set_sync_names(names, soon)));
  CHECK(node.observe().awaited_slots == std::vector<std::string>{"n2", "n3"});

  SlotPlan plan;
  const auto end = node.observe().flushed;
  plan.wanted = {{"n2", false, end}, {"n3", true}, {"n4", true}};
  REQUIRE_OK(run(bench.io, node.controller->sync_slots(plan, soon)));
  CHECK(position("n2") == before);
  CHECK(position("n3") == "none");
  CHECK(position("n4") != "none");
}

}  // namespace spilo::test
