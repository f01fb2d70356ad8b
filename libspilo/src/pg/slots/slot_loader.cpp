#include "slots/slot_loader.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <span>

#include "base/answer_due.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A server that an older agent has started lacks the module's command. PostgreSQL would accept its
// SET without an effect.
constexpr const char* loading_obstacle_sql = R"(
SELECT CASE
  WHEN NOT EXISTS (SELECT FROM pg_settings WHERE name = 'spilo.slot_copy')
    THEN 'it runs without the server module of this release'
  WHEN current_setting('wal_level') <> 'logical' AND
      current_setting('server_version_num')::int < 190000
    THEN 'its wal_level is not logical'
  WHEN (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> ALL (names)) +
      cardinality(names) > current_setting('max_replication_slots')::int
    THEN 'its max_replication_slots is too low' END
FROM (SELECT ARRAY[{}]::name[] AS names) wanted)";

constexpr Duration transaction_patience = 1min;

}  // namespace

Async<void> SlotLoader::can_load(std::vector<std::string> names) const {
  for (auto& name : names) name = sql_literal(name);
  auto question = fmt::format(loading_obstacle_sql, fmt::join(names, ", "));
  const auto obstacle =
      co_await session_.ask(std::move(question), answer_due(clock_, options_, 5s));
  if (obstacle.has_error()) co_return obstacle.error();
  if (obstacle->text(0, 0).empty()) co_return Result<void>{};
  co_return Error(errc::unsupported,
                  fmt::format("this replica must restart to copy logical slots, because {}",
                              obstacle->text(0, 0)));
}

// A restartpoint decides which files to remove, and removes them a moment later. It does not sleep
// between the two steps. PostgreSQL 13 does not report the sleep within a restartpoint.
Async<void> SlotLoader::outlast_removals(Connection& connection) const {
  const auto sleeps = co_await connection.query(
      "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'checkpointer' "
      "AND wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')",
      answer_due(clock_, options_, 5s));
  if (sleeps.has_error()) co_return sleeps.error();
  if (!sleeps->empty()) co_return Result<void>{};
  const auto ended = co_await connection.query("CHECKPOINT", clock_.now() + 1min);
  if (ended.has_error()) co_return ended.error();
  co_return Result<void>{};
}

// A new slot is temporary at first. It then keeps the files that it needs from being removed, and
// it ends with this session unless all of them are there.
Async<void> SlotLoader::load(ha::Upstream upstream, SlotCopy copy) const {
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto name = sql_literal(copy.name);
  auto question = fmt::format(
      "SELECT datname, (SELECT wal_status IS DISTINCT FROM 'lost' AND datoid = d.oid "
      "FROM pg_replication_slots WHERE slot_name = {}) FROM pg_database d WHERE oid = {}",
      name,
      database_of(copy));
  const auto here = co_await session_.ask(std::move(question), deadline);
  if (here.has_error()) co_return here.error();
  const auto file = postmaster_.live();
  if (!file || here->empty())
    co_return Error(errc::unavailable, "this replica does not have the slot's database yet");

  // The replay of DROP DATABASE ends the sessions in that database. It would fail if a session in
  // another database held the slot.
  auto params = session_.params(*file, false);
  params.set("dbname", std::string(here->text(0, 0)));
  const auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error();
  auto& connection = **opened;

  const bool replaces = here->is_true(0, 1);
  const auto drop = fmt::format(
      "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
      "WHERE slot_name = {} AND slot_type = 'logical'; ",
      name);
  const auto command = fmt::format("{}SET spilo.slot_copy = '{} {:02x}'",
                                   replaces ? "" : drop,
                                   replaces ? "replace" : "add",
                                   fmt::join(std::as_bytes(std::span(copy.state)), ""));
  // A replaced copy is usable at once, so its snapshot must be there before.
  if (const auto ready = files_.write_snapshot(copy); ready.has_error()) co_return ready;
  const auto loaded = co_await connection.query(command, deadline);
  if (loaded.has_error()) co_return loaded.error();

  auto done = co_await outlast_removals(connection);
  if (done.has_value()) done = co_await files_.copy_mappings(upstream);
  if (done.has_value()) done = files_.write_snapshot(copy);
  if (done.has_error()) co_return done;
  const auto keep = "SET spilo.slot_copy = " + sql_literal("keep " + copy.name);
  const auto kept = co_await connection.query(keep, answer_due(clock_, options_, 5s));
  if (kept.has_error()) co_return kept.error();
  log_.info("Copied logical slot '{}'", copy.name);
  co_return Result<void>{};
}

Async<void> SlotLoader::await_transactions() const {
  const auto began = clock_.now();
  while (clock_.now() < began + transaction_patience) {
    auto question = fmt::format(
        "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'client backend' "
        "AND xact_start < now() - interval '{} ms' AND NOT ({})",
        (clock_.now() - began) / 1ms,
        is_own_session);
    const auto open = co_await session_.ask(std::move(question), answer_due(clock_, options_, 5s));
    if (open.has_error()) co_return open.error();
    if (open->empty()) break;
    say_("waiting for the end of running transactions");
    const bool slept = co_await sleep_until(clock_, clock_.now() + 200ms);
    if (!slept) co_return Error(errc::cancelled, "restart PostgreSQL");
  }
  co_return Result<void>{};
}

}  // namespace spilo::pg
