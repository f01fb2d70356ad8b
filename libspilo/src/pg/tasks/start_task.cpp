// Starts a replica: as it is, without an upstream, or without the archive.
#include <fmt/format.h>

#include <algorithm>

#include "base/warn_of.hpp"
#include "datadir/reset_wal.hpp"
#include "impl.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

Async<void> PgController::Impl::start(ha::Task task) {
  if (const auto file = postmaster.live()) {
    // A server already runs here. Perhaps an earlier agent has started it. Use this server.
    postmaster.adopt(file->pid);
    if (!task.as_primary && !task.upstream.conn_url.empty()) co_return co_await follow(task);
    co_return Result<void>{};
  }

  auto restored = co_await finish_restore(task);
  if (restored.has_error()) co_return restored;
  // With an upstream, only the rejoin knows which WAL belongs to the cluster's history.
  if (task.upstream.conn_url.empty() && !data.mixed_files())
    co_await unarchived_wal.make_room(std::nullopt);
  if (task.as_primary) {
    std::optional<Following> none;
    co_return co_await start_server(true, none, task.timeout);
  }

  if (data.mixed_files() && !task.upstream.conn_url.empty()) co_return co_await rejoin.run(task);
  // Mark the WAL of a crashed primary for the archive now. After this start the control file shows
  // a standby. PostgreSQL syncs a segment before it begins the next, so only the last is in doubt.
  const auto control = read_control_file(options.data_dir);
  if (control.has_value() && !control->was_in_recovery() && !control->clean() &&
      !data.mixed_files() && !exists(options.data_dir + "/backup_label")) {
    const auto end = std::max(control->checkpoint, log_end(options.data_dir, *control));
    const LogPosition last{control->reached_timeline(), Lsn{to_int(end) - 1}};
    co_await archive.mark_segments(last, control->wal_segment_size);
  }

  auto made = co_await following(task.upstream);
  if (made.has_error()) co_return made.error();
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");

  std::optional<Following> wanted;
  wanted = *made;
  if (task.upstream.conn_url.empty() && !task.keeps_log_end) {
    const auto ready = co_await recover_for_standby();
    if (ready.has_error()) co_return ready;
  }

  if (task.hands_over_by_archive) {
    const auto archived = co_await archive_shutdown_checkpoint();
    if (archived.has_error())
      log.warning("the archive lacks the shutdown checkpoint of this site: {}",
                  archived.error().text());
  }

  if (task.follow) co_return co_await start_standby(std::move(task), wanted);
  // A standby that never streams needs all timelines of the archive after its start.
  if (const auto hidden = archive.put_own_wal_first(task); hidden.has_error()) co_return hidden;
  co_return co_await start_server(false, wanted, task.timeout);
}

// Runs crash recovery if a standby on this data could not accept connections without a primary. A
// standby needs a complete list of the open transactions. The WAL has none if a transaction with more
// than 64 subtransactions was open, and only a primary can write a new one. But if all machines have
// lost power, there is no primary.
//
// Also runs crash recovery if the WAL ends with a split record. The recovery continues the timeline
// after that record. A promotion would begin a timeline before the record, and the standbys that still
// follow this server would confirm commits that they lack.
Async<void> PgController::Impl::recover_for_standby() {
  const auto control = read_control_file(options.data_dir);
  const bool was_primary = control.has_value() && !control->was_in_recovery();
  if (!was_primary || data.mixed_files() || exists(options.data_dir + "/backup_label"))
    co_return Result<void>{};
  // A standby refuses data with wal_level=minimal.
  if (control->minimal_wal && !wal_was_reset(*control)) {
    log.info("recovering PostgreSQL first: it ran with wal_level=minimal");
    co_return co_await recover_single_user(false);
  }
  if (control->clean()) co_return Result<void>{};
  const char* reason = "a transaction with many subtransactions may have been open";
  auto needed = co_await own_log.needs_primary(*control, clock.now() + 5min);
  if (needed.has_value() && !*needed) {
    reason = "its WAL may end with an incomplete record";
    needed = co_await own_log.ends_with_split_record(*control, clock.now() + 30s);
  }
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");
  warn_of(log, needed);
  if (needed.has_error() || !*needed) co_return Result<void>{};
  log.info("recovering PostgreSQL first: {}", reason);
  // With archive_mode, the shutdown begins a new WAL segment. A snapshot that is younger than the last
  // heartbeat would then seem to be ahead of the replicas.
  co_return co_await recover_single_user(false);
}

// Starts a standby, if necessary without a part of the WAL archive. Another cluster may use the same
// archive, for example a second site that was promoted for a test. PostgreSQL chooses the newest
// timeline in the archive. If that timeline left this cluster's WAL after the last checkpoint, the
// standby would drop the end of its own WAL. If it left earlier, PostgreSQL refuses to start.
Async<void> PgController::Impl::start_standby(ha::Task task,
                                              std::optional<Following> wanted,
                                              bool only_replay) {
  std::vector<std::string> more;
  if (!configuration.restores())
    co_return co_await start_server(false, wanted, task.timeout, more, only_replay);
  archive.forget_hang();
  archive.note_refused(false);

  const auto foreign = co_await archive.foreign_timeline(task);
  co_await archive.hide_new_timelines(task);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");

  // A standby cluster may get all its WAL from the archive.
  const bool will_stream = task.upstream.remote && !task.upstream.conn_url.empty();
  const bool only_archive =
      dynamic.standby_cluster && !will_stream && (!wanted || wanted->conninfo.empty());
  // The same applies to a replica with the tag nostream.
  if (archive.hangs() && !only_archive && !options.nostream) {
    log.warning(
        "the WAL archive does not answer: starting PostgreSQL without restore_command until its "
        "next start");
    more.emplace_back("--restore_command=");
  } else if (foreign != TimelineId{}) {
    log.warning(
        "the WAL archive has timeline {}, which this node has not seen in the store. Unless a "
        "failover has just happened, check whether another cluster uses the same archive, or "
        "whether the store was restored from an older backup. PostgreSQL restores only older "
        "timelines until its next start",
        to_int(foreign));
    std::vector<NewFile> files(1);
    files[0].path = fmt::format("{}/{}", options.data_dir, foreign_history_file);
    // Only the promotion of a standby cluster reads the content: see unhide_timelines().
    // Before the store has recorded a demotion, the other site's timeline only looks foreign. So write a
    // text that equals no history file: the promotion then restores that timeline.
    if (task.own_wal_first && task.newest_timeline != TimelineId{}) {
      files[0].content = "hidden until the demotion\n";
    } else if (dynamic.standby_cluster) {
      const auto newest = co_await archive.newest_history(foreign);
      if (newest.has_value()) files[0].content = *newest;
    }
    const auto written =
        co_await writer.write(std::move(files), clock.now() + options.pg_ctl_timeout);
    if (written.has_error()) co_return written.error();
    more.push_back("--restore_command=" +
                   limited_restore_command(configuration.restore_command(), foreign));
  }
  if (const auto hidden = archive.put_own_wal_first(task); hidden.has_error()) co_return hidden;

  const auto own = marks.newest();
  auto started = co_await start_server(false, wanted, task.timeout, std::move(more), only_replay);
  const bool called_off = co_await is_cancelled();
  if (started.has_value() || called_off || postmaster.live() || !postmaster.refused())
    co_return started;

  log.warning(
      "starting PostgreSQL without restore_command until its next start. Check whether another "
      "cluster uses the same WAL archive: {}",
      started.error().text());
  archive.note_refused(true);
  marks.remove_above(own);  // restored from the archive by the first start

  std::vector<std::string> none;
  none.emplace_back("--restore_command=");
  co_return co_await start_server(
      false, std::move(wanted), task.timeout, std::move(none), only_replay);
}

Async<void> PgController::Impl::start_alone(ha::Task task) {
  std::optional<Following> none;
  none.emplace();
  // Switch restore_command off. Otherwise the server might find the history file of the upstream's
  // timeline in the archive. It would then try to follow that timeline, or refuse to start.
  std::vector<std::string> more;
  if (configuration.restores()) more.emplace_back("--restore_command=");
  co_return co_await start_server(false, none, task.timeout, std::move(more), true);
}

Async<void> PgController::Impl::start_with_own_history(ha::Task task, RejoinDecision decision) {
  const auto started = co_await start_alone(std::move(task));
  if (started.has_error()) co_return started.error();
  co_return Error(errc::conflict, decision.why);
}

}  // namespace spilo::pg
