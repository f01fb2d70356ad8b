#include "server/replay_backlog.hpp"

#include <cstdlib>
#include <map>
#include <utility>

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The replay of 1 MB takes about 10 ms. Only a logical consumer is connected to a database.
constexpr const char* lagging_standbys = R"(
SELECT pid, pg_current_wal_flush_lsn() - replay_lsn
FROM pg_stat_replication JOIN pg_stat_activity a USING (pid)
WHERE a.datid IS NULL AND pg_current_wal_flush_lsn() - replay_lsn > 1024 * 1024)";

}  // namespace

boost::asio::awaitable<void> await_replay_of_standbys(LocalSession& session,
                                                      Clock& clock,
                                                      TimePoint deadline) {
  // A standby gains on the primary if its backlog shrinks by a twentieth within a second. So a
  // replica with recovery_min_apply_delay delays the stop only by this second.
  struct Goal {
    double bytes = 0;
    TimePoint due{};
  };
  std::map<std::string, Goal> goals;

  for (;;) {
    const auto rows = co_await session.ask(lagging_standbys, clock.now() + 1s);
    if (rows.has_error()) co_return;

    bool gains = false;
    for (std::size_t row = 0; row < rows->size(); ++row) {
      const auto bytes = std::strtod(std::string(rows->text(row, 1)).c_str(), nullptr);
      auto& goal = goals[std::string(rows->text(row, 0))];
      if (goal.due == TimePoint{} || bytes <= goal.bytes) goal = {bytes * 0.95, clock.now() + 1s};
      gains = gains || clock.now() < goal.due;
    }
    if (!gains || clock.now() >= deadline) co_return;
    if (!co_await sleep_until(clock, clock.now() + 20ms)) co_return;
  }
}

boost::asio::awaitable<void> await_return_of_standbys(LocalSession& session, Clock& clock) {
  constexpr const char* all_stream =
      "SELECT count(*) > 0 AND count(*) >= "
      "(SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'physical') "
      "FROM pg_stat_replication WHERE state = 'streaming'";
  bool has_answered = false;
  for (auto deadline = clock.now() + 1s; clock.now() < deadline;) {
    const auto rows = co_await session.ask(all_stream, clock.now() + 1s);
    if (rows.has_value() && rows->is_true(0, 0)) co_return;
    if (rows.has_value() && !std::exchange(has_answered, true)) deadline = clock.now() + 3s;
    if (!co_await sleep_until(clock, clock.now() + 100ms)) co_return;
  }
}

}  // namespace spilo::pg
