// Permanent slots for logical decoding. Only the primary can create them. But PostgreSQL loads
// slots from its files when it starts. So a replica gets the file of each slot from the primary,
// and then advances its own copy of the slot.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <set>
#include <tuple>

#include "base/answer_due.hpp"
#include "base/files.hpp"
#include "slots/slots.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// One cause, such as a server that stops, often makes the slots of all databases fail. This class logs
// the first failure of each kind, and then one line with the others.
class SameWarnings {
 public:
  explicit SameWarnings(const Logger& log) : log_(log) {}
  void add(std::string_view what,
           const std::string& name,
           const Error& error,
           const std::string& sqlstate) {
    if (error.is(errc::cancelled)) return;
    auto& names = by_kind_[{what, error.code().value(), sqlstate}];
    if (names.empty()) log_.warning("{} {}: {}", what, name, error.text());
    names.push_back(name);
  }
  void finish() const {
    for (const auto& [kind, names] : by_kind_)
      if (names.size() > 1)
        log_.warning("{} {}: the same kind of error as for {}",
                     std::get<0>(kind),
                     fmt::join(names.begin() + 1, names.end(), ", "),
                     names[0]);
  }

 private:
  const Logger& log_;
  std::map<std::tuple<std::string_view, int, std::string>, std::vector<std::string>> by_kind_;
};

// Returns the statement that creates a slot. It must run in the slot's own database. An existing
// slot stays as it is.
std::string make(const LogicalSlot& slot) {
  return fmt::format(
      "SELECT pg_create_logical_replication_slot({0}, {1}{2}) WHERE NOT EXISTS "
      "(SELECT FROM pg_replication_slots WHERE slot_name = {0})",
      sql_literal(slot.name),
      sql_literal(slot.plugin),
      slot.failover ? ", failover => true" : "");
}

// Returns the statement that drops a slot, unless the slot is active.
std::string drop(const std::string& name, std::string_view condition = "true") {
  return fmt::format(
      "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
      "WHERE slot_name = {} AND slot_type = 'logical' AND NOT active AND ({})",
      sql_literal(name),
      condition);
}

// Returns the condition that a slot's plugin or database is not the configured one. It must run in the
// configured database. PostgreSQL would convert a literal name to that database's encoding, but not the
// name in the catalog.
std::string differs_from(const LogicalSlot& slot) {
  return fmt::format("plugin <> {} OR database <> current_database()", sql_literal(slot.plugin));
}

// Returns a statement that gives a row if the slot must be replaced, and fails if the new slot can't
// be created. PostgreSQL checks an output plugin only when a slot uses it.
std::string try_replacement(const LogicalSlot& slot) {
  return fmt::format(
      "SELECT pg_drop_replication_slot((pg_create_logical_replication_slot("
      "'spilo_plugin_check', {}, temporary => true)).slot_name) FROM pg_replication_slots "
      "WHERE slot_name = {} AND NOT active AND ({})",
      sql_literal(slot.plugin),
      sql_literal(slot.name),
      differs_from(slot));
}

// True if the configuration gives this slot another plugin or database. False if the slot is not
// configured at all, because a caller of sync_slots() may pass such slots.
bool has_other_values(const std::vector<LogicalSlot>& configured, const LogicalSlot& slot) {
  return std::ranges::any_of(configured, [&](const LogicalSlot& one) {
    return one.name == slot.name && (one.plugin != slot.plugin || one.database != slot.database);
  });
}

// After a rename, this session may be in another database than the slot. PostgreSQL would then refuse the
// advance with the same SQLSTATE as for an invalid slot, so the statement skips such a slot.
// The same applies to a copy that is ahead of the replay. An advance to the copy's own position only
// moves its restart_lsn.
std::string move(const LogicalSlot& slot) {
  return fmt::format(
      "SELECT pg_replication_slot_advance(slot_name, greatest(confirmed_flush_lsn, target)) "
      "FROM pg_replication_slots s, least({1}::pg_lsn, pg_last_wal_replay_lsn()) target "
      "WHERE slot_name = {0} AND database = current_database() AND NOT active "
      "AND (confirmed_flush_lsn < target OR "
      "restart_lsn < {2}::pg_lsn AND confirmed_flush_lsn <= pg_last_wal_replay_lsn()) "
      "AND to_json(s) ->> 'synced' IS DISTINCT FROM 'true'",
      sql_literal(slot.name),
      sql_literal(to_text(slot.confirmed)),
      sql_literal(to_text(slot.restart)));
}

}  // namespace

Async<void> Slots::drop_logical(SlotPlan plan, TimePoint deadline) {
  auto taken = co_await session_.take(deadline);
  if (taken.has_error()) co_return taken.error().in("slots");
  auto connection = std::move(*taken);
  Result<void> out;
  for (const auto& name : plan.retired) {
    const auto dropped = co_await connection->query(drop(name), deadline);
    if (dropped.has_error() && out.has_value()) out = dropped.error().in("logical slot " + name);
    if (dropped.has_value() && !dropped->empty()) log_.info("Dropped replication slot '{}'", name);
    if (!connection->usable()) break;
  }
  session_.give_back(std::move(connection));
  co_return out;
}

void Slots::note(const LogicalSlot& observed) {
  for (const auto& slot : dynamic_.logical_slots)
    if (!slot.unlisted && slot.name == observed.name && slot.database == observed.database)
      databases_[slot.name] = slot.database;
}

// Whether the slot is in another database, although this agent has seen no change of its `database`. A
// person may have renamed the databases, and can undo that. So the slot must stay.
Async<bool> Slots::database_was_renamed(Connection& connection,
                                        LogicalSlot slot,
                                        TimePoint deadline) {
  const auto question = fmt::format(
      "SELECT 1 FROM pg_replication_slots WHERE slot_name = {} AND database <> current_database()",
      sql_literal(slot.name));
  const auto elsewhere = co_await connection.query(question, deadline);
  if (elsewhere.has_error()) co_return elsewhere.error();
  auto& known = databases_.try_emplace(slot.name, slot.database).first->second;
  if (elsewhere->empty()) known = slot.database;
  if (elsewhere->empty() || known != slot.database) co_return false;
  log_.warning(
      "logical slot {0} is not in the database {1}. Was a database renamed? To replace the slot "
      "and lose its unread changes: SELECT pg_drop_replication_slot('{0}')",
      slot.name,
      slot.database);
  co_return true;
}

// Gives a slot the flag `failover`. PostgreSQL allows this only on a replication connection, and only
// while the slot is inactive. A consumer that streams never pauses, so its connection is ended once,
// as in a switchover. `params`: those of `connection`.
Async<void> Slots::set_failover(Connection& connection, ConnectParams params, std::string name) {
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto question = fmt::format(
      "SELECT active, r.pid FROM pg_replication_slots LEFT JOIN pg_stat_replication r "
      "ON r.pid = active_pid AND r.state IN ('catchup', 'streaming') "
      "WHERE slot_name = {} AND NOT failover AND invalidation_reason IS NULL",
      sql_literal(name));
  const auto lacking = co_await connection.query(question, deadline);
  if (lacking.has_error()) co_return lacking.error();
  const bool active = lacking->is_true(0, 0);
  const std::string sender(lacking->text(0, 1));
  const bool may_interrupt = !sender.empty() && !dynamic_.pause && !interrupted_.contains(name);
  if (lacking->empty() || (active && !may_interrupt)) co_return Result<void>{};

  params.set("replication", "database");
  const auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error().in("set the flag failover");
  if (active) {
    log_.warning("disconnecting the consumer of logical slot {} to set the flag failover", name);
    interrupted_.insert(name);
    // The next command waits until the slot is released, so it comes before the consumer is back.
    const auto interrupt = fmt::format(
        "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE active_pid = {}",
        sender);
    const auto ended = co_await (*opened)->query(interrupt, deadline);
    if (ended.has_error()) co_return ended.error().in("set the flag failover");
  }
  const auto command =
      fmt::format("ALTER_REPLICATION_SLOT {} (FAILOVER true)", sql_identifier(name));
  const auto altered = co_await (*opened)->query(command, deadline);
  if (altered.has_error()) co_return altered.error().in("set the flag failover");
  interrupted_.erase(name);
  log_.info("the consumer of logical slot {} now waits for the synchronous standbys", name);
  co_return Result<void>{};
}

// Each logical slot belongs to a database. Only a session in that database can create or advance
// the slot.
Async<void> Slots::sync_logical(SlotPlan plan) {
  const auto file = postmaster_.live();
  if (!file) co_return Result<void>{};
  moving_ = true;
  const auto deadline = clock_.now() + 10min;
  const auto configured = dynamic_.logical_slots;
  const auto signal = places_.data_dir() + "/standby.signal";
  SameWarnings warnings(log_);
  std::set<std::string> databases;
  for (const auto& slot : plan.logical) databases.insert(slot.database);
  for (const auto& database : databases) {
    if (background_.closed()) break;
    const bool standby = exists(signal);  // a promotion may come between
    auto params = session_.params(*file, false);
    params.set("dbname", database);
    auto opened = co_await Connection::open(clock_, params, answer_due(clock_, options_, 5s));
    if (opened.has_error()) {
      const auto& error = opened.error();
      warnings.add("logical slots in database", database, error, sqlstate_in(error.detail()));
      continue;
    }
    const auto connection = std::move(*opened);
    for (const auto& slot : plan.logical) {
      if (slot.database != database || !connection->usable()) continue;
      if (!standby && slot.unlisted) {
        if (!slot.failover) continue;
        const auto set = co_await set_failover(*connection, params, slot.name);
        if (set.has_error()) warnings.add("logical slot", slot.name, set.error(), "");
        continue;
      }
      if (!standby && plan.drop_retired && !has_other_values(configured, slot)) {
        const auto renamed = co_await database_was_renamed(*connection, slot, deadline);
        if (renamed.has_error())
          warnings.add("logical slot", slot.name, renamed.error(), connection->sqlstate());
        if (renamed.has_error() || *renamed) continue;
        const auto tried = co_await connection->query(try_replacement(slot), deadline);
        if (tried.has_error()) {
          warnings.add(
              "logical slot", slot.name, tried.error().in("not replaced"), connection->sqlstate());
          continue;
        }
        // The check can wait for minutes. An operator may have restored the old values meanwhile.
        if (!tried->empty() && !dynamic_.pause && dynamic_.logical_slots == configured) {
          const auto drop_old = drop(slot.name, differs_from(slot));
          const auto dropped = co_await connection->query(drop_old, deadline);
          if (dropped.has_value() && !dropped->empty()) {
            databases_[slot.name] = slot.database;
            log_.warning("dropped logical slot {}: its plugin or database has changed", slot.name);
          }
        }
      }
      const auto statement = standby ? move(slot) : make(slot);
      const auto done = co_await connection->query(statement, deadline);
      if (done.has_value() && !standby && slot.failover) {
        const auto set = co_await set_failover(*connection, params, slot.name);
        if (set.has_error()) warnings.add("logical slot", slot.name, set.error(), "");
      }
      if (done.has_value()) continue;
      // A promotion removes standby.signal, and then renames the last WAL segment. An advance can fail
      // because of that, although the slot is intact.
      if (standby && !exists(signal)) break;
      warnings.add("logical slot", slot.name, done.error(), connection->sqlstate());
      // Drop a copy that is invalid or lacks its WAL, because a new copy might work. But a standby that
      // does not stream may only be replacing a segment by the archive's, and may be promoted next.
      const bool lacks_wal = connection->sqlstate() == "58P01";
      if (!standby || !(lacks_wal || connection->sqlstate() == "55000")) continue;
      const auto drop_copy =
          drop(slot.name,
               lacks_wal ? "(SELECT status = 'streaming' FROM pg_stat_wal_receiver)" : "true");
      const auto dropped = co_await connection->query(drop_copy, deadline);
      if (dropped.has_value() && !dropped->empty())
        log_.warning("dropped the unusable copy of logical slot {}", slot.name);
    }
  }
  warnings.finish();
  moving_ = false;
  co_return Result<void>{};
}

// PostgreSQL 18 can invalidate a slot that had no reader for too long, and the copy of a slot never
// has a reader. This call asks PostgreSQL to move the slot back to an earlier position. PostgreSQL
// refuses this, but measures the time from the beginning again.
Async<void> Slots::restart_idle_time(std::vector<LogicalSlot> slots) {
  for (const auto& slot : slots) {
    const auto statement =
        fmt::format("SELECT pg_replication_slot_advance({}, '0/1')", sql_literal(slot.name));
    co_await session_.ask(statement, answer_due(clock_, options_, 2s));
  }
  co_return Result<void>{};
}

Async<void> Slots::end_sessions() {
  const auto ended = co_await session_.ask(
      "SELECT pg_terminate_backend(s.active_pid) FROM pg_replication_slots s "
      "JOIN pg_stat_activity a ON a.pid = s.active_pid "
      "WHERE s.slot_type = 'logical' AND a.application_name = 'libspilo'",
      answer_due(clock_, options_, 5s));
  if (ended.has_error()) co_return ended.error();
  co_return Result<void>{};
}

void Slots::end_moves() {
  databases_.clear();  // another primary may have replaced slots
  if (moving_) background_.spawn(end_sessions(), "end what moves logical slots");
}

}  // namespace spilo::pg
