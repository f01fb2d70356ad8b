#include "routers/router_access.hpp"

#include <fmt/format.h>

#include <chrono>
#include <span>

#include "base/passwords.hpp"
#include "base/scram.hpp"
#include "base/versions.hpp"
#include "routers/router_database.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

struct RouterFunction {
  const char* name;
  const char* columns;
  const char* query;  // {} stands for is_refused_role
};

// A role for routers, and the functions that this role may call.
struct RouterRole {
  // In postgresql.authentication. The setting spilo.KEY marks the role: unlike a comment, only a
  // superuser can give it to a role.
  const char* key;
  Credentials PgOptions::* account;
  std::span<const RouterFunction> functions;

  std::string is_marked() const {
    return fmt::format("EXISTS (SELECT FROM unnest(rolconfig) s WHERE s LIKE 'spilo.{}=%')", key);
  }
};

namespace {

// CREATE DATABASE can't share a transaction with COMMENT. So this connection limit marks the database
// until it has the comment.
constexpr int unfinished_database_mark = 0x7370696c;
constexpr const char* router_database_mark = "Created by libspilo for its routers";

// Raise this number after a change of the function or grants. Existing clusters then get them, too.
constexpr int router_objects_version = 4;

constexpr const char* router_names_sql = R"(
SELECT (SELECT NOT {is_ours} FROM pg_roles WHERE rolname = {role}),
  (SELECT CASE WHEN NOT {trusted} THEN 'foreign'
               WHEN shobj_description(oid, 'pg_database') = '{mark}' THEN 'complete'
               WHEN datconnlimit = {limit} AND NOT datallowconn THEN 'unfinished'
               ELSE 'foreign' END
   FROM pg_database d WHERE datname = '{database}'))";

constexpr const char* finish_router_database_sql = R"(
REVOKE ALL ON DATABASE {0} FROM PUBLIC;
COMMENT ON DATABASE {0} IS '{1}';
ALTER DATABASE {0} ALLOW_CONNECTIONS true CONNECTION LIMIT -1)";

constexpr const char* router_role_sql = R"(
SELECT a.rolpassword, a.rolcanlogin AND 'spilo.{key}=' || {stamp} = ANY (rolconfig)
    AND has_database_privilege(oid, current_database(), 'CONNECT')
    AND has_function_privilege(oid, to_regprocedure('{function}'), 'EXECUTE')
FROM pg_roles JOIN pg_authid a USING (oid) WHERE a.rolname = {role} AND {is_ours})";

// A condition on the row `a` of pg_authid. The rewind role and the three predefined roles can read
// or write each file of the server. The search begins at these few roles, because pg_has_role() for
// each pair of roles takes seconds with 10,000 roles.
constexpr const char* is_refused_role = R"((
  a.oid IN (SELECT oid FROM pg_roles, unnest(rolconfig) s WHERE s ~ '^spilo[.](router|proxy)=')
  OR a.rolname NOT IN (SELECT username FROM spilo.privileged_logins) AND a.oid IN (
    WITH RECURSIVE privileged (id) AS (
      SELECT oid FROM pg_authid WHERE rolsuper OR rolreplication OR rolname IN
        ({}, 'pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program')
      UNION SELECT member FROM pg_auth_members JOIN privileged ON roleid = id)
    TABLE privileged)))";

constexpr const char* admitted_logins_sql = R"(
SELECT rolname::text, rolpassword, nullif(rolvaliduntil, 'infinity')
FROM pg_authid a
WHERE rolcanlogin AND rolpassword IS NOT NULL AND coalesce(rolvaliduntil >= now(), true)
  AND NOT {})";

// A router of 0.5.0 would give PgBouncer an empty password, so spilo.logins() lacks these roles.
constexpr const char* all_logins_sql = R"(
SELECT rolname::text, coalesce(rolpassword, '')
FROM pg_authid a
WHERE rolcanlogin AND coalesce(rolvaliduntil >= now(), true) AND NOT {})";

constexpr RouterFunction functions_of_router[] = {
    {"spilo.logins()", "username text, secret text, valid_until timestamptz", admitted_logins_sql},
    {"spilo.all_logins()", "username text, secret text", all_logins_sql}};
constexpr RouterFunction functions_of_proxy[] = {
    {"spilo.refused_roles()", "username text", "SELECT rolname::text FROM pg_authid a WHERE {}"}};
constexpr RouterRole router_roles[] = {{"router", &PgOptions::router, functions_of_router},
                                       {"proxy", &PgOptions::proxy, functions_of_proxy}};

// The first block disables the role of an earlier username. If an earlier release has created such a
// role, applications can rely on a pg_hba that does not apply to them: see module/client.md.
constexpr const char* router_objects_sql = R"(
DO $$ DECLARE earlier name; BEGIN
  FOR earlier IN SELECT rolname FROM pg_roles WHERE {is_ours} LOOP
    EXECUTE format('ALTER ROLE %1$I NOLOGIN; REVOKE ALL ON DATABASE {database} FROM %1$I', earlier);
  END LOOP;
END $$;
{verb} ROLE {role} LOGIN;
SELECT set_config('spilo.checks_clients', (NOT EXISTS (SELECT FROM pg_roles
  WHERE {is_ours} AND 'spilo.checks_clients=true' <> ALL (rolconfig)))::text, true);
ALTER ROLE {role} SET spilo.checks_clients FROM CURRENT;
ALTER ROLE {role} SET spilo.{key} = {stamp};
GRANT CONNECT ON DATABASE {database} TO {role};

ALTER DATABASE {database} SET search_path = pg_catalog;
ALTER DATABASE {database} SET default_transaction_isolation = 'read committed';
DO $$ DECLARE timeout text; BEGIN
  FOR timeout IN SELECT name FROM pg_settings
      WHERE name ~ '^(statement|lock|idle_session|transaction)_timeout$' LOOP
    EXECUTE format('ALTER DATABASE {database} SET %I = 0', timeout);
  END LOOP;
END $$;

REVOKE ALL ON SCHEMA public FROM PUBLIC;
CREATE SCHEMA IF NOT EXISTS spilo;
CREATE TABLE IF NOT EXISTS spilo.privileged_logins (username name PRIMARY KEY);
CREATE TABLE IF NOT EXISTS spilo.served AS SELECT NULL::timestamptz AS server_start;
GRANT SELECT, UPDATE ON spilo.served TO {role};
GRANT USAGE ON SCHEMA spilo TO {role};
)";

constexpr const char* router_function_sql = R"(
CREATE OR REPLACE FUNCTION {function} RETURNS TABLE ({columns})
  LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
  AS {query};
REVOKE ALL ON FUNCTION {function} FROM PUBLIC;
GRANT EXECUTE ON FUNCTION {function} TO {role};
)";

std::string router_objects(const RouterRole& kind,
                           const std::string& role,
                           bool role_exists,
                           const std::string& rewind,
                           const std::string& stamp) {
  auto sql = fmt::format(router_objects_sql,
                         fmt::arg("is_ours", kind.is_marked()),
                         fmt::arg("key", kind.key),
                         fmt::arg("database", router_database),
                         fmt::arg("verb", role_exists ? "ALTER" : "CREATE"),
                         fmt::arg("role", sql_identifier(role)),
                         fmt::arg("stamp", sql_literal(stamp)));
  const auto is_refused = fmt::format(is_refused_role, sql_literal(rewind));
  for (const auto& [name, columns, query] : kind.functions)
    sql +=
        fmt::format(router_function_sql,
                    fmt::arg("function", name),
                    fmt::arg("columns", columns),
                    fmt::arg("role", sql_identifier(role)),
                    fmt::arg("query", sql_literal(fmt::format(fmt::runtime(query), is_refused))));
  return sql;
}

}  // namespace

void RouterAccess::look_after(pid_t server) {
  if (!has_router_role(options_)) return problem_.clear();
  if (running_ || background_.closed()) return;
  if (server == checked_server_ && clock_.now() < retry_at_) return;

  checked_server_ = server;
  running_ = true;
  background_.spawn(run(), "set up the routers' access");
}

void RouterAccess::note_reload() {
  checked_server_ = 0;
}

Async<void> RouterAccess::run() {
  auto done = Result<void>{};
  for (const auto& kind : router_roles) {
    const auto account = options_.*kind.account;
    if (account.username.empty() || done.has_error()) continue;
    done = co_await provide_database(&kind, account.username);
    if (done.has_value()) done = co_await provide_role(&kind, account);
  }
  running_ = false;
  retry_at_ = done.has_value() ? TimePoint::max() : clock_.now() + 10s;

  std::string found;
  if (done.has_error()) {
    const auto& error = done.error();
    const bool refused =
        error.is(errc::conflict) || error.is(errc::denied) || error.is(errc::command_failed);
    if (!refused || background_.closed()) co_return done;
    found = "routers can't use this server: " + error.detail();
  }
  if (found == problem_) co_return done;

  if (!found.empty()) log_.warning("{}", found);
  problem_ = std::move(found);
  background_.changed();
  co_return done;
}

// Fails, and creates nothing, if another role or database has one of the two names.
Async<void> RouterAccess::provide_database(const RouterRole* kind, std::string role) {
  const auto session = co_await connect(options_.database);
  if (session.has_error()) co_return session.error();
  auto sql = fmt::format(router_names_sql,
                         fmt::arg("is_ours", kind->is_marked()),
                         fmt::arg("role", sql_literal(role)),
                         fmt::arg("trusted", owned_by_superuser),
                         fmt::arg("mark", router_database_mark),
                         fmt::arg("limit", unfinished_database_mark),
                         fmt::arg("database", router_database));
  const auto found = co_await (*session)->query(sql, deadline());
  if (found.has_error()) co_return found.error();

  const auto database = found->text(0, 1);
  if (found->is_true(0, 0))
    co_return Error(errc::conflict,
                    fmt::format("the agent has not created the role {}. Drop that role, or change "
                                "postgresql.authentication.{}.username",
                                sql_identifier(role),
                                kind->key));
  if (database == "foreign")
    co_return Error(errc::conflict,
                    fmt::format("the agent has not created the database {}. Rename or drop it",
                                router_database));
  if (database == "complete") co_return Result<void>{};

  // A new database admits each role. So it accepts no connection before that right is revoked.
  if (database.empty()) {
    sql = fmt::format(
        "CREATE DATABASE {} TEMPLATE template0 ALLOW_CONNECTIONS false CONNECTION LIMIT {}",
        router_database,
        unfinished_database_mark);
    const auto created = co_await (*session)->query(sql, deadline());
    if (created.has_error()) co_return created.error();
  }
  sql = fmt::format(finish_router_database_sql, router_database, router_database_mark);
  const auto finished = co_await (*session)->query(sql, deadline());
  if (finished.has_error()) co_return finished.error();
  co_return Result<void>{};
}

// One transaction makes all changes, so a router that can log in also finds the function.
Async<void> RouterAccess::provide_role(const RouterRole* kind, Credentials account) {
  const auto session = co_await connect(router_database);
  if (session.has_error()) co_return session.error();

  // The stamp has the inputs of the objects. A new major version can have more timeouts.
  const auto rewind = options_.rewind.username;
  const auto stamp =
      fmt::format("{}/{}/{}", router_objects_version, major_of_data(options_.data_dir), rewind);
  const auto question = fmt::format(router_role_sql,
                                    fmt::arg("stamp", sql_literal(stamp)),
                                    fmt::arg("role", sql_literal(account.username)),
                                    fmt::arg("key", kind->key),
                                    fmt::arg("function", kind->functions.back().name),
                                    fmt::arg("is_ours", kind->is_marked()));
  const auto role = co_await (*session)->query(question, deadline());
  if (role.has_error()) co_return role.error();

  std::string changes;
  if (!role->is_true(0, 1))
    changes = router_objects(*kind, account.username, !role->empty(), rewind, stamp);
  const std::string secret(role->text(0, 0));
  const bool has_password = !account.password.empty();
  const bool may_stay =
      !account.former_password.empty() && is_scram_secret_of(secret, account.former_password);
  if (!may_stay && (has_password ? !is_scram_secret_of(secret, account.password) : !secret.empty()))
    changes += fmt::format("SET password_encryption = 'scram-sha-256'; ALTER ROLE {} PASSWORD {}",
                           sql_identifier(account.username),
                           has_password ? sql_literal(account.password) : "NULL");
  if (changes.empty()) co_return Result<void>{};

  const auto changed = co_await (*session)->query(changes, deadline());
  if (changed.has_error()) co_return changed.error();
  log_.info("routers can log in to the database {} as {}",
            router_database,
            sql_identifier(account.username));
  co_return Result<void>{};
}

Async<std::unique_ptr<Connection>> RouterAccess::connect(std::string database) {
  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "PostgreSQL is not running");
  auto login = session_.params(*file, false);
  login.set("dbname", std::move(database));
  auto opened = co_await Connection::open(clock_, std::move(login), deadline());
  if (opened.has_error()) co_return opened;

  const auto prepared = co_await prepare_for_passwords(opened->get(), deadline());
  if (prepared.has_error()) co_return prepared.error();
  co_return opened;
}

// Before PostgreSQL 15, CREATE DATABASE writes two checkpoints.
TimePoint RouterAccess::deadline() const {
  return clock_.now() + 10min;
}

}  // namespace spilo::pg
