#include "archive/archive_health.hpp"

#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "server/postmaster.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Has no row if no file waits for the archive. A backlog is no problem while the archiver makes progress.
constexpr const char* oldest_unarchived = R"(
SELECT left(name, -6), last_failed_time > progress,
  now() > progress + interval '5 s', now() > progress + interval '1 min'
FROM pg_stat_archiver,
  (SELECT * FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'
    ORDER BY modification, name LIMIT 1) oldest,
  greatest(modification, last_archived_time, pg_postmaster_start_time()) progress)";

std::string archive_problem_in(const Rows& rows, pid_t postmaster) {
  enum : std::size_t { file, has_failed, waits, is_overdue };
  if (rows.empty()) return {};

  // If the command is not found or is killed, the archiver exits without counting a failure.
  const bool fails =
      rows.is_true(0, has_failed) || (rows.is_true(0, waits) && archiver_of(postmaster).pid == 0);
  if (!fails && !rows.is_true(0, is_overdue)) return {};

  return fmt::format(
      "WAL archiving {} at {}, so pg_wal grows, and point-in-time recovery lacks the newest "
      "commits. {}",
      fails ? "fails" : "is stuck",
      rows.text(0, file),
      fails ? "Repair archive_command: PostgreSQL's log has its error"
            : "Check whether archive_command hangs or is empty");
}

}  // namespace

const std::string& ArchiveHealth::problem(pid_t postmaster) {
  if (clock_.now() >= next_query_ && !background_.closed()) {
    next_query_ = clock_.now() + 8s;
    background_.spawn(ask(postmaster), "check the WAL archiving");
  }
  return problem_;
}

void ArchiveHealth::end_shared_segment(const NodeView& view) {
  // The switch would delay the first commits after the promotion.
  if (view.history.size() < 2 || view.just_opened) return;
  if (std::exchange(checked_, view.timeline) == view.timeline) return;

  const auto& before_last = view.history[view.history.size() - 2];
  background_.spawn(switch_if_at(before_last.switch_lsn), "end a segment of three timelines");
}

Async<void> ArchiveHealth::switch_if_at(Lsn position) {
  const auto query = fmt::format(
      "SELECT pg_switch_wal() WHERE current_setting('archive_mode') <> 'off' AND "
      "pg_walfile_name('{}') = pg_walfile_name(pg_current_wal_lsn())",
      to_text(position));
  const auto switched = co_await session_.ask(query, clock_.now() + 5s);
  if (switched.has_error()) checked_ = {};  // the next observation tries again
  co_return Result<void>{};
}

Async<void> ArchiveHealth::ask(pid_t postmaster) {
  const auto rows = co_await session_.ask(oldest_unarchived, clock_.now() + 5s);
  // The observations report a server that stops or does not answer.
  if (rows.has_error() || background_.closed()) co_return Result<void>{};

  auto found = archive_problem_in(*rows, postmaster);
  if (found == problem_) co_return Result<void>{};

  if (found.empty())
    log_.info("WAL archiving works again");
  else
    log_.warning("{}", found);
  problem_ = std::move(found);
  background_.changed();
  co_return Result<void>{};
}

}  // namespace spilo::pg
