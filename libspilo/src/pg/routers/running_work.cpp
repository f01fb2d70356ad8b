#include "routers/running_work.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "core/numbers.hpp"
#include "routers/router_database.hpp"
#include "spilo/expected.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The result has no query text, because GET /why shows it without a login. The arguments are the
// kind of the work, and its start.
constexpr const char* backend_text_sql = R"sql(
format('pid %s (user %s, database %s%s, %s%s)', pid, to_json(usename), to_json(datname),
  ', application ' || to_json(nullif(application_name, ''))::text, {},
  ', for ' || round(extract(epoch FROM now() - {})) || ' s'))sql";

// A statement that works CONCURRENTLY is DDL from its start, because its end leaves an invalid
// object. A strong lock shows DDL inside a function or an idle transaction. But short transactions
// take such locks on their temporary tables, and VACUUM can be stopped at any time.
constexpr const char* running_work_sql = R"sql(
SELECT {}, ddl IS NOT NULL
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

// A client pauses between its statements, but a session that is idle for longer may be forgotten.
// pg_dumpall is idle while it runs pg_dump. A procedure that commits begins new transactions within
// one statement. A commit that waits for a standby has done its work.
constexpr const char* long_jobs_sql = R"sql(
SELECT {}, (extract(epoch FROM now() - long_since) * 1000)::int8
FROM pg_stat_activity,
  LATERAL (SELECT application_name IN ('pg_dump', 'pg_dumpall', 'pg_restore') AS is_program,
    state = 'active' OR state <> 'idle in transaction (aborted)' AND
      state_change > now() - interval '5 s' AS works) s,
  LATERAL (SELECT CASE WHEN is_program THEN backend_start
    WHEN state = 'active' THEN least(xact_start, query_start) ELSE xact_start END AS began) b,
  LATERAL (SELECT began + interval '{} ms' AS long_since, CASE
    WHEN is_program AND (works OR xact_start IS NOT NULL OR application_name = 'pg_dumpall')
      THEN 'a dump or restore'
    WHEN NOT works OR wait_event = 'SyncRep' OR pid IN (
      SELECT pid FROM pg_stat_progress_vacuum UNION SELECT pid FROM pg_stat_progress_analyze)
      THEN NULL
    WHEN query ~* $$^\s*copy\M$$ THEN 'COPY'
    WHEN backend_xid IS NOT NULL OR query ~* $$^\s*(call|do)\M$$ AND query_start < xact_start OR
      pid IN (SELECT pid FROM pg_locks WHERE mode = 'RowExclusiveLock') THEN 'a writer'
    END AS job) j
WHERE backend_type = 'client backend' AND datname <> '{}' AND NOT ({})
  AND long_since < now() AND job IS NOT NULL
ORDER BY began LIMIT 3)sql";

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

Duration WorkCheck::long_after() const {
  const auto of_cluster = drain_timeout.in(server_.dynamic.document.find("postgresql"));
  return drain_timeout.in(&server_.options.local_document)
      .value_or(of_cluster.value_or(drain_timeout.usual));
}

Async<std::vector<LongJob>> WorkCheck::long_jobs(TimePoint deadline) {
  const auto backend = fmt::format(backend_text_sql, "job", "began");
  auto sql =
      "SET LOCAL jit = off;" +
      fmt::format(long_jobs_sql, backend, long_after() / 1ms, router_database, is_own_session);
  const auto rows = co_await server_.session.ask(std::move(sql), deadline);
  if (rows.has_error()) co_return rows.error();

  std::vector<LongJob> out;
  for (std::size_t row = 0; row < rows->size(); ++row)
    out.push_back({std::string(rows->text(row, 0)),
                   std::chrono::milliseconds(first_number<std::int64_t>(rows->text(row, 1)))});
  co_return out;
}

Async<RunningWork> WorkCheck::running_work(TimePoint deadline) {
  const auto backend =
      fmt::format(backend_text_sql, "coalesce(ddl, 'a transaction')", "xact_start");
  auto sql =
      "SET LOCAL jit = off;" +
      fmt::format(running_work_sql, backend, router_database, is_own_session, long_after() / 1ms);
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

TimePoint WorkCheck::deadline_in(Duration limit) const {
  const auto deadline = server_.clock.now() + limit;
  return server_.postmaster.is_standby()
             ? deadline
             : std::min<TimePoint>(deadline, server_.may_write_until - 500ms);
}

// A server that does not answer is stopped: a restart is its cure.
Async<std::string> WorkCheck::check(Spares spares) {
  const auto deadline =
      deadline_in(spares == Spares::nothing ? Duration(500ms) : server_.options.answer_limit);
  if (deadline <= server_.clock.now()) co_return std::string();

  const auto work = co_await running_work(deadline);
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled, "stop PostgreSQL");
  if (work.has_error()) co_return std::string();
  const auto spared = work->spared_by(spares);
  if (spared.empty()) co_return work->all;

  ++stops.called_off;
  co_return Error(errc::cancelled, "the stop would terminate " + spared)
      .because(Reason::running_work);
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
  // The module tells each router's session. A server that does not answer is stopped anyway.
  if (mode == ha::HoldMode::terminate || mode == ha::HoldMode::upgrade)
    std::ignore = co_await server_.session.ask("SET spilo.terminate_work = on", deadline_in(2s));
  const auto& sessions = hold->closed_sessions();
  ++stops.done;
  stops.terminated = *work + (work->empty() || sessions.empty() ? "" : "; ") + sessions;
  co_return Result<void>{};
}

}  // namespace spilo::pg
