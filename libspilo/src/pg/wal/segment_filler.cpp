#include "wal/segment_filler.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "core/numbers.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A standby lacks at most one and a half steps, which is less than maximum_lag_on_failover's default.
constexpr std::int64_t step = std::int64_t{512} * 1024;
constexpr Duration step_limit = 250ms;
// The clients write until the routers have drained. If they begin the next segment, the gain is lost.
constexpr Duration until_drained = 500ms;

// Returns no row if there is nothing to gain. pg_receivewal reports rarely, and has no replay_lsn.
constexpr const char* progress_sql = R"(
SELECT pg_current_wal_insert_lsn() - '0/0', pg_size_bytes(current_setting('wal_segment_size')),
  greatest(0, pg_current_wal_flush_lsn() - min(flush_lsn))
FROM pg_stat_get_wal_senders()
WHERE current_setting('archive_mode') <> 'off' AND state = 'streaming' AND replay_lsn IS NOT NULL
  AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE active AND slot_type = 'logical')
HAVING count(*) > 0)";

// No logical consumer gets a message that was rolled back. The commit flushes the WAL.
constexpr const char* filler_sql =
    "BEGIN; SAVEPOINT filler; SELECT pg_logical_emit_message(true, 'spilo', repeat('--------', "
    "{})); "
    "ROLLBACK TO filler; COMMIT";

Async<void> write_filler(LocalSession* session, std::int64_t bytes, TimePoint deadline) {
  auto connection = co_await session->take(deadline);
  if (connection.has_error()) co_return connection.error();
  const auto done = co_await (*connection)->query(fmt::format(filler_sql, bytes / 8), deadline);
  if (done.has_error()) co_return done.error();  // closes the connection, with its transaction

  session->give_back(std::move(*connection));
  co_return Result<void>{};
}

}  // namespace

boost::asio::awaitable<void> fill_segment(LocalSession& session, Clock& clock, TimePoint deadline) {
  const auto began = clock.now();
  std::int64_t start = 0;
  std::int64_t filled = 0;
  for (TimePoint due = began + step_limit; clock.now() < std::min(due, deadline);) {
    const auto rows = co_await session.ask(progress_sql, clock.now() + 1s);
    if (rows.has_error() || rows->empty()) co_return;
    const auto position = first_number<std::int64_t>(rows->text(0, 0));
    const auto size = first_number<std::int64_t>(rows->text(0, 1));
    if (start == 0) start = position;

    const auto of_clients = std::max<std::int64_t>(position - start - filled, 0);
    const auto elapsed = std::max<Duration>(clock.now() - began, 1ms);
    const auto margin = step / 2 + of_clients * (until_drained / 1ms) / (elapsed / 1ms);
    const auto room = size - start % size - (position - start) - margin;
    if (room < step / 4) co_return;

    if (first_number<std::int64_t>(rows->text(0, 2)) > step / 2) {
      if (!co_await sleep_until(clock, clock.now() + 2ms)) co_return;
      continue;
    }
    const auto written = co_await write_filler(&session, std::min(room, step), clock.now() + 1s);
    if (written.has_error()) co_return;
    filled += std::min(room, step);
    due = clock.now() + step_limit;
  }
}

}  // namespace spilo::pg
