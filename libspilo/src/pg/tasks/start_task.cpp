// Starts a replica: as it is, without an upstream, or without the archive.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>

#include "base/warn_of.hpp"
#include "datadir/reset_wal.hpp"
#include "impl.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

TimelineId after(TimelineId timeline) {
  return TimelineId{to_int(timeline) + 1};
}

}  // namespace

Async<void> PgController::Impl::start(ha::Task task) {
  if (const auto file = postmaster.live()) {
    // A server already runs here. Perhaps an earlier agent has started it. Use this server.
    postmaster.adopt(file->pid);
    if (!task.as_primary && !task.upstream.conn_url.empty()) co_return co_await follow(task);
    co_return Result<void>{};
  }
  auto restored = co_await finish_restore(task);
  if (restored.has_error()) co_return restored;
  if (task.as_primary) {
    std::optional<Following> none;
    co_return co_await start_server(true, none, task.timeout);
  }
  if (data.mixed_files() && !task.upstream.conn_url.empty()) co_return co_await rejoin(task);
  // Mark the WAL of a crashed primary for the archive now. After this start the control file shows
  // a standby. PostgreSQL syncs a segment before it begins the next, so only the last is in doubt.
  const auto control = read_control_file(options.data_dir);
  if (control.has_value() && !control->was_in_recovery() && !control->clean() &&
      !data.mixed_files() && !exists(options.data_dir + "/backup_label")) {
    const auto end = std::max(control->checkpoint, log_end(options.data_dir, *control));
    const LogPosition last{std::max(control->timeline, control->min_recovery_timeline),
                           Lsn{to_int(end) - 1}};
    co_await mark_for_archive(last, control->wal_segment_size);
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
  if (const auto hidden = put_own_wal_first(task); hidden.has_error()) co_return hidden;
  co_return co_await start_server(false, wanted, task.timeout);
}

// An earlier power failure may have lost status files of earlier timelines, so marks their segments, too.
boost::asio::awaitable<void> PgController::Impl::mark_for_archive(LogPosition end,
                                                                  std::uint64_t segment_size) {
  std::vector<LogPosition> ends{end};
  const auto history =
      read_file(fmt::format("{}/pg_wal/{:08X}.history", options.data_dir, to_int(end.timeline)));
  if (history.has_value())
    for (const auto& line : parse_timeline_history(*history))
      ends.push_back(LogPosition{line.timeline, line.end});
  for (const auto& one : ends) {
    const auto marked = co_await unarchived_wal.restore_status_files(one, segment_size);
    if (marked.has_error())
      log.warning("some WAL of this server's time as the primary may be missing in the archive: {}",
                  marked.error().text());
  }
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

// Opens a copy of a file in the WAL archive. Read only the part that you need, because a segment can
// have 1 GB. errc::timed_out: the archive does not answer within `limit`. errc::not_found: any other
// failure, because restore_command does not tell it from a missing file.
Async<std::unique_ptr<std::istream>> PgController::Impl::archived_file(std::string file,
                                                                       Duration limit) {
  const auto place = "pg_wal/spilo." + file;
  const auto path = options.data_dir + "/" + place;
  ::unlink(path.c_str());
  Command command("/bin/sh");
  command.arg("-c").arg(archive_command_for(configuration.restore_command(), file, place));
  command.working_directory = options.data_dir;
  command.is_server = true;
  const auto outcome = co_await run_program(clock, command, clock.now() + limit);
  archive_hangs = outcome.has_error() && outcome.error().is(errc::timed_out);
  std::unique_ptr<std::istream> found = std::make_unique<std::ifstream>(path, std::ios::binary);
  ::unlink(path.c_str());
  if (archive_hangs) co_return outcome.error();
  if (outcome.has_error() || !outcome->ok() || found->fail())
    co_return Error(errc::not_found, file);
  co_return std::move(found);
}

Async<std::string> PgController::Impl::archived_history(TimelineId timeline, Duration limit) {
  const auto name = fmt::format("{:08X}.history", to_int(timeline));
  const auto file = co_await archived_file(name, limit);
  if (file.has_error()) co_return file.error();
  std::string history = (std::ostringstream() << (*file)->rdbuf()).str();
  co_return history;
}

boost::asio::awaitable<bool> PgController::Impl::is_archived(TimelineId timeline, Duration limit) {
  const auto history = co_await archived_history(timeline, limit);
  co_return history.has_value();
}

// Asks for the history of `timeline`. True: the archive has answered, with or without that file.
boost::asio::awaitable<bool> PgController::Impl::archive_answers(TimelineId timeline) {
  const auto history = co_await archived_history(timeline, archive_limit);
  co_return history.has_value() || history.error().is(errc::not_found);
}

// Returns the number and the history of the archive's newest timeline. Like PostgreSQL, looks only up
// to the first missing number. Empty: the archive lacks `first`. An error: it does not answer.
Async<std::string> PgController::Impl::newest_archived_history(TimelineId first) {
  std::string newest;
  for (auto line = first;; line = after(line)) {
    const auto history = co_await archived_history(line, archive_limit);
    if (history.has_error() && history.error().is(errc::not_found)) co_return newest;
    if (history.has_error()) co_return history.error();
    newest = fmt::format("{:08X}\n{}", to_int(line), *history);
  }
}

// Ends the limit of limited_restore_command() if the archive's newest timeline is no longer the foreign
// one. A running standby refuses a timeline that does not continue its WAL. True: the limit has ended.
boost::asio::awaitable<bool> PgController::Impl::unhide_timelines(TimelineId hidden,
                                                                  TimelineId own) {
  const auto path = fmt::format("{}/{}", options.data_dir, foreign_history_file);
  const auto foreign = read_file(path);
  if (foreign.has_error()) co_return foreign.error().is(errc::not_found);
  if (foreign->empty()) co_return false;
  const auto newest = co_await newest_archived_history(std::max(hidden, own));
  if (co_await is_cancelled()) co_return false;
  if (newest.has_error()) co_return false;
  // The timeline is not foreign if this server has since streamed it.
  const auto ours =
      read_file(fmt::format("{}/pg_wal/{:08X}.history", options.data_dir, to_int(own)));
  const bool is_ours = ours.has_value() && *newest == fmt::format("{:08X}\n{}", to_int(own), *ours);
  const bool is_foreign = *newest == *foreign && !is_ours;
  // If the limit hides this server's own timeline, the server needs no history file from the archive.
  // An operator may have removed that file together with the foreign ones.
  if (is_foreign || (newest->empty() && own < hidden)) co_return false;
  co_return ::unlink(path.c_str()) == 0;
}

// Returns the first timeline in the WAL archive that this cluster has not begun. Zero: none is known.
boost::asio::awaitable<TimelineId> PgController::Impl::foreign_timeline(ha::Task task) {
  if (task.newest_timeline != TimelineId{} && !co_await is_archived(after(task.newest_timeline)))
    co_return TimelineId{};
  // The upstream may have begun a timeline that the agent has not seen in the store.
  std::vector<ha::Upstream> sources{task.upstream};
  // The leader of a standby cluster may not have reached the external server's timeline yet. But if the
  // store shows a newest timeline, this site is not demoted yet. The external server's timeline may then
  // lack commits of this server.
  const auto& outside = dynamic.standby_cluster;
  const bool demoted = outside && task.newest_timeline == TimelineId{};
  if (demoted && !outside->host.empty() && !task.upstream.remote && !task.upstream.conn_url.empty())
    sources.push_back(
        {.name = NodeName(outside->host), .conn_url = outside->conninfo(), .remote = true});
  for (const auto& source : sources) {
    if (source.conn_url.empty()) continue;
    const auto state = co_await others.ask(source, answer_due(), false);
    if (state.has_value() && state->timeline > task.newest_timeline) {
      task.newest_timeline = state->timeline;
      if (!co_await is_archived(after(task.newest_timeline))) co_return TimelineId{};
    }
  }
  co_return task.newest_timeline == TimelineId{} ? TimelineId{} : after(task.newest_timeline);
}

// Lets this standby find the newest timeline of its cluster in the WAL archive, but no newer one: see
// restore_command_for_standby(). Also writes the upstream's history for without_left_segments(), because
// PostgreSQL reads the archive before it fetches this history.
boost::asio::awaitable<void> PgController::Impl::hide_new_timelines(ha::Task task) {
  if (!configuration.restores()) co_return;
  const auto control = read_control_file(options.data_dir);
  const auto own = control.has_value() ? std::max(control->timeline, control->min_recovery_timeline)
                                       : TimelineId{};
  auto newest = task.newest_timeline;
  std::vector<TimelineEnd> history;
  bool silent = false;
  if (newest != own && !task.upstream.conn_url.empty()) {
    // The store also counts a number that is only reserved. Another cluster may use that number.
    const auto state = co_await others.ask(task.upstream, answer_due());
    silent = state.has_error();
    if (!silent) {
      newest = state->timeline;
      history = state->history;
    }
  }
  // PostgreSQL looks for history files only up to the first missing number, and chooses the timeline before
  // that number. That timeline might be another cluster's. A new primary archives its marks only after its own history.
  if (newest != TimelineId{} && (newest < own || archive_hangs)) newest = own;
  // Timeline 1 has no history file.
  auto line = after(std::max(own, TimelineId{1}));
  // Without an upstream nothing tells which timelines before a gap are ours. So check only the newest one.
  if (task.upstream.conn_url.empty() || task.upstream.remote) line = std::max(line, newest);
  for (; line <= newest; line = after(line)) {
    const bool archived = co_await is_archived(line);
    if (co_await is_cancelled()) co_return;
    if (archived) continue;
    newest = own;
    // Follow the upstream's history up to the gap. The archive may have WAL of our timeline that the upstream has given up.
    for (const auto& earlier : history)
      if (earlier.timeline < line) newest = std::max(newest, earlier.timeline);
    break;
  }
  std::vector<NewFile> files;
  auto& next = files.emplace_back();
  next.path = fmt::format("{}/{}", options.data_dir, next_timeline_file);
  next.content = fmt::format("{:08X}", to_int(after(newest)));
  // An external server may go on in the archive while this cluster can't reach it. So hide nothing.
  next.removed = newest == TimelineId{} || task.upstream.remote;
  if (task.upstream.remote) history.clear();
  // Keep the history of a member that does not answer: PostgreSQL may connect to that member at any time.
  if (!silent || task.upstream.remote) files.push_back(upstream_history_file(history));
  const auto written = co_await writer.write(std::move(files), clock.now() + 5s);
  warn_of(log, written);
}

// Returns the lowest number from `first` on that a new timeline can have. PostgreSQL also skips the
// numbers that it finds in the archive, but not if they are hidden from this standby.
boost::asio::awaitable<TimelineId> PgController::Impl::free_timeline(TimelineId first) {
  const bool hidden =
      configuration.restores() &&
      (!seen || first_hidden_by(seen->restore_command) != TimelineId{} ||
       exists(own_wal_first_path()) ||
       !seen->restore_command.ends_with(checked_restore_command(configuration.restore_command())));
  // PostgreSQL asks the archive less often if timelines are hidden. So this question does not make a
  // promotion slower. If the archive hangs, the promotion must not wait for long.
  if (!hidden || first == TimelineId{}) co_return first;
  // The other site has often used this number, and its archive may be slow.
  const Duration limit = configuration.keeps_site_restore_command() && !archive_hangs ? 10s : 3s;
  while (co_await is_archived(first, limit)) first = after(first);
  co_return first;
}

// Hides the archive's newer timelines if the task asks for that, and shows them otherwise. PostgreSQL
// chooses the newest timeline at its start, and again after the crash of a backend. It then drops the WAL
// that this timeline lacks. A standby that streams gets the history files from its upstream instead.
Result<void> PgController::Impl::put_own_wal_first(const ha::Task& task) {
  // A backup may need the newer timelines for its start.
  if (!task.own_wal_first || exists(options.data_dir + "/backup_label")) {
    show_archived_timelines();
    return {};
  }
  return write_unsynced(own_wal_first_path(), fmt::format("{:08X}", to_int(marks.newest())));
}

std::string PgController::Impl::own_wal_first_path() const {
  return fmt::format("{}/{}", options.data_dir, own_wal_first_file);
}

void PgController::Impl::show_archived_timelines() {
  ::unlink(own_wal_first_path().c_str());
}

// Returns the position at which the archive's newest timeline has left the timeline `own`. Zero: it does
// not descend from `own`. No value: the archive has no newer timeline, or does not answer.
boost::asio::awaitable<std::optional<Lsn>> PgController::Impl::archived_end_of(TimelineId own) {
  const auto newest = co_await newest_archived_history(after(own));
  if (newest.has_error()) co_return std::nullopt;
  const auto history = parse_timeline_history(newest->substr(newest->find('\n') + 1));
  // The mark of a skipped number has the position 0/1. If it is the last file, the next call has failed.
  if (history.empty() || history.back().end == Lsn{1}) co_return std::nullopt;
  const auto line = std::ranges::find(history, own, &TimelineEnd::timeline);
  co_return line == history.end() ? Lsn{} : line->end;
}

// For the leader of a demoted site that can't follow the external server. Lets this leader restore the
// archive's newest timeline only if that timeline has all WAL of this leader.
boost::asio::awaitable<void> PgController::Impl::keep_site_commits(ha::Task task, NodeView view) {
  // pg_wal may already have the history file. After a checkpoint, PostgreSQL refuses that timeline.
  checkpoints.start("checkpoint for the commits of this site");
  if (!view.problem.empty()) co_return;
  const auto end = co_await archived_end_of(view.timeline);
  if (end && *end >= view.replayed) {
    if (!view.replays) show_archived_timelines();
  } else if (const auto hidden = put_own_wal_first(task); hidden.has_error()) {
    log.warning("{}", hidden.error().text());
  }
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
  archive_hangs = archive_refused = false;
  const auto foreign = co_await foreign_timeline(task);
  co_await hide_new_timelines(task);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "start PostgreSQL");
  // A standby cluster may get all its WAL from the archive.
  const bool will_stream = task.upstream.remote && !task.upstream.conn_url.empty();
  const bool only_archive =
      dynamic.standby_cluster && !will_stream && (!wanted || wanted->conninfo.empty());
  // The same applies to a replica with the tag nostream.
  if (archive_hangs && !only_archive && !options.nostream) {
    log.warning(
        "the WAL archive does not answer: starting PostgreSQL without restore_command until its "
        "next start");
    more.emplace_back("--restore_command=");
  } else if (foreign != TimelineId{}) {
    log.warning(
        "the WAL archive has timeline {}, which this cluster has not begun. Check whether another "
        "cluster uses the same archive, or whether the store was restored from an older backup. "
        "PostgreSQL restores only older timelines until its next start",
        to_int(foreign));
    std::vector<NewFile> files(1);
    files[0].path = fmt::format("{}/{}", options.data_dir, foreign_history_file);
    // Only the promotion of a standby cluster reads the content: see unhide_timelines().
    // Before the store has recorded a demotion, the other site's timeline only looks foreign. So write a
    // text that equals no history file: the promotion then restores that timeline.
    if (task.own_wal_first && task.newest_timeline != TimelineId{}) {
      files[0].content = "hidden until the demotion\n";
    } else if (dynamic.standby_cluster) {
      const auto newest = co_await newest_archived_history(foreign);
      if (newest.has_value()) files[0].content = *newest;
    }
    const auto written =
        co_await writer.write(std::move(files), clock.now() + options.pg_ctl_timeout);
    if (written.has_error()) co_return written.error();
    more.push_back("--restore_command=" +
                   limited_restore_command(configuration.restore_command(), foreign));
  }
  if (const auto hidden = put_own_wal_first(task); hidden.has_error()) co_return hidden;
  const auto own = marks.newest();
  auto started = co_await start_server(false, wanted, task.timeout, std::move(more), only_replay);
  const bool called_off = co_await is_cancelled();
  if (started.has_value() || called_off || postmaster.live() || !postmaster.refused())
    co_return started;
  log.warning(
      "starting PostgreSQL without restore_command until its next start. Check whether another "
      "cluster uses the same WAL archive: {}",
      started.error().text());
  archive_refused = true;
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
