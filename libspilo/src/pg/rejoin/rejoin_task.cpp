#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "base/warn_of.hpp"
#include "impl.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Whether this standby has nothing to replay, and gets no WAL.
bool is_idle(const NodeView& view) {
  return view.problem.empty() && !view.streaming && !view.replays && !view.replay_paused;
}

// PostgreSQL has no time limit for its connection to the upstream. Keepalives do not help if a proxy
// answers them. A slow name service or Kerberos server can delay a connection by a minute.
bool end_old_receiver(pid_t postmaster, TimePoint now) {
  if (has_streaming_receiver(postmaster)) return false;
  const auto receiver = wal_receiver_of(postmaster).pid;
  return receiver != 0 && start_of(receiver) < now - 2min && ::kill(receiver, SIGTERM) == 0;
}

// Whether pg_rewind has changed these data, and their recovery has not made them consistent yet.
// PostgreSQL renames backup_label when this recovery begins.
bool needs_wal_after_rewind(const std::string& data_dir, const ControlData& control) {
  auto label = read_file(data_dir + "/backup_label");
  if (label.has_error() && control.backup_start != Lsn{})
    label = read_file(data_dir + "/backup_label.old");
  return label.has_value() && label->find("BACKUP METHOD: pg_rewind") != std::string::npos;
}

}  // namespace

Async<bool> PgController::Impl::must_stop(ha::Task task, const NodeView* live) {
  const bool unmatched = !task.upstream.remote && !follows(task.upstream);
  if (unmatched && live != nullptr && live->replays && task.synchronous) {
    const auto freed = co_await free_replay();  // the next attempt compares the histories
    if (freed.has_error()) co_return freed.error();
  }
  // A replica with the tag nostream seems to replay during each call of restore_command. It gets no upstream,
  // so it need not know the end of its WAL.
  if (unmatched && (live == nullptr || !live->problem.empty() || (live->replays && task.follow)))
    co_return Error(errc::unavailable, "rejoin: the WAL position of this server is not known yet");
  auto facts = co_await rejoin_facts(task, live);
  if (facts.has_error()) co_return facts.error().in("rejoin");
  const bool promotes = facts->upstream_in_recovery && !facts->standby_cluster;
  if (unmatched && (!facts->upstream_problem.empty() || promotes))
    co_return Error(errc::unavailable,
                    fmt::format("rejoin: the timeline history of {} is not known yet {}",
                                task.upstream.name.str(),
                                facts->upstream_problem));
  // Until this server has replayed all its WAL, it may have more than the comparison shows.
  const bool incomplete = task.upstream.remote && live != nullptr && live->replays;
  const Error still_replays(errc::unavailable, "rejoin: this server still replays its own WAL");
  if (task.upstream.own_history) {
    if (!facts->upstream_problem.empty())
      co_return Error(errc::unavailable, "rejoin: " + facts->upstream_problem);
    GiveWayFacts histories = give_way_facts(*facts);
    const auto way = co_await giving_way.decide(task.upstream, histories);
    if (way.has_error()) co_return way.error();
    if (*way == GiveWay::same)
      co_return Error(errc::conflict, decide_give_way(histories, task.upstream.name.str()).why);
    // The rest of our WAL may have commits that the external server lacks.
    if ((*way == GiveWay::parted || *way == GiveWay::follow) && incomplete) co_return still_replays;
    if (*way == GiveWay::parted) co_return true;
    if (*way == GiveWay::follow) {
      if (live != nullptr && !live->streaming && other_file.empty() && follows(task.upstream)) {
        const bool changed = co_await connection_changed(task.upstream);
        if (!changed) co_return co_await repair_stream(task, live, &*facts);
      }
      co_return co_await must_stop_to_follow(task);
    }
    // Wait for the external server's promotion. Another server of its site may be promoted instead.
    if (live != nullptr && configuration.restores()) co_await keep_site_commits(task, *live);
    co_return false;
  }
  const auto decision = decide_rejoin(*facts);
  if (decision.step == RejoinStep::refuse)
    co_return Error(errc::command_failed, "rejoin: " + decision.why);
  if (decision.step == RejoinStep::keep) {
    // Disconnect from the external server. If it is still on our timeline, its log soon reaches
    // beyond ours, and this server would then write it over its own WAL.
    ha::Task alone;
    alone.kind = ha::TaskKind::follow;
    if (task.upstream.remote) {
      const auto left = co_await follow(alone);
      if (left.has_error()) co_return left.error();
    }
    co_return Error(errc::conflict, decision.why);
  }
  if (decision.step != RejoinStep::follow && incomplete) co_return still_replays;
  if (decision.step != RejoinStep::follow) co_return true;
  // PostgreSQL asks the new timeline for the rest of an incomplete record, even after a restart. The
  // upstream refuses that until it has as much WAL. So stop the server, and remove this record.
  if (replay.waits_at_end_of(live, facts->upstream_history) != TimelineId{}) co_return true;
  // Once the upstream has as much WAL, this standby would skip the first segment of the new timeline,
  // and would confirm the commits in that segment. So remove the record before the first connection.
  if (unmatched && task.follow &&
      has_split_record(options.data_dir, facts->local, facts->upstream_history, live->replayed))
    co_return true;
  // A standby leader that accepts no connections does not tell its position. If it stays on an older
  // timeline, stop it: its files then show whether it has WAL that the external server lacks.
  // Do this rarely, so that the steps below can find other causes.
  if (live == nullptr && task.upstream.remote && seen && !seen->running()) {
    if (has_streaming_receiver(postmaster.pid())) co_return false;
    const auto line = std::max(facts->local.timeline, facts->local.min_recovery_timeline);
    if (seen->has_started() && facts->upstream_timeline > line && clock.now() >= next_blind_stop) {
      next_blind_stop = clock.now() + 2min;
      co_return true;
    }
  }
  if (unmatched) {
    log.info("rejoin {}: {}: {}", task.upstream.name.str(), to_text(decision.step), decision.why);
    if (!task.follow) co_return false;  // a replica with the tag nostream gets no upstream
    co_return co_await must_stop_to_follow(task);
  }
  // Stop the standby if the upstream has removed WAL that the standby needs. It can't follow
  // without a repair.
  if (wal_gone && !task.upstream.remote && facts->upstream_problem.empty()) co_return true;
  // If the archive did not answer at the server's start, the server does not use it until it is
  // started again.
  if (needs_archive && !archive_refused && live != nullptr && live->restore_command.empty()) {
    co_await is_archived(live->timeline);
    if (!archive_hangs) co_return true;
  }
  // The same applies if its start has hidden the number of the timeline on which it is now.
  const auto hidden = live != nullptr ? first_hidden_by(live->restore_command) : TimelineId{};
  if (needs_archive && hidden != TimelineId{} && live->timeline >= hidden) co_return true;
  const bool changed = co_await connection_changed(task.upstream);
  if (changed) co_return co_await must_stop_to_follow(task);
  // PostgreSQL connects again only after it has replayed the WAL that it has. If a query holds up the
  // replay, perhaps for hours, no commit can wait for this standby meanwhile.
  if (task.synchronous) {
    const auto freed = co_await free_replay();
    if (freed.has_error()) co_return freed.error();
    if (*freed) co_return false;
  }
  if (live != nullptr && live->replays_own_log) co_return false;  // it has not tried to stream yet
  // For data from before a loss of the store, only the histories may have been in doubt. The same
  // applies to a former standby leader that had refused to follow the external server.
  const bool follows_member = dynamic.standby_cluster && !task.upstream.remote;
  if (live != nullptr && live->streaming && (task.from_before_loss || follows_member))
    co_return false;
  // A standby can choose a timeline as its target before it has reached that timeline. If the next
  // leader has not continued that timeline, PostgreSQL refuses the leader's. A restart removes the
  // history file: see TimelineMarks::remove_unused().
  const bool waits = live != nullptr && !live->streaming && !live->replays && !needs_archive;
  const bool restarted =
      restarted_for == facts->upstream_timeline && restart_of != postmaster.pid();
  if (waits && !task.upstream.remote && !restarted &&
      marks.knows_abandoned(facts->upstream_history, facts->upstream_timeline)) {
    // Restart only once, because each start may restore the history file from the archive again.
    restarted_for = facts->upstream_timeline;
    restart_of = postmaster.pid();
    log.info("restarting PostgreSQL: it follows a timeline that {} has not continued",
             task.upstream.name.str());
    co_return true;
  }
  co_return co_await repair_stream(task, live, &*facts);
}

// True if the upstream had no slot for this server until now, if the account for replication has
// changed, or if another host of the external server is a primary now.
boost::asio::awaitable<bool> PgController::Impl::connection_changed(ha::Upstream upstream) {
  const auto now = followed_now();
  const auto wanted = co_await following(std::move(upstream));
  co_return wanted.has_value() && now &&
      (wanted->conninfo != now->conninfo || wanted->slot != now->slot);
}

// For a standby that can follow its upstream, but does not stream. True: the standby must stop.
Async<bool> PgController::Impl::repair_stream(ha::Task task,
                                              const NodeView* live,
                                              const RejoinFacts* facts) {
  const auto now = followed_now();
  // If the upstream has removed the next WAL, it refuses each connection. Then none of them hangs.
  if (live != nullptr && is_idle(*live) && !needs_archive &&
      end_old_receiver(postmaster.pid(), clock.now())) {
    log.warning("the connection to {} hangs: connecting again", task.upstream.name.str());
    co_return false;
  }
  const bool paused = live != nullptr && live->replay_paused;
  const bool unusable = task.upstream.remote && !facts->upstream_problem.empty();
  // A position on an older timeline can be higher than ours.
  const bool lags =
      (task.upstream.remote || dynamic.standby_cluster) && live != nullptr &&
      facts->upstream_problem.empty() &&
      (facts->upstream_flush < live->last_lsn() || facts->upstream_timeline < live->timeline);
  // An unused slot makes the external server keep all WAL. So give up only a slot that may be the cause.
  bool keeps_slot =
      !task.upstream.remote || !now || now->slot.empty() || unusable || lags || paused;
  if (!keeps_slot) {
    // The other site's agent drops a slot that its configuration does not list, and will do so again.
    if (!slot_was_missing) keeps_slot = co_await others.has_free_slot(task.upstream, now->slot);
    if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin");
    if (has_streaming_receiver(postmaster.pid())) co_return false;
  }
  if (keeps_slot) {
    co_await hide_new_timelines(task);  // it may have to follow the newest one in the archive
    // Only the archive has the WAL that this server needs, so let a slow one finish.
    Duration patience = 30s;
    if (needs_archive) patience = 5min;
    leave_archive(startup_process_of(postmaster.pid()).pid, patience);
    if (unusable) co_return Error(errc::unavailable, facts->upstream_problem);
    if (lags)
      co_return Error(errc::unavailable,
                      fmt::format("{} lacks WAL of this server. This server streams again "
                                  "when that server has caught up",
                                  task.upstream.name.str()));
    // PostgreSQL connects to an upstream only after it has replayed the WAL that it has.
    if (paused)
      co_return Error(errc::unavailable,
                      "the replay is paused on this server, so PostgreSQL does not connect. If a "
                      "person has paused the replay, run `SELECT pg_wal_replay_resume()` here. If "
                      "the replay has reached a recovery target, run `spiloctl restart` instead");
    auto why = server_log.last_words_of_receiver();
    // On a full disk, PostgreSQL may be unable to log the cause.
    if (why.empty() && live != nullptr && live->disk_low)
      co_return Error(errc::unavailable,
                      fmt::format("this server does not stream from {}, and its disk is almost "
                                  "full. Free some space there",
                                  task.upstream.name.str()));
    if (why.empty())
      why =
          "it still restores from its archive or waits for recovery_min_apply_delay, or "
          "PostgreSQL's log here says why";
    co_return Error(errc::unavailable,
                    fmt::format("{} can be followed, but this server does not stream from it: {}. "
                                "If its WAL is lost, `spiloctl reinit {} {}` copies it anew",
                                task.upstream.name.str(),
                                why,
                                options.scope.str(),
                                options.name.str()));
  }
  log.warning(
      "{} can be followed, but sends nothing: streaming without the slot {}, which may be invalid "
      "or used by another server",
      task.upstream.name.str(),
      now->slot);
  without_remote_slot = true;
  co_return co_await must_stop_to_follow(task);
}

Async<bool> PgController::Impl::must_stop_to_follow(ha::Task task) {
  if (!other_file.empty()) co_return true;  // the server would not read its new upstream
  const auto followed = co_await follow(std::move(task));
  if (followed.has_error()) co_return followed.error();
  co_return false;
}

// Starts the server, or lets the running server follow, only if it is on the upstream's timeline. On
// an older timeline, the server might have WAL that is not in the upstream's history. It could then
// confirm commits of the upstream that it lacks.
Async<void> PgController::Impl::rejoin_unchanged(ha::Task task) {
  Result<NodeView> seen = Error(errc::unavailable);
  const NodeView* live = nullptr;
  if (postmaster.live()) {
    seen = co_await observe_now(answer_due());
    if (seen.has_error()) co_return seen.error().in("rejoin");
    if (!seen->running() || !seen->problem.empty() || seen->replays)
      co_return Error(errc::unavailable,
                      "rejoin: the WAL position of this server is not known yet");
    live = &*seen;
  }
  const auto facts = co_await rejoin_facts(task, live);
  if (facts.has_error()) co_return facts.error().in("rejoin");
  if (!facts->upstream_problem.empty())
    co_return Error(errc::unavailable, "rejoin: " + facts->upstream_problem);
  const auto decision = decide_rejoin(*facts);
  const auto timeline = std::max(facts->local.timeline, facts->local.min_recovery_timeline);
  // errc::conflict would mean that this server has data that the upstream lacks.
  if (decision.step != RejoinStep::follow || facts->upstream_timeline != timeline)
    co_return Error(decision.step == RejoinStep::keep ? errc::conflict : errc::unavailable,
                    "rejoin: this server can't continue without a repair: " + decision.why);
  co_return co_await start(std::move(task));
}

// For a standby whose external server does not answer: only the archive can have newer WAL now. Returns
// true if the standby was started without the archive, and the archive answers again. A server that keeps
// its own history must not use the archive.
boost::asio::awaitable<bool> PgController::Impl::needs_restart_for_archive(ha::Task task) {
  if (!task.upstream.remote || task.upstream.own_history || task.force || archive_refused ||
      !follows(task.upstream) || !seen || !seen->lacks_archive || !seen->restore_command.empty() ||
      seen->streaming || seen->replay_paused)
    co_return false;
  co_await is_archived(seen->timeline);
  const bool called_off = co_await cancelled();
  co_return !archive_hangs && !called_off;
}

Async<void> PgController::Impl::rejoin(ha::Task task) {
  // A standby cluster without `host` has no server to compare with. So only `reinit --force` replaces
  // the data of its leader, by a program in create_replica_methods.
  if (task.upstream.conn_url.empty() && task.upstream.remote && task.force && !task.keeps_wal)
    co_return co_await clone(std::move(task));
  if (task.upstream.conn_url.empty())
    co_return Error(errc::invalid_argument, "rejoin needs an upstream");
  wal_gone = needs_archive = cannot_replay = archive_hangs = false;
  // The first question of a running standby chooses the host. So a lost site delays this task only once.
  const bool runs_as_standby = postmaster.live() && postmaster.is_standby();
  if (!runs_as_standby || task.force || task.unchanged)
    task.upstream = co_await others.choose_host(task.upstream);
  if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin");
  if (task.unchanged) co_return co_await rejoin_unchanged(std::move(task));
  if (task.force && task.upstream.remote) {
    const auto allowed = co_await may_copy_outside(task);
    if (allowed.has_error()) co_return allowed.error();
  }
  Result<NodeView> seen = Error(errc::unavailable);
  const NodeView* live = nullptr;
  if (postmaster.live()) {
    if (postmaster.is_standby()) {
      const auto earlier = this->seen;
      const bool risks_commits =
          task.upstream.own_history && configuration.restores() && earlier && earlier->running();
      // Do not stop a standby if its upstream can't be reached: there would be no server to compare
      // with or to copy from. Clients read from the standby, and it might soon have to become the
      // leader.
      const auto due = answer_due(task.upstream.remote ? Duration(5s) : Duration());
      const auto answers = co_await others.ask(task.upstream, due);
      // Do not return errc::timed_out: callers take it to mean that a server is slow to start.
      if (answers.has_error()) {
        if (risks_commits) co_await keep_site_commits(task, *earlier);
        co_await hide_new_timelines(task);  // it may have to follow the newest one in the archive
        const bool restarts = co_await needs_restart_for_archive(task);
        if (restarts) {
          log.info("restarting PostgreSQL, so that it restores from the archive again");
          co_return co_await restart(std::move(task));
        }
        co_return Error(errc::unavailable, "rejoin: " + answers.error().detail());
      }
      task.upstream.conn_url = answers->conn_url;
      seen = co_await observe_now(answer_due());
      if (seen.has_value() && seen->running()) live = &*seen;
      // A standby that waits for WAL asks for it twice a second. An observation at such a moment
      // misses the wait, so use the observation from before this task.
      if (seen.has_value() && live == nullptr && !seen->has_started() && earlier &&
          earlier->waits_for_primary && earlier->postmaster_pid == seen->postmaster_pid &&
          !has_streaming_receiver(seen->postmaster_pid))
        *seen = *earlier;
      const bool starting = seen.has_value() && seen->process == NodeView::Process::starting;
      if (starting && !task.force && !task.upstream.remote && follows(task.upstream)) {
        wal_gone = co_await lacks_wal_to_start(task.upstream, seen->received);
        if (!wal_gone) {
          auto why = server_log.last_words_of_receiver();
          if (!why.empty()) why.insert(0, ". Its WAL receiver last said: ");
          co_return Error(errc::unavailable, "rejoin: this server needs more WAL to start" + why);
        }
      }
      // Read the server's log before the server is stopped. Afterwards its last lines are about the
      // shutdown.
      if (live != nullptr && live->problem.empty())
        co_await find_stream_problem(task.upstream, live);
      if (!task.force) {
        const auto needed = co_await must_stop(task, live);
        if (needed.has_error() && risks_commits) co_await keep_site_commits(task, *earlier);
        if (needed.has_error()) co_return needed.error();
        if (!*needed) co_return Result<void>{};
      }
    }
    auto stopped = co_await stop_server(ha::StopMode::fast, false, task.timeout);
    if (stopped.has_error() && !stopped.error().is(errc::timed_out)) co_return stopped.error();
    if (stopped.has_error()) {
      auto killed = co_await stop_server(ha::StopMode::immediate, false, task.timeout);
      if (killed.has_error()) co_return killed.error();
    }
  }
  postmaster.ended(postmaster.pid());
  if (data.mixed_files()) end_writers_of(options.data_dir);
  // Make a full copy only if the control file does not exist. If the file just can't be read now, a
  // copy would replace good data.
  const auto present = read_control_file(options.data_dir);
  if (present.has_error() && present.error().is(errc::not_found)) co_return co_await clone(task);
  if (!wal_gone && !task.force && !task.upstream.remote)
    wal_gone = co_await lacks_wal_to_start(task.upstream, Lsn{});
  for (int round = 0; round < 3; ++round) {
    if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin");
    say("comparing our history with " + task.upstream.name.str());
    auto facts = co_await rejoin_facts(task, live);
    if (facts.has_error()) co_return facts.error().in("rejoin");
    auto decision = decide_rejoin(*facts);
    const bool own_history = task.upstream.remote && !task.force && !facts->unfinished_rewind &&
                             (task.upstream.own_history || !facts->local.was_in_recovery());
    // The control file of a crashed primary shows only its last checkpoint. Its commits can be counted
    // only after its recovery.
    const bool crashed =
        !facts->local.was_in_recovery() && !facts->local.clean() && !facts->is_backup;
    const bool replaces =
        decision.step == RejoinStep::refuse || decision.step == RejoinStep::full_copy;
    if (own_history && crashed && replaces && facts->local.system_id == facts->upstream_system_id)
      decision.step = RejoinStep::recover_first;
    if (own_history && decision.step != RejoinStep::recover_first) {
      const bool unknown = !facts->upstream_problem.empty();
      Result<GiveWay> way = GiveWay::lags;
      GiveWayFacts histories = give_way_facts(*facts);
      if (!unknown) way = co_await giving_way.decide(task.upstream, histories);
      // Clients can read from this server until an operator decides.
      if (way.has_error() && way.error().is(errc::conflict)) {
        const RejoinDecision kept{RejoinStep::keep, way.error().detail()};
        co_return co_await start_with_own_history(task, kept);
      }
      if (way.has_error()) co_return way.error().in("rejoin");
      // Until the external server is promoted, this server only serves reads and does not follow
      // it.
      if (*way == GiveWay::stands_by || *way == GiveWay::lags) task.follow = false;
      // The stream would overwrite the last WAL segment of this standby. So start it without an upstream:
      // must_stop() compares the end of its WAL after the replay. An inconsistent copy needs the stream.
      if (facts->end_unknown && facts->local.backup_start == Lsn{}) task.follow = false;
      facts->copy_allowed = *way == GiveWay::parted && !facts->end_unknown &&
                            configuration.settings().copy_on_diverged_timelines;
      // What would be removed has no commits, or an operator has accepted the loss.
      if (*way == GiveWay::parted && !facts->end_unknown) {
        facts->removable.reset();
        facts->losses.clear();
      }
      decision = decide_rejoin(*facts);
      decision.may_copy = facts->copy_allowed;
    }
    log.info("rejoin {}: {}: {}", task.upstream.name.str(), to_text(decision.step), decision.why);
    // Without the external server's WAL, a rewound server would never finish its start, and could not lead.
    if (task.upstream.remote && !own_history && decision.step == RejoinStep::follow &&
        needs_wal_after_rewind(options.data_dir, facts->local))
      task.follow = true;
    // In synchronous mode, commits can wait for this server as soon as it streams. So if the
    // upstream does not answer, do not connect to it yet. First the histories must be compared. The
    // same applies during its promotion: the new timeline may begin before the end of our WAL.
    const bool silent = !facts->upstream_problem.empty() && !task.upstream.remote;
    const bool promotes = task.synchronous && live == nullptr && facts->upstream_in_recovery;
    // The stream would overwrite the last WAL segment of data from before a loss of the store.
    const bool before_loss = facts->from_before_loss && facts->was_member && !facts->losses.empty();
    if ((silent && (dynamic.synchronous_mode || before_loss)) || promotes) task.follow = false;
    if (decision.step == RejoinStep::trim) {
      const auto trimmed = trim_log(options.data_dir, facts->local, facts->upstream_history);
      if (trimmed.has_error()) co_return trimmed.error().in("rejoin");
      decision.step = RejoinStep::follow;
    }
    // Write the compared history now, because the upstream may not answer in hide_new_timelines().
    if (decision.step == RejoinStep::follow && !silent && !task.upstream.remote &&
        configuration.restores()) {
      std::vector<NewFile> files;
      files.push_back(upstream_history_file(facts->upstream_history));
      const auto written = co_await writer.write(std::move(files), clock.now() + 5s);
      warn_of(log, written);
    }
    if (decision.step != RejoinStep::recover_first)
      co_return co_await repair(task, decision, !silent);
    if (!facts->local.was_in_recovery()) {
      auto recovered = co_await recover_single_user();
      if (recovered.has_error()) co_return recovered.error();
      continue;
    }
    const auto recovered = co_await recover_standby();
    if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin: recovery");
    if (recovered.has_error()) {
      log.warning("this crashed replica can't be made consistent: {}", recovered.error().text());
      // Try pg_rewind although the recovery has failed. If pg_rewind can't work, its dry run says
      // why.
      const RejoinDecision as_it_is{RejoinStep::rewind, decision.why};
      co_return co_await repair(task, as_it_is);
    }
  }
  co_return Error(errc::command_failed, "rejoin: crash recovery does not end in a clean shutdown");
}

// A standby removes its WAL without archiving it, and a new copy would not contain this WAL.
Async<void> PgController::Impl::archive_rest(ha::Task task, RejoinDecision decision) {
  const auto control = read_control_file(options.data_dir);
  if (control.has_error() || data.mixed_files()) co_return Result<void>{};
  // A former primary may have run as a standby since. If it can follow, its files are copied later:
  // see UnarchivedWal::look_at_standby().
  const bool replaced = decision.parted || task.force;
  if (control->was_in_recovery() && !(replaced && unarchived_wal.has_waiting_files()))
    co_return Result<void>{};
  // If this server can follow immediately, archiving gets only 30 s, because commits might be
  // waiting for this server.
  Duration patience = 6h;
  if (decision.step == RejoinStep::follow) patience = 30s;
  if (task.force) {
    // An operator waits for this copy, so the time is limited. The histories were not compared yet.
    patience = 10min;
    task.force = false;
    const auto facts = co_await rejoin_facts(task);
    if (facts.has_error()) co_return facts.error();
    decision = decide_rejoin(*facts);
    if (!facts->upstream_problem.empty()) co_return Error(errc::unavailable, decision.why);
    if (decision.step != RejoinStep::follow && !decision.parted)
      co_return Error(errc::conflict, decision.why);
  }
  if (!control->was_in_recovery() && !exists(options.data_dir + "/backup_label")) {
    LogPosition end{std::max(control->timeline, control->min_recovery_timeline),
                    control->checkpoint};
    if (decision.parted && decision.parted->timeline == end.timeline) {
      end.lsn = std::min(decision.parted->at, log_end(options.data_dir, *control));
    } else if (!decision.parted && !control->clean()) {
      // log_end() can be too high. The next timeline may begin in the last segment.
      const auto found = co_await own_log.find_end(*control, clock.now() + 10s);
      if (found.has_value() && found->has_value()) end.lsn = **found;
    }
    co_await mark_for_archive(end, control->wal_segment_size);
  }
  std::string foreign;
  if (decision.parted)
    foreign = fmt::format("{:08X}{}",
                          to_int(decision.parted->timeline),
                          segment_with(decision.parted->at, control->wal_segment_size));
  co_return co_await unarchived_wal.archive(clock.now() + patience, foreign);
}

// pg_rewind removes all slots. Copy the logical slots before the server starts: if it were promoted
// without them, their readers would miss changes. After a failure the rule copy-slots tries again.
boost::asio::awaitable<std::vector<SlotCopy>> PgController::Impl::copy_logical_slots(
    ha::Upstream upstream) {
  std::vector<std::string> names;
  for (const auto& slot : dynamic.logical_slots) names.push_back(slot.name);
  std::vector<SlotCopy> out;
  if (names.empty() || !dynamic.use_slots) co_return out;
  const auto copies = co_await slot_files.read(upstream, names);
  if (copies.has_value()) out = *copies;
  auto written = co_await slot_files.install(upstream, out);
  if (copies.has_error()) written = copies.error();
  if (written.has_error()) log.warning("after pg_rewind: {}", written.error().text());
  co_return out;
}

Async<void> PgController::Impl::repair(ha::Task task,
                                       RejoinDecision decision,
                                       bool upstream_answers) {
  std::vector<SlotCopy> copied;
  if (decision.step == RejoinStep::refuse)
    co_return Error(errc::command_failed, "rejoin: " + decision.why);
  if (decision.step == RejoinStep::keep) co_return co_await start_with_own_history(task, decision);
  if (decision.step == RejoinStep::replay_first) co_return co_await start_alone(task);
  const auto archived = co_await archive_rest(task, decision);
  if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin");
  if (archived.has_error())
    log.warning("some WAL of this server's time as the primary may be missing in the archive: {}",
                archived.error().text());
  if (decision.step == RejoinStep::rewind) {
    bool needs_copy = false;
    auto done = co_await rewinder.rewind(task, &needs_copy);
    if (co_await cancelled()) co_return Error(errc::cancelled, "rejoin: pg_rewind");
    if (done.has_error() && kept_files.can_undo()) {
      const auto undone = co_await kept_files.put_back();
      if (undone.has_error()) log.error("{}", undone.error().text());
    }
    if (done.has_error()) {
      if (!configuration.settings().copy_on_rewind_failure)
        co_return done.error().in("rejoin (remove_data_directory_on_rewind_failure is off)");
      // Do not replace complete files by a copy of the external server. Only these files might have
      // all data of this cluster. But after a successful dry run, a copy removes the same commits as pg_rewind.
      if (needs_copy && configuration.settings().copy_on_diverged_timelines)
        decision.may_copy = true;
      if (task.upstream.remote && !decision.may_copy && !data.mixed_files())
        co_return done.error().in("rejoin");
      log.warning(
          "{}; copying everything from {} instead", done.error().text(), task.upstream.name.str());
      co_return co_await clone(task);
    }
    // The server may need more WAL of the source to become consistent, and no member may lead yet.
    if (task.upstream.remote && !task.upstream.own_history) task.follow = true;
    if (task.follow && !dynamic.standby_cluster)
      copied = co_await copy_logical_slots(task.upstream);
  }
  if (decision.step == RejoinStep::full_copy) co_return co_await clone(task);
  std::optional<Following> wanted;
  wanted.emplace();  // without an upstream
  if (task.follow) {
    auto made = co_await following(task.upstream, upstream_answers);
    if (made.has_error()) co_return made.error();
    wanted = *made;
  }
  // A server without an upstream may never accept connections.
  const bool only_replay = task.synchronous && !task.follow;
  auto started = co_await start_standby(task, wanted, only_replay);
  // The rule started-alone restarts such a server. The restart helps only if the upstream answers, so wait for it.
  const bool waits = only_replay && started.has_value();
  const auto until = clock.now() + 1min;
  while (waits && !upstream_answers && clock.now() < until) {
    started = co_await wait_until_ready(clock.now() + 1s);
    if (started.has_value() || !started.error().is(errc::timed_out)) break;
    const auto answer = co_await others.ask(task.upstream, answer_due());
    upstream_answers = answer.has_value();
  }
  // The server may have refused the copied slots. Then the next start must not find them.
  if (started.has_error() && !postmaster.live()) slot_files.remove(copied);
  co_return started;
}

}  // namespace spilo::pg
