// Turns this cluster's primary into a standby of an external server. An operator might have ordered
// the opposite at the other site at the same time. So the external server is asked both before and
// after the stop of our primary. If both sites stop their primaries, the second one finds no
// primary at the other site, and starts its own again.
#include <fmt/format.h>

#include "impl.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// PostgreSQL writes its shutdown checkpoint into a new segment, and does not archive that one. If the
// other site is promoted without this record, this server can't follow its timeline. A primary must not
// continue an archived segment. So this runs only right before the start as a standby.
Async<void> PgController::Impl::archive_shutdown_checkpoint() {
  const auto control = read_control_file(options.data_dir);
  if (control.has_error() || !control->shut_down()) co_return Result<void>{};
  const auto status = fmt::format("{}/pg_wal/archive_status/{:08X}{}",
                                  options.data_dir,
                                  to_int(control->timeline),
                                  segment_with(control->checkpoint, control->wal_segment_size));
  if (exists(status + ".done")) co_return Result<void>{};
  const auto marked = write_file(status + ".ready", "", 0600);
  if (marked.has_error()) co_return marked.error();
  co_return co_await unarchived_wal.archive(clock.now() + 30s, "");
}

Async<void> PgController::Impl::stop(ha::Task task) {
  if (!task.upstream.remote) co_return co_await stop_in_order(task);
  if (task.upstream.conn_url.empty()) {
    // The other site gets WAL only from the archive. PostgreSQL also ends if its archiver fails.
    const auto mode = co_await session.ask("SHOW archive_mode", clock.now() + 5s);
    if (mode.has_error()) co_return mode.error().in("PostgreSQL was not stopped");
    if (mode->text(0, 0) == "off" && task.upstream.discard != "all")
      co_return Error(errc::conflict,
                      "archive_mode is off, so no archive has the commits of this site. Name the "
                      "other site with `--host`. If it does not need these commits, repeat "
                      "`spiloctl demote-cluster` with `--discard all`");
    const auto ended = co_await stop_in_order(task);
    if (ended.has_error()) co_return ended.error();
    // Only an orderly shutdown gives the last segment to the archiver.
    const auto control = read_control_file(options.data_dir);
    if (control.has_error() || !control->shut_down())
      co_return Error(
          errc::conflict,
          "PostgreSQL did not shut down in order, and starts again: its last WAL is not "
          "archived. Repeat `spiloctl demote-cluster`");
    // Files can still wait from a time when archive_mode was on. The operator has given them up.
    if (mode->text(0, 0) == "off" || !unarchived_wal.has_waiting_files()) co_return Result<void>{};
    co_return Error(errc::conflict,
                    "PostgreSQL was stopped, and starts again: the archive has not taken all its "
                    "WAL, so the other site lacks commits. Repair archive_command, then repeat "
                    "`spiloctl demote-cluster`");
  }
  // Choose the host of a list before the stop. Afterwards a silent host would block writes for longer.
  if (task.upstream.conn_url.contains(',')) {
    const auto chosen = co_await others.ask(task.upstream, answer_due(5s), false);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "stop PostgreSQL");
    if (chosen.has_error()) co_return chosen.error().in("PostgreSQL was not stopped");
    task.upstream.conn_url = chosen->conn_url;
  }
  const auto before = co_await external_check.ask(task.upstream);
  if (before.has_error()) co_return before.error().in("PostgreSQL was not stopped");
  if (*before != GiveWay::stands_by) {
    task.upstream.may_take_over = false;
    // The other site has its own primary. It would lack the commit that notifies the routers.
    task.hold = ha::HoldMode::none;
  }
  const auto stopped = co_await stop_in_order(task);
  if (stopped.has_error()) co_return stopped.error();
  const auto after = co_await external_check.ask(task.upstream);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "stop PostgreSQL");
  demotion_called_off = after.has_error();
  if (after.has_error())
    co_return Error(errc::conflict,
                    fmt::format("PostgreSQL was stopped, and starts again: {}. To try once more, "
                                "repeat `spiloctl demote-cluster`",
                                after.error().detail()));
  co_return Result<void>{};
}

}  // namespace spilo::pg
