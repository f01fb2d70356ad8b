#include "diagnose/server_facts.hpp"

#include <fmt/format.h>

#include <cstdlib>

#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "base/foreign_bytes.hpp"
#include "core/comma_list.hpp"
#include "model/session_timeouts.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {
namespace {

// Older versions lack some columns of pg_replication_slots, so the query returns whole rows. The
// agent writes all its parameters into config_file, also those of the command line. It takes over
// a recovery target from ALTER SYSTEM, so that is no conflict.
constexpr const char* survey_query = R"(
SELECT json_build_object(
  'ssl', current_setting('ssl')::bool,
  'fsync', current_setting('fsync')::bool,
  'full_page_writes', current_setting('full_page_writes')::bool,
  'plugins', current_setting('output_plugin_libraries', true),
  'late_for_reads', current_setting('spilo.late_for_reads', true) = 'on',
  'max_slots', current_setting('max_replication_slots')::int,
  'connections', (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'),
  'connection_limit', current_setting('max_connections')::int -
     current_setting('superuser_reserved_connections')::int -
     coalesce(current_setting('reserved_connections', true)::int, 0),
  'conflicts', (SELECT json_agg(r) FROM (
     SELECT DISTINCT lower(a.name) AS name, s.source = 'command line' AS agent_wins
     FROM pg_file_settings a
     JOIN pg_file_settings c ON lower(c.name) = lower(a.name) AND c.setting <> a.setting
     LEFT JOIN pg_settings s ON lower(s.name) = lower(a.name)
     WHERE a.sourcefile LIKE '%/postgresql.auto.conf' AND a.name !~* '^recovery_target' AND
           c.sourcefile = current_setting('config_file')) r),
  'altered', (SELECT json_agg(r) FROM (
     SELECT DISTINCT name FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf') r),
  'archives', current_setting('archive_mode') <> 'off' AND
              (current_setting('archive_command') !~ '^\s*(|:|cd \.|exit 0|(/usr)?(/bin/)?true)\s*$' OR
               current_setting('archive_library', true) <> ''),
  'restores', current_setting('restore_command') <> '',
  'commit', (SELECT setting FROM pg_file_settings
             WHERE lower(name) = 'synchronous_commit' ORDER BY seqno DESC LIMIT 1),
  'commits', (SELECT json_agg(r) FROM (
     SELECT split_part(item, '=', 2) AS value, nullif(setrole, 0)::regrole::text AS role,
            (SELECT quote_ident(datname) FROM pg_database WHERE oid = setdatabase) AS database
     FROM pg_db_role_setting, unnest(setconfig) item WHERE item LIKE 'synchronous_commit=%') r),
  'hba', (SELECT json_agg(r) FROM (
     SELECT line_number::text, type, address, netmask, auth_method,
            (SELECT split_part(o, '=', 2) FROM unnest(options) o
             WHERE o LIKE 'clientcert=%' LIMIT 1) AS clientcert,
            user_name && ARRAY['all', session_user::text] AND
            (auth_method <> 'reject' OR 'all' = ANY(database)) AS superuser
     FROM pg_hba_file_rules WHERE type <> 'local') r),
  'logged_clients', current_setting('spilo.logged_clients', true),
  'only_logs', EXISTS (SELECT FROM pg_roles, unnest(rolconfig) s
     WHERE rolcanlogin AND s ~ '^spilo[.](router|proxy)=' AND
           (current_setting('spilo.logged_clients', true) IS NULL OR
            CASE current_setting('spilo.client_rules', true) WHEN 'log' THEN true
              WHEN 'auto' THEN 'spilo.checks_clients=true' <> ALL (rolconfig) END)),
  'slots', (SELECT json_agg(r) FROM pg_replication_slots r WHERE NOT temporary)))";

ServerFacts::Slot slot_in(const json::Value& row) {
  ServerFacts::Slot out;
  out.name = row.get_string("slot_name");
  out.database = row.get_string("database");
  out.plugin = row.get_string("plugin");
  out.failover = row.get_bool("failover");
  out.synced = row.get_bool("synced");
  out.lost = row.get_string("wal_status") == "lost" || row.get_bool("conflicting") ||
             !row.get_string("invalidation_reason").empty();
  return out;
}

ServerFacts server_facts_in(const json::Value& answer) {
  const auto rows = [&answer](const char* key) {
    const auto* found = answer.find(key);
    return found != nullptr && found->is_array() ? *found->as_array() : json::Array();
  };

  ServerFacts out;
  out.ssl = answer.get_bool("ssl");
  out.archives = answer.get_bool("archives");
  out.has_restore_command = answer.get_bool("restores");
  out.synchronous_commit = answer.get_string("commit", "on");
  out.only_logs_clients = answer.get_bool("only_logs");
  if (const auto* clients = answer.find("logged_clients");
      clients != nullptr && clients->is_string())
    out.logged_clients = *clients->as_string();
  out.fsync = answer.get_bool("fsync");
  out.full_page_writes = answer.get_bool("full_page_writes");
  out.late_for_reads = answer.get_bool("late_for_reads");
  out.max_replication_slots = static_cast<std::size_t>(answer.get_int("max_slots").value_or(0));
  out.connections = answer.get_int("connections").value_or(0);
  out.connection_limit = answer.get_int("connection_limit").value_or(0);
  if (const auto* plugins = answer.find("plugins"); plugins != nullptr && plugins->is_string())
    out.admitted_plugins = split_list(*plugins->as_string(), " \t\"");

  for (const auto& row : rows("conflicts"))
    out.conflicts.push_back({row.get_string("name"), row.get_bool("agent_wins")});
  for (const auto& row : rows("altered")) out.altered.push_back(row.get_string("name"));
  for (const auto& row : rows("commits"))
    out.commit_settings.push_back(
        {row.get_string("value"), row.get_string("role"), row.get_string("database")});
  for (const auto& row : rows("hba"))
    out.hba.push_back({row.get_string("line_number"),
                       row.get_string("type"),
                       row.get_string("address"),
                       row.get_string("netmask"),
                       row.get_string("auth_method"),
                       row.get_bool("superuser"),
                       row.get_string("clientcert")});
  for (const auto& row : rows("slots")) out.slots.push_back(slot_in(row));
  return out;
}

}  // namespace

std::optional<ConnectParams> survey_login(const PgOptions& options) {
  const auto file = read_postmaster_file(options.data_dir);
  const auto version = read_file(options.data_dir + "/PG_VERSION");
  if (!file || version.has_error()) return std::nullopt;

  auto out = local_login(options, *file);
  out.set("application_name", "libspilo doctor").set("client_encoding", unconverted);
  out.set("options",
          internal_session_options(std::atoi(version->c_str())) + own_names_option +
              fmt::format(" -c statement_timeout=5s -c role=none -c jit=off "
                          "-c default_transaction_read_only=on {}{}",
                          isolation_option,
                          std::atoi(version->c_str()) >= 17 ? " -c event_triggers=off" : ""));
  return out;
}

Async<ServerFacts> survey_server(Clock& clock, ConnectParams login, TimePoint deadline) {
  const auto rows = co_await query_once(clock, std::move(login), survey_query, deadline);
  if (rows.has_error()) co_return rows.error();

  const auto answer = parse_server_json(rows->text(0, 0));
  if (answer.has_error()) co_return answer.error();
  co_return server_facts_in(*answer);
}

}  // namespace spilo::pg
