#include "diagnose/own_roles.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/scram.hpp"
#include "model/session_timeouts.hpp"
#include "routers/router_database.hpp"

namespace spilo::pg {

namespace {

// A router asks each server at least once a second. A frozen router's session stays idle.
constexpr const char* own_roles_sql = R"(
SELECT rolname, rolpassword,
  concat(rolcanlogin, rolreplication, rolsuper, rolvaliduntil < now(), pg_conf_load_time()),
  (SELECT count(*) FROM pg_stat_activity WHERE datname = '{}' AND
     application_name LIKE 'spilo-router%' AND state_change > now() - interval '3 s')
FROM pg_authid WHERE rolname IN (session_user, {}) ORDER BY rolname)";

bool has_secret(const Credentials& account, const std::string& secret) {
  return is_scram_secret_of(secret, account.password) ||
         (!account.former_password.empty() && is_scram_secret_of(secret, account.former_password));
}

}  // namespace

Async<OwnRoles> ask_own_roles(LocalSession& session,
                              const PgOptions& options,
                              bool compares,
                              TimePoint deadline) {
  std::vector<std::string> names;
  for (const auto* one : {&options.replication, &options.rewind, &options.router, &options.proxy})
    names.push_back(sql_literal(one->username));
  auto sql = fmt::format(own_roles_sql, router_database, fmt::join(names, ", "));
  const auto rows = co_await session.ask(std::move(sql), deadline);
  if (rows.has_error()) co_return rows.error();

  OwnRoles out;
  out.routers = parse_integer(json::Value(rows->text(0, 3))).value_or(0);
  for (std::size_t row = 0; row < rows->size(); ++row) {
    const std::string secret(rows->text(row, 1));
    out.state += fmt::format("{} {} {}\n", rows->text(row, 0), secret, rows->text(row, 2));
    for (const auto* account : {&options.router, &options.proxy})
      if (compares && account->username == rows->text(row, 0) && !account->password.empty() &&
          !has_secret(*account, secret))
        out.other_password = account->username;
  }
  co_return out;
}

Async<void> try_login_to(const OtherServers& others,
                         Clock& clock,
                         std::string conn_url,
                         Credentials account,
                         bool replicates,
                         TimePoint deadline) {
  ha::Upstream server;
  server.conn_url = std::move(conn_url);
  auto login = others.params_for(server, account);
  if (replicates) login.set("replication", "true").set("options", internal_session_options(0));
  const auto opened = co_await Connection::open(clock, std::move(login), deadline);
  if (opened.has_value()) co_return Result<void>{};

  // 42501: the role lacks REPLICATION. A failed TLS handshake has no SQLSTATE.
  const auto& error = opened.error();
  const auto state = sqlstate_in(error.detail());
  const bool is_barred = error.is(errc::denied) ||
                         (error.is(errc::command_failed) && (state.empty() || state == "42501"));
  const bool counts = replicates ? is_barred : state == "28P01";
  co_return Error(counts ? errc::denied : errc::unavailable, error.detail());
}

}  // namespace spilo::pg
