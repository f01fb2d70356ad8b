// The work that pg_upgrade leaves to the running server.
#include <fmt/format.h>

#include "upgrade/sessions.hpp"
#include "upgrade/work.hpp"

namespace spilo::pg {
namespace {

// Runs one statement. A failure becomes a note, because the database works without the statement.
Async<void> attempt_statement(Sessions server,
                              std::string sql,
                              std::string database,
                              std::string settings,
                              std::vector<std::string>* notes) {
  const auto done = co_await server.ask(sql, database, std::move(settings));
  if (done.has_value()) co_return Result<void>{};
  // After other errors the server may be gone, and the next leader begins again.
  const auto error = done.error();
  if (!error.is(errc::command_failed) && !error.is(errc::denied)) co_return error;
  notes->push_back(fmt::format("run `{}` in database {}: {}", sql, database, error.detail()));
  co_return Result<void>{};
}

// One table can fail, for example through the function of an index. The others still need statistics.
Async<void> analyze_database(Sessions server,
                             std::string database,
                             std::string settings,
                             std::vector<std::string>* notes) {
  std::vector<std::string> failures;
  auto done = co_await attempt_statement(server, "ANALYZE", database, settings, &failures);
  if (failures.empty()) co_return done;
  const auto tables = co_await server.list(
      "SELECT 'ANALYZE ' || oid::regclass FROM pg_class "
      "WHERE relkind IN ('r', 'm', 'p') AND relpersistence <> 't'",
      database);
  if (tables.has_error()) {
    notes->push_back(failures.front());
    co_return Result<void>{};
  }
  for (const auto& sql : *tables)
    if (done.has_value()) done = co_await attempt_statement(server, sql, database, settings, notes);
  co_return done;
}

}  // namespace

Async<std::vector<std::string>> look_after_new_primary(const UpgradeWork& work) {
  const Sessions server(work.clock, work.options);
  const auto databases = co_await server.databases();
  if (databases.has_error()) co_return databases.error();
  std::vector<std::string> notes;
  // Rough statistics come within moments, so that queries have usable plans meanwhile. Version 18
  // has taken over the old ones.
  std::vector<std::string> stages{"-c default_statistics_target=1 -c vacuum_cost_delay=0", ""};
  if (work.record.to >= 18) stages.erase(stages.begin());
  for (const auto& stage : stages) {
    notes.clear();  // only the last stage counts
    for (const auto& database : *databases) {
      const auto done = co_await analyze_database(server, database, stage, &notes);
      if (done.has_error()) co_return done.error();
    }
  }
  for (const auto& database : *databases) {
    const auto updates = co_await server.list(
        "SELECT format('ALTER EXTENSION %I UPDATE', name) FROM pg_available_extensions "
        "WHERE installed_version <> default_version",
        database);
    if (updates.has_error()) {
      notes.push_back(fmt::format(
          "update the extensions in database {}: {}", database, updates.error().detail()));
      continue;
    }
    for (const auto& sql : *updates) {
      const auto done = co_await attempt_statement(server, sql, database, "", &notes);
      if (done.has_error()) co_return done.error();
    }
  }
  co_return notes;
}

}  // namespace spilo::pg
