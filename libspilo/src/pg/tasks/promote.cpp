#include <fmt/format.h>
#include <unistd.h>

#include <csignal>
#include <utility>

#include "core/numbers.hpp"
#include "impl.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The SQL condition that the running server has a recovery target.
std::string has_target() {
  std::string condition = "false";
  for (const auto& [name, usual] : standby_targets())
    if (usual.empty()) condition += fmt::format(" OR current_setting('{}') <> ''", name);
  return condition;
}

}  // namespace

// If this standby has paused its replay because the last primary had, for example, a higher
// max_connections, PostgreSQL would end instead of being promoted. So it is restarted first, with
// the values of that primary. In a synchronous mode, a standby that ignores the agent's file is
// restarted, too: it would never use the names of its synchronous standbys.
// With `removes_target`, the restart also removes a recovery target, at which the promotion would end.
Async<void> PgController::Impl::correct_parameters(bool removes_target, TimePoint deadline) {
  const char* reason = "another program has started this standby with other settings";
  if (configuration.target().limits_server()) {
    // Do not ask the server: without its answer, the promotion would end at the target.
    reason = "this standby was started for a rescue at a recovery target";
  } else if (observer.other_file().empty() || !dynamic.synchronous_mode) {
    const auto lacks = observer.lacks_parameters();
    if (lacks.has_error()) co_return Result<void>{};  // the promotion itself shows whether it works
    const auto attempt = std::min(deadline, clock.now() + 2s);
    const auto query =
        fmt::format("SELECT {}, {}", *lacks, removes_target ? has_target() : "false");
    const auto found = co_await session.ask(query, attempt);
    if (found.has_error() || !(found->is_true(0, 0) || found->is_true(0, 1)))
      co_return Result<void>{};
    reason = found->is_true(0, 0)
                 ? "the last primary had other parameters than this standby was started with"
                 : "this standby was started with a recovery target";
  }
  co_return co_await restart_to_promote(reason, deadline);
}

// After an update of its packages, this server might lead without being able to archive, to serve a
// logical consumer or to run PL/pgSQL. It also needs a WAL receiver to fetch its last WAL.
Async<void> PgController::Impl::reload_libraries(Duration timeout) {
  // A restart would remove the recovery target of a backup or of a rescue.
  const auto& seen = observer.last();
  if (!seen || seen->recovers_backup || seen->replay_paused) co_return Result<void>{};
  const bool needed = co_await libraries.needs_restart_to_lead(answer_due());
  if (needed) co_await fitness.check(answer_due(2s));
  if (co_await is_cancelled()) co_return Error(errc::cancelled);
  // A restart brings no missing library back, and the server may not start without it.
  if (!needed || !fitness.lacks().empty()) co_return Result<void>{};
  co_return co_await restart_to_promote("this standby can't load a library of its updated packages",
                                        clock.now() + timeout);
}

Async<void> PgController::Impl::restart_to_promote(std::string reason, TimePoint deadline) {
  log.info("{}: restarting PostgreSQL before its promotion", reason);
  auto wanted = followed_now();
  // At its start, PostgreSQL chooses the archive's newest timeline, which may be another cluster's. So
  // keep the server's limit on the timelines.
  std::vector<std::string> more;
  const auto& seen = observer.last();
  if (seen && first_hidden_by(seen->restore_command) != TimelineId{})
    more.push_back("--restore_command=" + seen->restore_command);

  const auto own = seen ? seen->timeline : TimelineId{};
  const auto restarted = co_await restart_standby(wanted, deadline, std::move(more));
  const bool called_off = co_await is_cancelled();
  if (restarted.has_value() || called_off || postmaster.live() || !postmaster.refused() ||
      own == TimelineId{} || !configuration.keeps_site_restore_command())
    co_return restarted;

  // PostgreSQL refuses to start if that timeline does not continue its WAL. A standby leader still
  // needs the rest of its own timeline from the archive.
  log.warning("starting PostgreSQL without the archive's newer timelines: {}",
              restarted.error().text());
  marks.remove_above(own);

  std::vector<NewFile> files(1);
  files[0].path = fmt::format("{}/{}", options.data_dir, foreign_history_file);
  const auto written = co_await writer.write(std::move(files), deadline);
  if (written.has_error()) co_return written.error();

  std::vector<std::string> limited;
  limited.push_back("--restore_command=" + limited_restore_command(configuration.restore_command(),
                                                                   TimelineId{to_int(own) + 1}));

  const Duration left = deadline - clock.now();
  co_return co_await start_server(false, std::move(wanted), left, std::move(limited));
}

// PostgreSQL takes a damaged record for the end of its WAL, and completes the promotion there. The
// members with intact copies of the later commits would then be rewound. So the first attempt fails, and
// this node takes part in the next election only with its intact WAL.
Async<void> PgController::Impl::check_unreplayed_wal(TimePoint deadline) {
  const auto& seen = observer.last();
  if (!seen || seen->received <= seen->replayed) co_return Result<void>{};
  const LogPosition start{seen->timeline, seen->replayed};
  const auto received = seen->received;
  const auto intact = co_await own_log.find_damage(start, received, deadline);
  if (co_await is_cancelled()) co_return Error(errc::cancelled);
  if (intact.has_error() || *intact == Lsn{}) co_return Result<void>{};
  replay.note_damage(*intact, received);
  co_return Error(
      errc::command_failed,
      fmt::format("this server's WAL is damaged after {}. Check its disk", to_text(*intact)));
}

// A standby can fetch the history of a timeline before it has the WAL up to the beginning of that
// timeline. PostgreSQL would name that timeline as the parent of the new one. The new history would
// then claim WAL that this server lacks, and other members would not be rewound far enough. A
// restart removes the history file: see TimelineMarks::remove_unused().
Async<void> PgController::Impl::forget_unreached(TimelineId first_free, TimePoint deadline) {
  const auto& seen = observer.last();
  // A standby that still restores WAL from the archive may reach that timeline. A restart would also
  // remove the target of a backup's recovery.
  if (!seen || !seen->running() || seen->recovers_backup ||
      (seen->replays && configuration.restores()) || seen->last_lsn() == Lsn{} ||
      !marks.knows_unreached(first_free, seen->last_lsn()))
    co_return Result<void>{};

  log.info(
      "restarting PostgreSQL before its promotion: it has the history of a timeline, but none of "
      "its WAL");
  ha::Task alone;
  alone.newest_timeline = marks.newest();
  co_await archive.hide_new_timelines(alone);

  std::optional<Following> no_upstream = Following{};  // an upstream would send the history again
  // The archive may have the history file, too. Without an upstream, the restore_command in postgresql.conf
  // does not hide that file.
  std::vector<std::string> more;
  if (configuration.restores()) {
    const auto command = restore_command_for_standby(configuration.restore_command());
    more.push_back("--restore_command=" + command);
    observer.note_restore_command(command);  // see Archive::free_timeline()
  }
  co_return co_await restart_standby(std::move(no_upstream), deadline, std::move(more));
}

Async<void> PgController::Impl::restart_standby(std::optional<Following> wanted,
                                                TimePoint deadline,
                                                std::vector<std::string> more) {
  const auto stopped = co_await stop_server(ha::StopMode::fast, false, Duration{}, true);
  if (stopped.has_error()) co_return stopped.error();
  const Duration left = deadline - clock.now();
  co_return co_await start_server(false, std::move(wanted), left, std::move(more));
}

// Lets this standby get the last WAL of its upstream, by the stream or from the other site's archive.
// Fails only if it is cancelled.
Async<void> PgController::Impl::fetch_last_wal(ha::Task task) {
  bool may_lack_wal = task.upstream.remote;
  if (!task.upstream.conn_url.empty()) {
    const auto received = co_await receive_rest(task);
    if (received.has_value() && *received) may_lack_wal = false;
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "promote");
    if (received.has_error())
      log.warning("{} may have commits that this server lacks: {}",
                  task.upstream.name.str(),
                  received.error().text());
  }
  if (may_lack_wal) {
    const auto restored = co_await restore_rest();
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "promote");
    if (restored.has_error())
      log.warning("the archive may have commits that this server lacks: {}",
                  restored.error().text());
  }
  co_return Result<void>{};
}

// Restarts a standby that could not be promoted as it runs. May raise `task->timeline_min`.
Async<void> PgController::Impl::restart_before_promotion(ha::Task* task, TimePoint deadline) {
  const auto& seen = observer.last();
  // The election has usually just observed this server. Unless the server has got more WAL since, do
  // not delay the promotion by a question.
  const bool observed = task->upstream.conn_url.empty() && seen && seen->running() &&
                        seen->problem.empty() && clock.now() < seen->observed_at + 200ms;
  const bool limited = configuration.target().limits_server();
  if (!configuration.target().for_start().empty())
    co_return Error(errc::unavailable, "this replica has a recovery target: remove that setting");
  if (!observed || limited || seen->replay_paused || seen->replays ||
      !observer.other_file().empty()) {
    const auto raised = co_await correct_parameters(task->removes_target, deadline);
    if (raised.has_error()) co_return raised.error();
  }

  // The server may have got more of the other site's WAL since the last observation.
  bool current = !task->upstream.remote;
  if (!current) {
    const auto view = co_await observe_now(answer_due());
    current = view.has_value() && view->problem.empty();
    if (current) observer.note_view(*view);
  }

  if (current && task->timeline_min != TimelineId{}) {
    // The server may be on a newer timeline now. The other site might use the next number.
    if (task->upstream.remote)
      task->timeline_min = std::max(task->timeline_min, TimelineId{to_int(seen->timeline) + 2});
    const auto forgotten = co_await forget_unreached(task->timeline_min, deadline);
    if (forgotten.has_error()) co_return forgotten.error();
  }
  co_return Result<void>{};
}

// Sets synchronous_standby_names before the promotion: even the first commit of the new primary
// must wait for its standbys.
Async<void> PgController::Impl::set_first_sync_names(SyncNames names, TimePoint deadline) {
  auto followed = followed_now();
  const auto& seen = observer.last();
  // The reload would start a WAL receiver for the last leader, and the promotion would wait until
  // that receiver has failed.
  const bool lost_stream = seen && seen->running() && seen->problem.empty() && !seen->streaming;
  if (lost_stream && followed && !followed->conninfo.empty() &&
      !configuration.keeps_site_restore_command())
    followed = Following{.had_upstream = true};
  auto set = co_await sync_commits.set(names, std::move(followed), deadline);
  if (set.has_error()) {
    // A server that accepts no connections can't tell whether commits would wait for standbys. They
    // do so from the beginning if the server is started with these names. Do not rely on
    // postmaster.pid: after the crash of a backend it still says "ready".
    const bool starting = seen && seen->process == NodeView::Process::starting;
    const auto killed = starting ? postmaster.kill_now() : Result<void>();
    if (killed.has_error()) log.error("{}", killed.error().text());
  }
  co_return set;
}

Async<void> PgController::Impl::promote(ha::Task task) {
  const auto checked = co_await check_unreplayed_wal(answer_due(30s));
  if (checked.has_error()) co_return checked.error().in("promote");
  const Duration timeout = task.timeout > Duration{} ? task.timeout : options.pg_ctl_timeout;
  const auto reloaded = co_await reload_libraries(timeout);
  if (reloaded.has_error()) co_return reloaded.error().in("promote");
  const auto fetched = co_await fetch_last_wal(task);
  if (fetched.has_error()) co_return fetched.error();
  if (!options.pre_promote.empty()) {
    // The script gets up to 10 minutes, because it might have to fence another machine.
    auto ready = co_await run_script("pre_promote", options.pre_promote, 10min, false);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "promote");
    if (ready.has_error()) co_return ready.error();
  }

  const auto deadline = clock.now() + timeout;
  const auto restarted = co_await restart_before_promotion(&task, deadline);
  if (restarted.has_error()) co_return restarted.error().in("promote");

  const auto file = postmaster.live();
  if (!file) co_return Error(errc::unavailable, "promote: PostgreSQL is not running");
  postmaster.adopt(file->pid);
  postmaster.forget_status();  // the end of this task already leads to an observation
  say("promoting");
  if (task.sync_names.count > 0 || configuration.sync_names().count > 0) {
    const auto set = co_await set_first_sync_names(task.sync_names, deadline);
    if (set.has_error()) co_return set.error().in("promote");
  }

  const auto completed = co_await marks.complete_newest(deadline);
  if (completed.has_error()) co_return completed.error().in("promote");
  const auto lowest = std::max(task.timeline_min, marks.above_standby());
  const auto free = co_await archive.free_timeline(lowest, observer.last());
  if (free != lowest) task.timeline_min = free;

  Result<void> possible;
  if (task.timeline_min != TimelineId{})
    possible = co_await marks.take_lower(task.timeline_min, deadline);

  const auto attempt = std::min(deadline, clock.now() + 2s);
  auto taken = co_await session.take(attempt);
  if (co_await is_cancelled()) possible = Error(errc::cancelled, "promote");
  if (possible.has_value()) possible = may_write("promote");
  if (possible.has_error()) {
    // The server stays a standby. If the next leader is on a timeline that has a mark here, this
    // server would not fetch the history of that timeline, and could not follow.
    if (task.timeline_min != TimelineId{}) co_await marks.give_back(clock.now() + 5s);
    co_return possible.error();
  }

  const auto first_free = std::max(task.timeline_min, marks.above_standby());
  marks.note_promotion(first_free);
  auto promoted = co_await ask_for_promotion(*file, std::move(taken), deadline);
  if (promoted.has_value()) promoted = co_await marks.check_new(first_free);
  if (promoted.has_error()) {
    co_await end_failed_promotion(promoted.error());
    co_return promoted.error();
  }

  co_await finish_promotion(task.others_may_be_ahead);
  co_return Result<void>{};
}

// A promotion can't be cancelled after the request. It might complete at any time, even when
// another node is already the leader. So end the server. After its next start it is a replica,
// even if it has been a primary for a moment.
boost::asio::awaitable<void> PgController::Impl::end_failed_promotion(Error failure) {
  log.warning("{}; ending PostgreSQL, or it would become a primary later", failure.text());
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) log.error("{}", killed.error().text());
  // First write standby.signal, which shows whether the disk answers. Then remove the history files
  // that take_lower() wrote for timelines that do not exist. Otherwise the server would try to
  // follow the last one at its next start. Do not leave this to the agent's next start of the
  // server: an administrator might start it first.
  auto signals = standby_signal(options.data_dir, true);
  const auto demoted = co_await writer.write(std::move(signals), clock.now() + 5s);
  if (demoted.has_error()) log.error("{}", demoted.error().text());
  if (killed.has_value() && demoted.has_value()) marks.remove_topmost();
  // If the disk has not answered, or this agent ends while it waits, the next observation finds
  // the note of this promotion, and checks the timeline again.
  if (killed.has_value() && demoted.has_value()) marks.forget_promotion();
}

// The steps after the server has become the primary. A failure here does not fail the promotion.
boost::asio::awaitable<void> PgController::Impl::finish_promotion(bool others_may_be_ahead) {
  marks.forget_promotion();
  configuration.forget_following();
  // If a standby has both signal files, PostgreSQL removes only standby.signal. The agent would take
  // this primary's data for a backup after the next crash.
  if (exists(options.data_dir + "/recovery.signal")) {
    auto signals = standby_signal(options.data_dir, false);
    const auto removed = co_await writer.write(std::move(signals), clock.now() + 5s);
    if (removed.has_error()) log.warning("after the promotion: {}", removed.error().text());
  }
  // A standby with more WAL of the old timeline reports its own position as flushed, and no commit
  // before that position waits any more. This agent's members do not connect then, but Patroni's do.
  // The position can only be in the segment in which our timeline began. So leave this segment.
  if (others_may_be_ahead) {
    const auto left = co_await session.ask("SELECT pg_switch_wal()", answer_due(5s));
    if (left.has_error()) log.warning("after the promotion: {}", left.error().text());
  }
  if (programs.major() >= 18 && !dynamic.logical_slots.empty())
    co_await slots.restart_idle_time(dynamic.logical_slots);
  if (configuration.drop_site_restore_command() || configuration.settings().depends_on_role) {
    const auto reloaded = co_await reload(false);
    if (reloaded.has_error()) log.warning("after the promotion: {}", reloaded.error().text());
  }
  slots.end_moves();
  // pg_rewind on other nodes needs the new timeline in the control file, where a checkpoint writes
  // it.
  if (dynamic.synchronous_mode)
    background.spawn(checkpoint_after_standbys(), "checkpoint after promotion");
  else
    checkpoints.start("checkpoint after promotion");
}

// During a fast checkpoint PostgreSQL does not read its configuration. With a large cache, such a
// checkpoint takes minutes. During this time commits could not begin to wait for a standby, and if
// the primary failed, no standby could be elected. So the checkpoint begins once the synchronous
// standbys are set, or after a limited time.
Async<void> PgController::Impl::checkpoint_after_standbys() {
  const auto before = sync_commits.changes();
  const auto limit = answer_due(5s);
  while (sync_commits.changes() == before && clock.now() < limit)
    if (!co_await sleep_until(clock, clock.now() + 20ms)) co_return Error(errc::cancelled);
  checkpoints.start("checkpoint after promotion");
  co_return Result<void>{};
}

// Returns the id of the startup process, which ends the recovery. Zero: the server is a primary.
Async<pid_t> PgController::Impl::request_promotion(Connection* connection, TimePoint deadline) {
  const auto answer = co_await connection->query(
      "SELECT pg_promote(false), (SELECT pid FROM pg_stat_activity WHERE backend_type = "
      "'startup')",
      deadline);
  pid_t startup = 0;
  if (answer.has_value()) startup = first_number<pid_t>(answer->text(0, 1));
  // 55000: "recovery is not in progress".
  if (answer.has_error() && connection->sqlstate() != "55000") co_return answer.error();
  co_return startup;
}

Async<void> PgController::Impl::ask_for_promotion(PostmasterFile file,
                                                  Result<std::unique_ptr<Connection>> taken,
                                                  TimePoint deadline) {
  std::unique_ptr<Connection> connection;
  bool asked = false;
  pid_t startup = 0;
  if (taken.has_value()) {
    connection = std::move(*taken);
    const auto attempt = std::min(deadline, clock.now() + 2s);
    const auto answer = co_await request_promotion(connection.get(), attempt);
    asked = answer.has_value();
    if (asked) startup = *answer;
    if (!asked) log.warning("pg_promote: {}", answer.error().text());
  } else {
    log.warning("promote without a connection: {}", taken.error().text());
  }
  if (!asked) {
    // The first request may have taken some time, so check the lease again.
    const auto allowed = may_write("promote");
    if (allowed.has_error()) co_return allowed.error();
    // Do the same as `pg_ctl promote`: create the file "promote" and send SIGUSR1.
    const auto written = write_unsynced(options.data_dir + "/promote", "");
    if (written.has_error()) co_return written.error();
    if (!postmaster.signal(file.pid, SIGUSR1))
      co_return Error(errc::unavailable, "promote: the postmaster is gone");
  }
  co_return co_await wait_promoted(std::move(connection), startup, deadline);
}

Async<void> PgController::Impl::wait_promoted(std::unique_ptr<Connection> connection,
                                              pid_t startup,
                                              TimePoint deadline) {
  Duration pause = 1ms;
  // If the startup process overlooks the request for a promotion, it does so immediately. So it
  // gets the first signal soon. After that the intervals grow, because each signal disturbs a long
  // replay.
  Duration until_wake = 3ms;
  auto wake_at = clock.now() + until_wake;
  constexpr Duration blocked = 100ms;  // most queries that hold up the replay end sooner

  const auto& seen = observer.last();
  auto unblock_at = clock.now() + (seen && seen->replays ? Duration{} : blocked);
  // Each progress of the replay extends the deadline of the promotion. Ending the server would not
  // help: after a restart it would have even more WAL to replay. The leader's lease still limits
  // the whole wait.
  const auto patience = deadline - clock.now();
  // After the replay, the server asks the archive for several files. That also extends the deadline
  // of the promotion, but by no more than 15 minutes in all.
  const auto latest = clock.now() + 15min;
  std::string replayed;
  std::vector<pid_t> restoring;
  Duration restore_limit = 30s;
  for (;;) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "promote");
    const auto file = postmaster.live();
    if (!file)
      co_return Error(errc::command_failed,
                      "PostgreSQL ended while it was being promoted. Its log has the reason");
    const auto attempt = std::min(deadline, clock.now() + 2s);
    if (!connection || !connection->usable()) {
      auto taken = co_await session.take(attempt);
      if (taken.has_value()) {
        connection = std::move(*taken);
        // If the kernel kills one process of PostgreSQL for lack of memory, PostgreSQL restarts all
        // others, and forgets the request. So repeat it on each new connection.
        const auto allowed = may_write("promote");
        if (allowed.has_error()) co_return allowed.error();
        const auto asked = co_await request_promotion(connection.get(), attempt);
        if (asked.has_value()) startup = *asked;
      }
    }
    bool done = false;
    if (connection && connection->usable()) {
      const auto answer = co_await connection->query(
          "SELECT pg_is_in_recovery(), pg_last_wal_replay_lsn()", attempt);
      done = answer.has_value() && answer->text(0, 0) == "f";
      if (answer.has_value() && answer->text(0, 1) != replayed) {
        replayed = answer->text(0, 1);
        deadline = clock.now() + patience;
      }
    } else {
      const auto control = read_control_file(options.data_dir);
      done = control.has_value() && control->state == "in production";
    }
    if (done) {
      session.give_back(std::move(connection));
      co_return Result<void>{};
    }
    if (startup == 0) startup = startup_process_of(file->pid).pid;
    // PostgreSQL asks for a few more files. Wait less for them if the archive does not answer.
    if (archive.end_slow_restore(startup, restore_limit)) restore_limit = 2s;
    if (connection && connection->usable() && clock.now() >= unblock_at) {
      const auto unblocked =
          co_await blocked_replay.end_blocking_sessions(connection.get(), attempt);
      if (unblocked.has_error()) log.debug("promote: {}", unblocked.error().text());
      if (unblocked.has_error() || !*unblocked) unblock_at = clock.now() + blocked;
    } else if (clock.now() >= unblock_at) {
      blocked_replay.end_sessions_unasked(file->pid);
      unblock_at = clock.now() + 10 * blocked;
    }
    if (clock.now() >= deadline && clock.now() < latest) {
      // The only child of a startup process is restore_command. Each new one extends the deadline of
      // the promotion once. A process that hangs does not extend the deadline again.
      const auto command = children_of(startup);
      if (!command.empty() && command != restoring)
        deadline = std::min(latest, clock.now() + patience);
      restoring = command;
    }
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out, "promote: PostgreSQL is still in recovery");
    if (clock.now() >= wake_at) {
      postmaster.wake_startup_process(startup);
      until_wake *= 2;
      wake_at = clock.now() + until_wake;
    }
    co_await sleep_until(clock, clock.now() + pause);
    pause = std::min<Duration>(pause * 2, 10ms);
  }
}

}  // namespace spilo::pg
