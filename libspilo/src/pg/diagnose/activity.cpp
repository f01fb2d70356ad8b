#include "diagnose/activity.hpp"

#include <fmt/format.h>

#include "base/foreign_bytes.hpp"
#include "routers/router_database.hpp"

namespace spilo::pg {
namespace {

// routers/README.md describes these locks. Each router looks for the first one once a second.
constexpr const char* ask_for_clients_sql = R"(
SET lock_timeout = 1500;
SELECT pg_advisory_lock(1936746860, 7);
SET lock_timeout = 2000;
SELECT pg_advisory_lock(1936746860, 8))";

// A statement can contain a password, so the result has only its first word. PostgreSQL reports a
// prepared transaction as the process 0. A number from 2^23 on names a group of sleeping sessions,
// and its port is their count.
constexpr const char* backends_sql = R"(
WITH parts AS (
  SELECT classid::int8 & 16777215 AS pid, classid::int8 >> 24 AS part, objid::int8 AS value,
    CASE WHEN classid::int8 & 8388608 > 0 THEN pid END AS sleeps_at, pid AS link
  FROM pg_locks JOIN pg_database d ON d.oid = database
  WHERE locktype = 'advisory' AND objsubid = 2 AND classid::int8 >> 24 < 8
    AND datname = '{database}' AND {trusted}
), clients AS (
  SELECT pid, sleeps_at, max(link) AS link, max(value) FILTER (WHERE part = 6) AS role_id,
    max(value) FILTER (WHERE part = 7) AS database_id,
    max(value) FILTER (WHERE part = 5) AS port, coalesce(
    host('0.0.0.0'::inet + max(value) FILTER (WHERE part = 0)),
    host(string_agg(to_hex(value >> 16) || ':' || to_hex(value & 65535), ':' ORDER BY part)
         FILTER (WHERE part BETWEEN 1 AND 4)::inet),
    'local') AS address
  FROM (SELECT pid, sleeps_at, part, max(value) AS value, max(link) AS link
        FROM parts GROUP BY 1, 2, 3) p
  GROUP BY pid, sleeps_at
  HAVING count(*) FILTER (WHERE part BETWEEN 1 AND 4) IN (0, 4)
)
SELECT coalesce(json_agg(r), '[]') FROM ((
  SELECT a.pid, usename AS user, datname AS database,
    CASE backend_type WHEN 'client backend' THEN application_name ELSE backend_type END
      AS application,
    coalesce(c.address, host(client_addr), CASE WHEN client_port < 0 THEN 'local' END) AS client,
    CASE WHEN c.pid IS NULL THEN nullif(client_port, -1) ELSE nullif(c.port, 0) END AS port,
    (SELECT coalesce(host(l.client_addr), 'local') FROM pg_stat_get_activity(c.link) l
     WHERE c.link IS NOT NULL) AS router,
    state, upper(substring(query FROM '^\s*([A-Za-z]{{1,12}})\M')) AS statement,
    floor(extract(epoch FROM greatest(clock_timestamp(), xact_start) - xact_start))::int8
      AS transaction_seconds,
    CASE WHEN wait_event_type NOT IN ('Client', 'Activity')
      THEN wait_event_type || ':' || wait_event END AS waits_for,
    CASE WHEN wait_event_type = 'Lock'
      THEN ARRAY(SELECT DISTINCT unnest(pg_blocking_pids(a.pid)) ORDER BY 1) END AS blocked_by
  FROM pg_stat_activity a LEFT JOIN clients c ON c.pid = a.pid
  WHERE a.pid <> pg_backend_pid() AND datname IS DISTINCT FROM '{database}'
    AND (backend_type = 'client backend' OR xact_start IS NOT NULL OR wait_event_type = 'Lock'
         OR backend_type = 'startup' AND a.pid IN (
           SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock'))
  ORDER BY xact_start, a.pid
) UNION ALL (
  SELECT 0, rolname, d.datname, NULL, CASE WHEN c.pid > 8388608 THEN c.address END, NULL,
    coalesce(host(client_addr), 'local'), 'sleeping', NULL, NULL, NULL, NULL
  FROM clients c JOIN pg_stat_activity a ON a.pid = sleeps_at
    LEFT JOIN pg_roles r ON r.oid::int8 = role_id
    LEFT JOIN pg_database d ON d.oid::int8 = database_id,
    generate_series(1, least(c.port, 100000))
  ORDER BY sleeps_at, c.pid)) r)";

// Multixact ids wrap around in the same way as transaction ids.
constexpr const char* usage_sql = R"(
SELECT json_build_object(
  'xid_age', (SELECT max(greatest(age(datfrozenxid), mxid_age(datminmxid))) FROM pg_database),
  'connections', (SELECT count(*) - 1 FROM pg_stat_activity WHERE backend_type = 'client backend'),
  'connection_limit', current_setting('max_connections')::int -
     current_setting('superuser_reserved_connections')::int -
     coalesce(current_setting('reserved_connections', true)::int, 0),
  'slot_bytes', (SELECT greatest(0, max(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                   ELSE pg_current_wal_flush_lsn() END - restart_lsn))::int8
                 FROM pg_replication_slots)))";

}  // namespace

Async<json::Value> survey_backends(Clock& clock, ConnectParams login, TimePoint deadline) {
  auto session = co_await Connection::open(clock, login, deadline);
  if (session.has_error()) co_return session.error();
  auto sql = fmt::format(
      "SELECT 1 FROM pg_stat_activity JOIN pg_database d ON d.oid = datid "
      "WHERE d.datname = '{}' AND {} LIMIT 1",
      router_database,
      owned_by_superuser);
  const auto routers = co_await (*session)->query(std::move(sql), deadline);
  if (routers.has_error()) co_return routers.error();

  bool complete = true;
  if (!routers->empty()) {
    login.set("dbname", router_database);
    auto with_routers = co_await Connection::open(clock, std::move(login), deadline);
    complete = with_routers.has_value();
    if (complete) {
      session = std::move(with_routers);
      const auto asked = co_await (*session)->query(ask_for_clients_sql, deadline);
      complete = asked.has_value();
    }
  }

  sql = fmt::format(
      backends_sql, fmt::arg("database", router_database), fmt::arg("trusted", owned_by_superuser));
  const auto rows = co_await (*session)->query(std::move(sql), deadline);
  if (rows.has_error()) co_return rows.error();
  auto backends = parse_server_json(rows->text(0, 0));
  if (backends.has_error()) co_return backends.error();

  auto document = json::Value::object();
  document.set("backends", std::move(*backends)).set("complete", complete);
  co_return document;
}

Async<json::Value> survey_usage(Clock& clock, ConnectParams login, TimePoint deadline) {
  const auto rows = co_await query_once(clock, std::move(login), usage_sql, deadline);
  if (rows.has_error()) co_return rows.error();
  co_return parse_server_json(rows->text(0, 0));
}

}  // namespace spilo::pg
