#include "diagnose/unlogged_tables.hpp"

#include "base/foreign_bytes.hpp"
#include "diagnose/requirements.hpp"
#include "model/json_parts.hpp"

namespace spilo::pg {
namespace {

// A login costs more than reading thousands of file names. Only an unlogged relation has a file
// with the suffix _init, which is empty for a table, but not for an index or a sequence.
constexpr const char* databases_with_unlogged_sql = R"(
WITH places(path) AS MATERIALIZED (
  SELECT 'base' UNION ALL
  SELECT concat('pg_tblspc/', oid, '/', version)
    FROM pg_tablespace, pg_ls_dir('pg_tblspc/' || oid, true, false) version
   WHERE starts_with(version, 'PG_' || current_setting('server_version_num')::int / 10000))
SELECT json_agg(datname ORDER BY datname) FROM pg_database d
WHERE datallowconn AND NOT pg_is_in_recovery() AND EXISTS (
  SELECT FROM places, concat(path, '/', d.oid, '/') directory, pg_ls_dir(directory, true, false) f
   WHERE CASE WHEN f LIKE '%\_init' THEN (pg_stat_file(directory || f, true)).size = 0 AND
                                         (pg_stat_file(directory || left(f, -5), true)).size > 0 END))";

// No table is read: that could wait for a lock, and the planner would run functions of the table's
// indexes as the superuser. So only the statistics can tell that all rows were deleted.
constexpr const char* unlogged_tables_sql = R"(
SELECT json_build_object('count', count(*), 'tables', (array_agg(name ORDER BY name))[:20])
FROM (SELECT oid::regclass::text AS name FROM pg_class
       WHERE CASE WHEN relpersistence = 'u' AND relkind = 'r' THEN
         (pg_stat_file(pg_relation_filepath(oid), true)).size > 0 AND NOT (
           reltuples <= 0 AND pg_stat_get_live_tuples(oid) = 0 AND pg_stat_get_dead_tuples(oid) > 0
           AND pg_stat_get_tuples_inserted(oid) >= pg_stat_get_tuples_deleted(oid)) END) t)";

Async<json::Value> ask_for_json(Clock& clock, ConnectParams login, std::string sql, TimePoint end) {
  if (clock.now() >= end) co_return Error(errc::timed_out);
  const auto rows = co_await query_once(clock, std::move(login), std::move(sql), end);
  if (rows.has_error()) co_return rows.error();
  co_return parse_server_json(rows->text(0, 0));
}

}  // namespace

Async<json::Value> survey_unlogged_tables(Clock& clock, ConnectParams login, TimePoint deadline) {
  login = login_for_requirements(std::move(login));
  const auto databases = co_await ask_for_json(clock, login, databases_with_unlogged_sql, deadline);
  if (databases.has_error()) co_return databases.error();

  auto out = json::Value::array();
  for (const auto& database : json::items_of(&*databases)) {
    login.set("dbname", database.scalar_text());
    const auto found = co_await ask_for_json(clock, login, unlogged_tables_sql, deadline);
    auto row = found.has_value() ? *found : json::Value::object();
    if (row.get_int("count") != 0) out.push(row.set("database", database));
  }
  co_return out;
}

}  // namespace spilo::pg
