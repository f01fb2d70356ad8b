#include "diagnose/requirements.hpp"

#include <fmt/format.h>

namespace spilo::pg {
namespace {

// The column with the name of an ICU locale differs between the versions. A database with the
// connection limit -2 is invalid: DROP DATABASE was interrupted.
constexpr const char* server_requirements_sql = R"(
SELECT 'search', setting, current_setting('dynamic_library_path'),
       current_setting('data_directory'), current_setting('server_version_num')::int >= 180000
  FROM pg_config WHERE name = 'PKGLIBDIR'
UNION ALL
SELECT 'library', file, name, '', false
  FROM pg_settings, unnest(string_to_array(setting, ',')) item, btrim(item, ' "') file
 WHERE name IN ('shared_preload_libraries', 'archive_library', 'oauth_validator_libraries')
   AND file <> ''
UNION ALL
SELECT 'library', file, 'preloaded by sessions', '', false FROM ({}) l(file)
UNION ALL
SELECT 'library', plugin::text, 'slot ' || slot_name, '', false
  FROM pg_replication_slots WHERE plugin IS NOT NULL AND NOT temporary
UNION ALL
SELECT 'database', oid::text, datname::text,
       (SELECT string_agg(DISTINCT locale, ' or ')
          FROM unnest(ARRAY[datcollate::text, datctype::text, j ->> 'daticulocale',
                            j ->> 'datlocale']) locale WHERE locale NOT IN ('C', 'POSIX')),
       datname = current_database()
  FROM pg_database d, to_json(d) j WHERE datallowconn AND datconnlimit <> -2)";

// 13 is the language C, and the objects of initdb have OIDs below 16384. The rows `unknown` follow
// the rules of libspilo/module/session_functions.c; a server without the module gives none.
constexpr const char* database_requirements_sql = R"(
SELECT 'path', current_setting('dynamic_library_path'), ''
UNION
SELECT 'library', probin, '' FROM pg_proc WHERE prolang = 13 AND oid >= 16384
UNION
SELECT 'unknown', file, '' FROM (
  SELECT DISTINCT substring(probin FROM '[^/]*$') FROM pg_proc
   WHERE prolang = 13 AND oid >= 16384 AND 'internal'::regtype <> ALL(proargtypes)
     AND prorettype NOT IN ('language_handler'::regtype, 'fdw_handler'::regtype)
     AND oid NOT IN (SELECT lanvalidator FROM pg_language
                     UNION SELECT fdwvalidator FROM pg_foreign_data_wrapper)) l(file)
 WHERE NOT (SELECT bool_or(file = known OR file ^@ (known || '-') OR file ^@ (known || '.'))
   FROM regexp_split_to_table(current_setting('spilo.known_libraries', true) || ' ' ||
                              current_setting('spilo.stateless_libraries', true), '[, ]+') known)
UNION
SELECT 'collation', coalesce(j ->> 'colllocale', j ->> 'colliculocale', j ->> 'collcollate'),
       c.oid::regcollation::text
  FROM pg_collation c, to_json(c) j
 WHERE collprovider IN ('c', 'i') AND c.oid IN (
   SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND deptype = 'n'))";

}  // namespace

ConnectParams login_for_requirements(ConnectParams usual) {
  usual.set("options",
            *usual.find("options") +
                " -c session_preload_libraries= -c local_preload_libraries= -c jit=off");
  return usual;
}

// 0A000: the server was built without ICU. PostgreSQL gives some of these errors the SQLSTATE of an
// internal error. In each language, their text names setlocale() or an error code of ICU.
bool is_missing_locale(std::string_view sqlstate, std::string_view message) {
  const bool names_locale = message.contains("setlocale") || message.contains(": U_");
  return sqlstate == "22023" || sqlstate == "0A000" || (sqlstate == "XX000" && names_locale);
}

Async<ServerRequirements> ask_server_requirements(Connection* connection, TimePoint deadline) {
  const auto sql = fmt::format(fmt::runtime(server_requirements_sql), libraries_of_logins);
  const auto rows = co_await connection->query(sql, deadline);
  if (rows.has_error()) co_return rows.error();

  ServerRequirements out;
  for (std::size_t row = 0; row < rows->size(); ++row) {
    const auto text = [&](std::size_t column) { return std::string(rows->text(row, column)); };
    const auto kind = text(0);
    if (kind == "search") out.search = {text(1), text(2), text(3), rows->is_true(row, 4)};
    if (kind == "library") out.libraries.push_back({text(1), text(2)});
    if (kind == "database")
      out.databases.push_back({text(1), text(2), text(3), rows->is_true(row, 4)});
  }
  co_return out;
}

Async<DatabaseRequirements> ask_database_requirements(Connection* connection, TimePoint deadline) {
  const auto rows = co_await connection->query(database_requirements_sql, deadline);
  if (rows.has_error()) co_return rows.error();

  DatabaseRequirements out;
  for (std::size_t row = 0; row < rows->size(); ++row) {
    const auto kind = rows->text(row, 0);
    if (kind == "path") out.library_path = rows->text(row, 1);
    if (kind == "library") out.libraries.emplace_back(rows->text(row, 1));
    if (kind == "unknown") out.unknown_to_module.emplace_back(rows->text(row, 1));
    if (kind != "collation") continue;

    // PostgreSQL opens a locale at its first use. The server has quoted the collation's name.
    const auto sql = fmt::format("SELECT 'a' < 'b' COLLATE {}", rows->text(row, 2));
    const auto compared = co_await connection->query(sql, deadline);
    if (compared.has_value()) continue;
    if (!connection->usable()) co_return compared.error();
    if (is_missing_locale(connection->sqlstate(), compared.error().detail()))
      out.missing_locales.emplace_back(rows->text(row, 1));
  }
  co_return out;
}

}  // namespace spilo::pg
