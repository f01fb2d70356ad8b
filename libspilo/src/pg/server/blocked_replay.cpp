#include "server/blocked_replay.hpp"

#include <fmt/format.h>

#include <csignal>
#include <cstdlib>
#include <string_view>

#include "base/answer_due.hpp"
#include "base/background.hpp"
#include "base/files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Finds the sessions that the startup process waits for. If it waits for a lock, pg_locks shows their
// locks. If it waits for a snapshot or a buffer, PostgreSQL does not report the sessions. So take the
// one with the oldest snapshot.
constexpr const char* with_blockers = R"(
WITH startup AS (SELECT pid, wait_event FROM pg_stat_activity WHERE backend_type = 'startup'),
  blockers AS (
    SELECT held.pid FROM startup JOIN pg_locks wanted ON wanted.pid = startup.pid
      JOIN pg_locks held USING (locktype, database, relation)
      WHERE NOT wanted.granted AND held.granted AND held.pid <> startup.pid
    UNION
    (SELECT a.pid FROM startup, pg_stat_activity a
      WHERE startup.wait_event IN ('RecoveryConflictSnapshot', 'RecoveryConflictTablespace',
          'BufferPin', 'BufferCleanup') AND a.backend_type = 'client backend'
        AND a.backend_xmin IS NOT NULL AND a.pid <> pg_backend_pid()
      ORDER BY age(a.backend_xmin) DESC LIMIT 1)))";

// The agent's own queries end soon, and a failed observation would make this node unfit to lead.
constexpr const char* end_blockers = R"(
SELECT pid FROM blockers LEFT JOIN pg_stat_activity USING (pid)
WHERE CASE WHEN {} THEN false ELSE pg_terminate_backend(pid) END)";

constexpr const char* name_blockers = R"(
SELECT wait_event = 'RecoveryApplyDelay', (SELECT string_agg(pid::text, ', ') FROM blockers)
FROM startup)";

// Returns a row if the startup process has WAL to replay, and no setting or person holds it back.
constexpr const char* has_replay_backlog = R"(
SELECT 1 FROM pg_stat_activity WHERE backend_type = 'startup'
  AND pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn() AND coalesce(wait_event, '') NOT IN
    ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval', 'RecoveryApplyDelay', 'RecoveryPause'))";

}  // namespace

// Queries on a standby can hold up its replay: for max_standby_streaming_delay, by default 30 s, or
// without a limit. PostgreSQL waits for them even during a promotion, while no client can write.
Async<bool> BlockedReplay::end_blocking_sessions(Connection* connection, TimePoint deadline) {
  const auto sql = with_blockers + fmt::format(end_blockers, is_own_session);
  const auto ended = co_await connection->query(sql, deadline);
  if (ended.has_error()) co_return ended.error();
  if (ended->empty()) co_return false;

  const auto soon = std::min<TimePoint>(deadline, clock_.now() + 100ms);
  for (std::size_t row = 0; row < ended->size(); ++row) {
    const std::string pid(ended->text(row, 0));
    if (ended_sessions_.insert(pid).second)
      log_.warning("the session of process {} held up the replay, and was ended", pid);
    co_await wait_for_end(clock_, std::atoi(pid.c_str()), soon);
  }

  // The startup process sleeps for up to a second between two checks of a snapshot. Until its next
  // check it reports the old wait, and a further call would end a session that blocks nothing.
  const auto startup = startup_process_of(postmaster_.pid()).pid;
  postmaster_.wake_startup_process(startup);
  const auto checked_by = std::min<TimePoint>(deadline, clock_.now() + 100ms);
  do {
    if (!co_await sleep_until(clock_, clock_.now() + 2ms)) break;
  } while (process_state(startup) == 'R' && clock_.now() < checked_by);
  co_return true;
}

boost::asio::awaitable<std::string> BlockedReplay::describe() {
  const auto question = std::string(with_blockers) + name_blockers;
  const auto found = co_await session_.ask(question, answer_due(clock_, options_));
  std::string out;
  if (found.has_error()) co_return out;
  if (found->is_true(0, 0)) out = "its replay waits for recovery_min_apply_delay";
  if (const auto sessions = found->text(0, 1); !sessions.empty())
    out = fmt::format(
        "a query holds up its replay (process {}), and PostgreSQL connects only after the replay. "
        "End that query with pg_terminate_backend(), or lower max_standby_streaming_delay",
        sessions);
  co_return out;
}

// Ends all clients' sessions that are not idle if the replay waits for a lock. New sessions may wait
// behind it, for example if a backup by pg_dump has read pg_class. Then the agent can't ask the server
// which session holds the lock.
void BlockedReplay::end_sessions_unasked(pid_t server) {
  if (!startup_process_of(server).title.ends_with(" waiting")) return;
  for (const auto pid : children_of(server)) {
    const auto file = read_file(fmt::format("/proc/{}/cmdline", pid));
    if (file.has_error()) continue;
    // "postgres: NAME OF THE CLUSTER: USER DATABASE ADDRESS(PORT) idle in transaction"
    const std::string_view title(file->c_str());
    const bool of_client = title.contains(") ") || title.contains(" [local] ");
    if (!of_client || title.contains(": walsender ") || title.ends_with(" idle")) continue;
    if (postmaster_.signal(pid, SIGTERM) && ended_sessions_.emplace(std::to_string(pid)).second)
      log_.warning("the session of process {} may hold up the replay, and was ended", pid);
  }
}

// Ends all sessions that hold up the replay, one after the other. Later WAL can conflict with further
// sessions. So this function also watches the replay for `patience`, or until it has caught up.
Async<bool> BlockedReplay::free(Duration patience) {
  const auto limit = answer_due(clock_, options_, 5s);
  const auto watched_until = clock_.now() + patience;
  bool any = false;
  while (clock_.now() < limit) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "free the replay");
    auto taken = co_await session_.take(limit);
    if (taken.has_error()) co_return taken.error();
    auto connection = std::move(*taken);
    const auto ended = co_await end_blocking_sessions(connection.get(), limit);
    session_.give_back(std::move(connection));
    if (ended.has_error()) co_return ended.error();
    any = any || *ended;
    if (*ended) continue;

    if (clock_.now() >= watched_until) break;
    const auto lags = co_await session_.ask(has_replay_backlog, limit);
    if (lags.has_error() || lags->empty()) break;
    co_await sleep_until(clock_, clock_.now() + 20ms);
  }
  co_return any;
}

}  // namespace spilo::pg
