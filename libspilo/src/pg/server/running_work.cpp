#include "server/running_work.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "routers/router_database.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A statement that works CONCURRENTLY is DDL from its start, because its end leaves an invalid
// object. A strong lock shows DDL inside a function or an idle transaction. But short transactions
// take such locks on their temporary tables, and VACUUM can be stopped at any time.
// The result has no query text, because GET /why shows it without a login.
constexpr const char* running_work_sql = R"sql(
SELECT format('pid %s (user %s, database %s%s, %s%s)', pid, to_json(usename), to_json(datname),
    ', application ' || to_json(nullif(application_name, ''))::text, coalesce(ddl, 'a transaction'),
    ', for ' || round(extract(epoch FROM now() - xact_start)) || ' s'), ddl IS NOT NULL
FROM pg_stat_activity a, LATERAL (SELECT coalesce(
  (SELECT command FROM pg_stat_progress_create_index WHERE pid = a.pid AND
     (command LIKE '%CONCURRENTLY' OR xact_start < now() - interval '1 s') LIMIT 1),
  CASE WHEN state <> 'idle in transaction (aborted)' AND xact_start IS NOT NULL AND
         NOT pg_is_in_recovery() AND
         query ~* ($$(^|;|\*/|\n)\s*(alter|cluster|drop|refresh|reindex|$$ ||
                   $$create(?!\s+(global\s+|local\s+)?temp))\s$$)
       OR coalesce(xact_start < now() - interval '1 s', true) AND
         pid IN (SELECT pid FROM pg_locks WHERE locktype = 'relation' AND pid IS NOT NULL AND mode NOT IN
           ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock', 'SIReadLock')) AND
         pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum UNION SELECT pid FROM pg_stat_progress_analyze)
  THEN 'DDL' END) AS ddl) d
WHERE backend_type = 'client backend' AND datname <> '{}' AND NOT ({})
  AND (ddl IS NOT NULL OR xact_start < now() - interval '{} ms')
ORDER BY ddl IS NULL, xact_start)sql";

std::string first_backends(const std::vector<std::string_view>& all) {
  constexpr std::ptrdiff_t most = 3;
  const auto shown = std::min(most, std::ssize(all));
  auto out = fmt::format("{}", fmt::join(all.begin(), all.begin() + shown, ", "));
  if (std::ssize(all) > shown) out += fmt::format(" and {} more", std::ssize(all) - shown);
  return out;
}

Spares spares_of(ha::HoldMode mode) {
  if (mode == ha::HoldMode::no_terminate) return Spares::all;
  return mode == ha::HoldMode::spare_ddl ? Spares::ddl : Spares::nothing;
}

}  // namespace

Async<RunningWork> WorkCheck::running_work(TimePoint deadline) {
  const auto of_cluster = drain_timeout.in(server_.dynamic.document.find("postgresql"));
  const auto age = drain_timeout.in(&server_.options.local_document)
                       .value_or(of_cluster.value_or(drain_timeout.usual));
  auto sql = "SET LOCAL jit = off;" +
             fmt::format(running_work_sql, router_database, is_own_session, age / 1ms);
  const auto rows = co_await server_.session.ask(std::move(sql), deadline);
  if (rows.has_error()) co_return rows.error();

  std::vector<std::string_view> ddl;
  std::vector<std::string_view> all;
  for (std::size_t row = 0; row < rows->size(); ++row) {
    all.push_back(rows->text(row, 0));
    if (rows->is_true(row, 1)) ddl.push_back(all.back());
  }
  RunningWork out;
  out.ddl = first_backends(ddl);
  out.all = first_backends(all);
  co_return out;
}

// A server that does not answer is stopped: a restart is its cure.
Async<std::string> WorkCheck::check(Spares spares) {
  auto deadline = server_.clock.now() +
                  (spares == Spares::nothing ? Duration(500ms) : server_.options.answer_limit);
  if (!server_.postmaster.is_standby())
    deadline = std::min<TimePoint>(deadline, server_.may_write_until - 500ms);
  if (deadline <= server_.clock.now()) co_return std::string();

  const auto work = co_await running_work(deadline);
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled, "stop PostgreSQL");
  if (work.has_error()) co_return std::string();
  const auto spared = work->spared_by(spares);
  if (spared.empty()) co_return work->all;

  ++stops.called_off;
  co_return Error(errc::cancelled, "the stop would terminate " + spared);
}

// Work can begin during the checkpoint. The first check spares the clients a needless hold.
Async<void> WorkCheck::drain(Hold* hold, ha::HoldMode mode, PostmasterFile file) {
  const auto spares = spares_of(mode);
  if (spares == Spares::ddl) {
    const auto before = co_await check(spares);
    if (before.has_error()) co_return before.error();
  }

  const auto drained = co_await hold->drain(std::move(file));
  if (drained.has_error() && spares == Spares::all) ++stops.called_off;
  if (drained.has_error() || mode == ha::HoldMode::none) co_return drained;

  const auto work = co_await check(spares);
  if (work.has_error()) co_return work.error();
  const auto& sessions = hold->closed_sessions();
  ++stops.done;
  stops.terminated = *work + (work->empty() || sessions.empty() ? "" : "; ") + sessions;
  co_return Result<void>{};
}

}  // namespace spilo::pg
