// Gets the rest of the other site's WAL before a standby leader is promoted.
#include <fmt/format.h>

#include <utility>

#include "impl.hpp"
#include "wal/restore_calls.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// Gets the WAL that this server lacks from the external server that the cluster has followed. The
// previous leader may have failed before it passed this WAL on. The time is limited, because the
// other site may be lost, or may still accept writes. True: the external server is a primary, so the
// archive has no more WAL. A standby may have lost its own upstream.
Async<bool> PgController::Impl::receive_rest(ha::Task task) {
  auto source =
      co_await others.furthest_host(task.upstream, observer.system_id(), clock.now() + 3s);
  if (source.has_error()) co_return source.error();
  task.upstream = std::move(*source);

  const auto state = co_await others.ask(task.upstream, clock.now() + 3s, false);
  if (state.has_error()) co_return state.error();
  if (state->system_id != observer.system_id())
    co_return Error(errc::conflict, "it has another cluster's data");

  const auto limit = answer_due(5s);
  for (bool asked = false;; asked = true) {
    const auto complete = co_await has_received(state->flush, limit);
    if (complete.has_error()) co_return complete.error();
    if (*complete) co_return !state->in_recovery;
    if (!asked) {
      const auto followed = co_await follow(task);
      if (followed.has_error()) co_return followed.error();
    }
    if (clock.now() >= limit)
      co_return Error(errc::timed_out,
                      "its WAL up to " + to_text(state->flush) + " did not arrive");
    // PostgreSQL connects to an upstream only after it has replayed the WAL that it has. The promotion
    // would also end the queries that hold up this replay. This call takes at least 0.1 s.
    const auto freed = co_await blocked_replay.free();
    if (freed.has_value()) continue;
    log.debug("{}", freed.error().text());
    if (!co_await sleep_until(clock, clock.now() + 10ms)) co_return Error(errc::cancelled);
  }
}

// Whether this standby has replayed all its WAL, and the archive lacks the segment with the next record.
// In a planned swap of sites, this one question saves many calls of a slow archive.
boost::asio::awaitable<bool> PgController::Impl::has_replayed_timeline() {
  const auto view = co_await observe_now(answer_due(5s));
  const auto control = read_control_file(options.data_dir);
  if (view.has_error() || control.has_error() || !view->running() || !view->problem.empty() ||
      view->replays || view->replay_paused || view->replayed < view->received)
    co_return false;
  const auto file = segment_name(view->timeline, view->replayed, control->wal_segment_size);
  const auto segment = co_await archive.open(file, Archive::question_limit);
  co_return segment.has_error() && segment.error().is(errc::not_found);
}

// Repeats a question for `timeline` that began at `asked_at`, because a failed call looks like a
// missing file.
boost::asio::awaitable<bool> PgController::Impl::is_archived_after_all(TimelineId timeline,
                                                                       TimePoint asked_at) {
  const bool slept = co_await sleep_until(clock, asked_at + 1s);
  if (!slept) co_return false;
  co_return co_await archive.has_timeline(timeline);
}

// False if the archive has no WAL that this standby lacks, or does not answer.
boost::asio::awaitable<bool> PgController::Impl::archive_may_have_more() {
  const auto began = clock.now();
  const auto& seen = observer.last();
  const auto own = seen->timeline;
  const TimelineId next{to_int(own) + 1};
  const auto hidden = first_hidden_by(seen->restore_command);
  // The server's start may have hidden the other site's later timelines together with a foreign one.
  if (hidden != TimelineId{}) {
    if (co_await archive.unhide_timelines(hidden, own)) co_return true;
  }

  const auto history = co_await archive.history_of(next, Archive::question_limit);
  if (history.has_value()) co_return true;
  if (history.error().is(errc::timed_out)) co_return false;
  if (!co_await has_replayed_timeline()) co_return true;
  co_return co_await is_archived_after_all(next, began);
}

// Whether this standby, on the timeline `own`, has replayed a commit that was made after `began`.
boost::asio::awaitable<bool> PgController::Impl::has_reached_present(TimelineId own,
                                                                     WallTime began) {
  const auto now = clock.now();
  // A commit in the future only shows that the clocks differ.
  const auto is_recent =
      fmt::format("SELECT pg_last_xact_replay_timestamp() BETWEEN to_timestamp({:.3f}) AND now()",
                  in_seconds(began.time_since_epoch()));
  const auto recent = co_await session.ask(is_recent, answer_due(5s));
  if (recent.has_error() || !recent->is_true(0, 0)) co_return false;

  // A commit of a lost site also looks recent if that site's clock was ahead. So do not trust it if the
  // archive has a newer timeline, which a promotion would not restore.
  const TimelineId next{to_int(own) + 1};
  if (co_await archive.has_timeline(next)) co_return false;
  const bool has_newer = co_await is_archived_after_all(next, now);
  co_return !has_newer;
}

// Ends a pause of the replay, and the queries that hold up the replay. The promotion would also end
// them, but too late. True: something held up the replay.
Async<bool> PgController::Impl::continue_replay(const NodeView* view) {
  if (!view->replay_paused) {
    if (!view->replays) co_return false;
    const auto freed = co_await blocked_replay.free();
    co_return freed.has_value() && *freed;
  }

  // If the server lacks parameters, PostgreSQL would end: see correct_parameters().
  const auto lacks = observer.lacks_parameters();
  if (lacks.has_error()) co_return lacks.error();

  const auto question = fmt::format("SELECT pg_wal_replay_resume() WHERE NOT ({})", *lacks);
  const auto resumed = co_await session.ask(question, answer_due(5s));
  if (resumed.has_error()) co_return resumed.error();
  if (!resumed->empty()) co_return true;

  const auto raised = co_await correct_parameters(false, clock.now() + options.pg_ctl_timeout);
  if (raised.has_error()) co_return raised.error();
  co_return true;
}

// Lets this standby restore the newer timelines in the other site's archive, which a promotion would
// ignore. PostgreSQL looks for them only every few seconds, and never while it waits for a silent
// upstream. Also restores the rest of the present timeline, because a promotion fails if this WAL
// raises a parameter: see correct_parameters(). Returns once the standby finds no more WAL.
Async<void> PgController::Impl::restore_rest() {
  // A replica that was elected after `promote-cluster` has lost its restore_command.
  if (configuration.regain_site_restore_command()) {
    const auto reloaded = co_await reload(false);
    if (reloaded.has_error()) co_return reloaded.error();
    const auto current = co_await observe_now(answer_due(5s));
    if (current.has_error()) co_return current.error();
    observer.note_view(*current);
  }

  const auto& seen = observer.last();
  if (!seen || !configuration.restores()) co_return Result<void>{};
  if (seen->restore_command.empty())
    co_return Error(errc::conflict, "PostgreSQL runs without restore_command");

  const auto began = clock.wall_now();
  if (!co_await archive_may_have_more()) co_return Result<void>{};
  if (archive.puts_own_wal_first()) {
    const LogPosition own{seen->timeline, seen->replayed};
    const auto left_at = co_await archive.end_of(own.timeline);
    if (!left_at || *left_at >= own.lsn) archive.show_timelines();
  }

  if (co_await is_cancelled()) co_return Error(errc::cancelled);
  ha::Task alone;
  alone.kind = ha::TaskKind::follow;

  const auto left = co_await follow(alone);
  if (left.has_error()) co_return left.error();
  say("restoring the rest of the archive");

  auto startup = startup_process_of(postmaster.pid()).pid;
  postmaster.wake_startup_process(startup);
  Lsn replayed{};
  ArchiveEnd end(clock.now());
  for (;;) {
    const auto view = co_await observe_now(answer_due(5s));
    if (view.has_error()) co_return view.error();
    if (view->replayed > replayed) {
      // The archive of a running site has no end.
      if (co_await has_reached_present(view->timeline, began))
        co_return Error(errc::conflict, "the other site still accepts writes");
      replayed = view->replayed;
      end = ArchiveEnd(clock.now());
    }
    const auto now = clock.now();
    const auto continued = co_await continue_replay(&*view);
    if (continued.has_error()) co_return continued.error();
    if (view->replay_paused && startup != startup_process_of(postmaster.pid()).pid) {
      // The restarted server replays from its last restartpoint. That counts as progress.
      startup = startup_process_of(postmaster.pid()).pid;
      replayed = Lsn{};
      end = ArchiveEnd(clock.now());
    }
    if (*continued) end.expect_replay();
    if (end.is_reached(startup, view->makes_progress, now)) {
      const auto left_at = co_await archive.end_of(view->timeline);
      if (!left_at) co_return Result<void>{};
      co_return Error(errc::conflict,
                      fmt::format("the promotion omits the archive's newest timeline, {}",
                                  *left_at < view->replayed ? "which lacks WAL of this server"
                                                            : "which PostgreSQL has not restored"));
    }
    if (end.stands_still(now)) co_return Error(errc::timed_out, "the replay stands still");
    if (!co_await sleep_until(clock, now + ArchiveEnd::step)) co_return Error(errc::cancelled);
  }
}

}  // namespace spilo::pg
