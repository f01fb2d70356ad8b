#include "slots/slots.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "core/comma_list.hpp"
#include "model/logical_consumers.hpp"

namespace spilo::pg {

namespace {

struct Slot {
  std::string name;
  bool active = false;
  bool lost = false;
  bool has_xmin = false;
  Lsn restart{};
  Lsn begin{};  // a new slot would keep the WAL from here on
};

// True if the slot must be dropped and created again. Either the slot is unusable, or its reader
// now connects to another server, and the old position only holds back vacuum or WAL. In the second
// case the slot stays as long as its reader needs WAL that a new slot would not keep.
bool is_stale(const Slot& slot, const WantedSlot& wanted, bool awaited) {
  if (awaited) return slot.lost;
  const bool replaceable = wanted.position == Lsn{} || wanted.position >= slot.begin;
  return slot.lost || slot.restart == Lsn{} || (slot.has_xmin && !wanted.read_here && replaceable);
}

struct Statement {
  std::string sql;
  std::string done;  // for the log
};

// `awaited`: the slots for which logical consumers wait. PostgreSQL takes the position of such a slot
// as the standby's confirmation. So only the standby may give it one.
std::vector<Statement> statements_for(const std::vector<Slot>& present,
                                      const SlotPlan& plan,
                                      const std::vector<std::string>& awaited) {
  const auto is_awaited = [&](const std::string& name) {
    return std::ranges::contains(awaited, name);
  };
  std::vector<Statement> drop;
  std::vector<Statement> move;
  std::vector<std::string> kept;
  for (const auto& slot : present) {
    const auto wanted = std::ranges::find(plan.wanted, slot.name, &WantedSlot::name);
    const bool known = wanted != plan.wanted.end();
    const bool spared = !std::ranges::contains(plan.unused, slot.name) &&
                        (!plan.drop_others || std::ranges::contains(plan.spared, slot.name));
    if (slot.active || (known ? !is_stale(slot, *wanted, is_awaited(slot.name)) : spared)) {
      kept.push_back(slot.name);
    } else {
      drop.push_back({fmt::format("SELECT pg_drop_replication_slot({})", sql_literal(slot.name)),
                      fmt::format("Dropped replication slot '{}'", slot.name)});
    }
    // Do not advance a lost slot: its replacement begins after the reader's position.
    const bool lost = slot.lost || slot.restart == Lsn{};
    const bool movable = !slot.active && !lost && !is_awaited(slot.name);
    if (known && !wanted->read_here && movable && wanted->position > slot.restart)
      move.push_back({fmt::format("SELECT pg_replication_slot_advance({}, {})",
                                  sql_literal(slot.name),
                                  sql_literal(to_text(wanted->position))),
                      ""});
  }
  auto out = std::move(drop);
  for (const auto& slot : plan.wanted) {
    if (std::ranges::contains(kept, slot.name)) continue;
    // Create the slot only if it still does not exist. A member that makes its copy from this
    // server creates its own slot, perhaps after we have read the list.
    out.push_back({fmt::format("SELECT pg_create_physical_replication_slot({0}, {1}) WHERE NOT "
                               "EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {0} "
                               "AND slot_type = 'physical')",
                               sql_literal(slot.name),
                               !is_awaited(slot.name)),
                   ""});
  }
  std::ranges::move(move, std::back_inserter(out));
  return out;
}

}  // namespace

Async<void> Slots::sync(SlotPlan plan, TimePoint deadline) {
  auto taken = co_await session_.take(deadline);
  if (taken.has_error()) co_return taken.error().in("slots");
  auto connection = std::move(*taken);
  const auto rows = co_await connection->query(
      "SELECT slot_name, active, coalesce(wal_status = 'lost', false), xmin IS NOT NULL, "
      "restart_lsn, (SELECT redo_lsn FROM pg_control_checkpoint()) FROM pg_replication_slots WHERE "
      "slot_type = 'physical' AND NOT temporary",
      deadline);
  if (rows.has_error()) co_return rows.error().in("slots");
  std::vector<Slot> present;
  for (std::size_t row = 0; row < rows->size(); ++row) {
    Slot slot;
    slot.name = rows->text(row, 0);
    slot.active = rows->is_true(row, 1);
    slot.lost = rows->is_true(row, 2);
    slot.has_xmin = rows->is_true(row, 3);
    slot.restart = parse_lsn(rows->text(row, 4)).value_or(Lsn{});
    slot.begin = parse_lsn(rows->text(row, 5)).value_or(Lsn{});
    present.push_back(std::move(slot));
  }
  std::vector<std::string> awaited;
  if (holds_consumers(dynamic_, programs_.major())) {
    const auto list = co_await connection->query(
        "SELECT current_setting('synchronized_standby_slots') WHERE NOT pg_is_in_recovery()",
        deadline);
    if (list.has_error()) co_return list.error().in("slots");
    awaited = split_list(list->text(0, 0));
  }
  const auto statements = statements_for(present, plan, awaited);
  Result<void> out;
  for (const auto& statement : statements) {
    const auto done = co_await connection->query(statement.sql, deadline);
    // It is no error if the slot exists by now: a member that makes its copy from this server
    // creates its slot itself.
    const bool there_now = connection->sqlstate() == "42710";
    if (done.has_error() && !there_now && out.has_value()) out = done.error().in(statement.sql);
    if (done.has_value() && !statement.done.empty()) log_.info("{}", statement.done);
    if (!connection->usable()) break;
  }
  session_.give_back(std::move(connection));
  if (!plan.retired.empty() && plan.drop_retired) {
    const auto dropped = co_await drop_logical(plan, deadline);
    if (dropped.has_error() && out.has_value()) out = dropped.error();
  }
  // Advance logical slots in the background: PostgreSQL might have to read the WAL of a long
  // transaction for that.
  if (!plan.logical.empty() && !moving_)
    background_.spawn(sync_logical(std::move(plan)), "logical slots");
  co_return out;
}

}  // namespace spilo::pg
