// The first part of a rejoin: finds out whether a running standby can follow its upstream as it is, or
// must be stopped. Mends what can be mended without a stop.
#include <fmt/format.h>

#include <csignal>

#include "base/answer_due.hpp"
#include "model/receiver_library.hpp"
#include "rejoin/rejoin_task.hpp"
#include "rejoin/stream_advice.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Whether this standby has nothing to replay, and gets no WAL.
bool is_idle(const NodeView& view) {
  return view.problem.empty() && !view.streaming && !view.replays && !view.replay_paused;
}

// A standby that is ahead of its upstream stays connected, but replays nothing.
bool gets_new_wal(const NodeView& view) {
  return view.streaming && (view.upstream_end == Lsn{} || view.upstream_end >= view.replayed);
}

// PostgreSQL has no time limit for its connection to the upstream. Keepalives do not help if a proxy
// answers them. A slow name service or Kerberos server can delay a connection by a minute.
bool end_old_receiver(pid_t postmaster, TimePoint now) {
  if (has_streaming_receiver(postmaster)) return false;
  const auto receiver = wal_receiver_of(postmaster).pid;
  return receiver != 0 && start_of(receiver) < now - 2min && ::kill(receiver, SIGTERM) == 0;
}

// True if the standby follows an external server, and may have more WAL than a comparison shows now.
bool compares_too_early(const ha::Task& task, const NodeView* live) {
  return task.upstream.remote && live != nullptr && live->replays;
}

Error still_replays() {
  return Error(errc::unavailable, "rejoin: this server still replays its own WAL");
}

// A standby that waits for WAL asks for it twice a second. An observation at such a moment misses the
// wait. True if `view` may be such an observation, and `earlier` has seen the wait.
bool misses_wait(const NodeView& view, const NodeView& earlier) {
  return !view.has_started() && earlier.waits_for_primary &&
         earlier.postmaster_pid == view.postmaster_pid &&
         !has_streaming_receiver(view.postmaster_pid);
}

}  // namespace

// Asks the upstream and the standby, and decides whether the standby must stop. Writes the upstream's
// host that has answered into `task`.
Async<StandbyReport> Rejoin::examine_standby(ha::Task* task) {
  StandbyReport report;
  const auto earlier = parts_.observer.last();
  const bool risks_commits = task->upstream.own_history && parts_.configuration.restores() &&
                             earlier && earlier->running();
  // Do not stop a standby if its upstream can't be reached: there would be no server to compare
  // with or to copy from. Clients read from the standby, and it might soon have to become the
  // leader.
  const auto due = answer_due(clock_, options_, task->upstream.remote ? Duration(5s) : Duration());
  const auto answers = co_await parts_.others.ask(task->upstream, due);
  if (answers.has_error()) {
    if (risks_commits) co_await parts_.archive.keep_site_commits(*task, *earlier);
    const auto restarted = co_await fall_back_on_archive(*task, answers.error());
    if (restarted.has_error()) co_return restarted.error();
    co_return report;
  }

  task->upstream.conn_url = answers->conn_url;
  auto view = co_await tasks_.observe_now(answer_due(clock_, options_));
  if (view.has_value() && view->running()) report.answer = *view;
  if (view.has_value() && earlier && misses_wait(*view, *earlier)) *view = *earlier;

  const bool starting = view.has_value() && view->process == NodeView::Process::starting;
  if (starting && !task->force && !task->upstream.remote && tasks_.follows(task->upstream)) {
    report.problem.wal_gone = co_await lacks_wal_to_start(task->upstream, view->received);
    if (!report.problem.wal_gone) {
      auto why = parts_.server_log.last_words_of_receiver();
      if (!why.empty()) why.insert(0, ". Its WAL receiver last said: ");
      co_return Error(errc::unavailable, "rejoin: this server needs more WAL to start" + why);
    }
  }

  // Read the server's log before the server is stopped. Afterwards its last lines are about the
  // shutdown.
  if (report.answer && report.answer->problem.empty())
    report.problem = co_await find_stream_problem(task->upstream, report.live());
  lacked_wal_ = report.problem.wal_gone;
  report.must_stop = true;
  if (task->force) co_return report;
  if (lacked_wal_ &&
      parts_.copier.would_repeat(*task, copy_methods(*task, context_.local, options_, dynamic_)))
    co_return stale_backup_error(options_, *task, parts_.replay.lacked_at());

  const auto fate = co_await rejoin_while_running(*task, report.live(), report.problem);
  if (fate.has_error() && risks_commits) co_await parts_.archive.keep_site_commits(*task, *earlier);
  if (fate.has_error()) co_return fate.error();
  report.must_stop = *fate == StandbyFate::must_stop;
  co_return report;
}

// For a standby whose upstream does not answer. Succeeds only if it has restarted the standby, so
// that the standby uses the archive again. `silence`: the result of the question to the upstream.
Async<void> Rejoin::fall_back_on_archive(ha::Task task, Error silence) {
  // The standby may have to follow the newest timeline in the archive.
  co_await parts_.archive.hide_new_timelines(task);
  const bool restarts = co_await needs_restart_for_archive(task);
  if (restarts) {
    log_.info("restarting PostgreSQL, so that it restores from the archive again");
    co_return co_await tasks_.restart(std::move(task));
  }
  // Do not return errc::timed_out: callers take it to mean that a server is slow to start.
  co_return Error(errc::unavailable, "rejoin: " + silence.detail());
}

// For a standby whose external server does not answer: only the archive can have newer WAL now. Returns
// true if the standby was started without the archive, and the archive answers again. A server that keeps
// its own history must not use the archive.
boost::asio::awaitable<bool> Rejoin::needs_restart_for_archive(ha::Task task) {
  const auto& seen = parts_.observer.last();
  if (!task.upstream.remote || task.upstream.own_history || task.force ||
      parts_.archive.refused() || !tasks_.follows(task.upstream) || !seen || !seen->lacks_archive ||
      !seen->restore_command.empty() || seen->streaming || seen->replay_paused)
    co_return false;
  const bool answers = co_await parts_.archive.answers_for(seen->timeline);
  const bool called_off = co_await is_cancelled();
  co_return answers && !called_off;
}

Async<StandbyFate> Rejoin::rejoin_while_running(ha::Task task,
                                                const NodeView* live,
                                                StreamProblem problem) {
  const bool unmatched = !task.upstream.remote && !tasks_.follows(task.upstream);
  if (unmatched && live != nullptr && live->replays && task.synchronous) {
    const auto freed =
        co_await parts_.blocked_replay.free();  // the next attempt compares the histories
    if (freed.has_error()) co_return freed.error();
  }

  // A replica with the tag nostream seems to replay during each call of restore_command. It gets no upstream,
  // so it need not know the end of its WAL.
  if (unmatched && (live == nullptr || !live->problem.empty() || (live->replays && task.follow)))
    co_return Error(errc::unavailable, "rejoin: the WAL position of this server is not known yet");
  const auto facts = co_await rejoin_facts(task, live, problem);
  if (facts.has_error()) co_return facts.error().in("rejoin");

  const bool promotes = facts->upstream_in_recovery && !facts->standby_cluster;
  if (unmatched && (!facts->upstream_problem.empty() || promotes))
    co_return Error(errc::unavailable,
                    fmt::format("rejoin: the timeline history of {} is not known yet {}",
                                task.upstream.name.str(),
                                facts->upstream_problem));
  const RunningStandby standby{task, live, *facts, problem};
  if (task.upstream.own_history) co_return co_await give_way_while_running(standby);

  const auto decision = decide_rejoin(*facts);
  if (decision.step != RejoinStep::follow) co_return co_await prepare_repair(task, live, decision);
  // PostgreSQL asks the new timeline for the rest of an incomplete record, even after a restart. The
  // upstream refuses that until it has as much WAL. So stop the server, and remove this record.
  if (parts_.replay.waits_at_end_of(live, facts->upstream_history) != TimelineId{})
    co_return StandbyFate::must_stop;

  // Once the upstream has as much WAL, this standby would skip the first segment of the new timeline,
  // and would confirm the commits in that segment. So remove the record before the first connection.
  if (unmatched && task.follow &&
      has_split_record(
          options_.data_dir, facts->local, facts->upstream_history, live->timeline, live->replayed))
    co_return StandbyFate::must_stop;

  const auto& seen = parts_.observer.last();
  if (live == nullptr && task.upstream.remote && seen && !seen->running()) {
    if (has_streaming_receiver(postmaster_.pid())) co_return StandbyFate::runs_on;
    if (claim_stop_to_compare(*facts)) co_return StandbyFate::must_stop;
  }

  if (unmatched) {
    log_.info("rejoin {}: {}: {}", task.upstream.name.str(), to_text(decision.step), decision.why);
    // A replica with the tag nostream gets no upstream.
    if (!task.follow) co_return StandbyFate::runs_on;
    co_return co_await change_upstream(task);
  }

  const bool lacks_wal = co_await must_stop_for_missing_wal(standby);
  if (lacks_wal) co_return StandbyFate::must_stop;
  co_return co_await resume_stream(standby);
}

// For the leader of a demoted site, which has a history of its own.
Async<StandbyFate> Rejoin::give_way_while_running(const RunningStandby& standby) {
  const auto& task = standby.task;
  const auto* live = standby.live;
  if (!standby.facts.upstream_problem.empty())
    co_return Error(errc::unavailable, "rejoin: " + standby.facts.upstream_problem);
  GiveWayFacts histories = give_way_facts(standby.facts);

  const auto way = co_await parts_.external_check.decide(task.upstream, histories);
  if (way.has_error()) co_return way.error();
  if (*way == GiveWay::same)
    co_return Error(errc::conflict, decide_give_way(histories, task.upstream.name.str()).why);

  // The rest of our WAL may have commits that the external server lacks.
  if ((*way == GiveWay::parted || *way == GiveWay::follow) && compares_too_early(task, live))
    co_return still_replays();
  if (*way == GiveWay::parted) co_return StandbyFate::must_stop;
  if (*way == GiveWay::follow) {
    if (live != nullptr && !live->streaming && parts_.observer.other_file().empty() &&
        tasks_.follows(task.upstream)) {
      const bool changed = co_await prepare_connection(task.upstream);
      if (!changed) co_return co_await repair_stream(standby);
    }
    co_return co_await change_upstream(task);
  }

  // Wait for the external server's promotion. Another server of its site may be promoted instead.
  if (live != nullptr && parts_.configuration.restores())
    co_await parts_.archive.keep_site_commits(task, *live);
  co_return StandbyFate::runs_on;
}

// For a standby that can't follow with its data as they are.
Async<StandbyFate> Rejoin::prepare_repair(ha::Task task,
                                          const NodeView* live,
                                          RejoinDecision decision) {
  if (decision.step == RejoinStep::refuse)
    co_return Error(errc::command_failed, "rejoin: " + decision.why);
  if (decision.step == RejoinStep::keep) {
    // Disconnect from the external server. If it is still on our timeline, its log soon reaches
    // beyond ours, and this server would then write it over its own WAL.
    ha::Task alone;
    alone.kind = ha::TaskKind::follow;
    if (task.upstream.remote) {
      const auto left = co_await tasks_.follow(alone);
      if (left.has_error()) co_return left.error();
    }
    co_return Error(errc::conflict, decision.why);
  }

  if (compares_too_early(task, live)) co_return still_replays();
  co_return StandbyFate::must_stop;
}

// A standby leader that accepts no connections does not tell its position. If it stays on an older
// timeline, stop it: its files then show whether it has WAL that the external server lacks.
// Do this rarely, so that the later steps of rejoin_while_running() can find other causes.
bool Rejoin::claim_stop_to_compare(const RejoinFacts& facts) {
  const auto line = facts.local.reached_timeline();
  if (!parts_.observer.last()->has_started() || facts.upstream_timeline <= line ||
      clock_.now() < next_blind_stop_)
    return false;
  next_blind_stop_ = clock_.now() + 2min;
  return true;
}

// True if the upstream has removed WAL that the standby needs, and a repair or a restart can help.
boost::asio::awaitable<bool> Rejoin::must_stop_for_missing_wal(const RunningStandby& standby) {
  const auto* live = standby.live;
  if (standby.problem.wal_gone && !standby.task.upstream.remote &&
      standby.facts.upstream_problem.empty())
    co_return true;
  if (!standby.problem.needs_archive || live == nullptr) co_return false;
  // If the archive did not answer at the server's start, the server does not use it until it is
  // started again.
  if (!parts_.archive.refused() && live->restore_command.empty()) {
    const bool answers = co_await parts_.archive.answers_for(live->timeline);
    if (answers) co_return true;
  }

  // The same applies if its start has hidden the number of the timeline on which it is now.
  const auto hidden = first_hidden_by(live->restore_command);
  co_return hidden != TimelineId{} && live->timeline >= hidden;
}

// For a standby that has the right upstream and a fitting history. Looks for the reason why it
// does not stream, and removes that reason if it can.
Async<StandbyFate> Rejoin::resume_stream(const RunningStandby& standby) {
  const auto& task = standby.task;
  const auto* live = standby.live;
  const bool changed = co_await prepare_connection(task.upstream);
  if (changed) co_return co_await change_upstream(task);
  // PostgreSQL connects again only after it has replayed the WAL that it has. If a query holds up the
  // replay, perhaps for hours, no commit can wait for this standby meanwhile.
  if (task.synchronous) {
    const auto freed = co_await parts_.blocked_replay.free();
    if (freed.has_error()) co_return freed.error();
    if (*freed) co_return StandbyFate::runs_on;
  }

  // It has not tried to stream yet.
  if (live != nullptr && live->replays_own_log) co_return StandbyFate::runs_on;
  // For data from before a loss of the store, only the histories may have been in doubt. The same
  // applies to a former standby leader that had refused to follow the external server.
  const bool follows_member = dynamic_.standby_cluster && !task.upstream.remote;
  if (live != nullptr && live->streaming && (task.from_before_loss || follows_member))
    co_return StandbyFate::runs_on;

  // A standby can choose a timeline as its target before it has reached that timeline. If the next
  // leader has not continued that timeline, PostgreSQL refuses the leader's. A restart removes the
  // history file: see TimelineMarks::remove_unused().
  const bool waits =
      live != nullptr && !live->streaming && !live->replays && !standby.problem.needs_archive;
  const bool restarted =
      restarted_for_ == standby.facts.upstream_timeline && restart_of_ != postmaster_.pid();
  if (waits && !task.upstream.remote && !restarted &&
      parts_.marks.knows_abandoned(standby.facts.upstream_history,
                                   standby.facts.upstream_timeline)) {
    // Restart only once, because each start may restore the history file from the archive again.
    restarted_for_ = standby.facts.upstream_timeline;
    restart_of_ = postmaster_.pid();
    log_.info("restarting PostgreSQL: it follows a timeline that {} has not continued",
              task.upstream.name.str());
    co_return StandbyFate::must_stop;
  }
  co_return co_await repair_stream(standby);
}

// Creates this server's slot on the upstream if it is missing. True if the connection must change: the
// upstream had no slot for this server until now, the account for replication has changed, or another
// host of the external server is a primary now.
boost::asio::awaitable<bool> Rejoin::prepare_connection(ha::Upstream upstream) {
  const auto now = tasks_.followed_now();
  const auto wanted = co_await tasks_.following(std::move(upstream), true);
  co_return wanted.has_value() && now &&
      (wanted->conninfo != now->conninfo || wanted->slot != now->slot);
}

// For a standby that can follow its upstream, but does not stream.
Async<StandbyFate> Rejoin::repair_stream(const RunningStandby& standby) {
  const auto& task = standby.task;
  const auto* live = standby.live;
  // A restart would resume a replay that a person has paused.
  if (live != nullptr && cannot_load_receiver(*live) && !live->streaming && !live->replay_paused) {
    log_.info("restarting PostgreSQL: it can't load the WAL receiver of its updated packages");
    co_return StandbyFate::must_stop;
  }

  const auto now = tasks_.followed_now();
  // If the upstream has removed the next WAL, it refuses each connection. Then none of them hangs.
  if (live != nullptr && is_idle(*live) && !standby.problem.needs_archive &&
      end_old_receiver(postmaster_.pid(), clock_.now())) {
    log_.warning("the connection to {} hangs: connecting again", task.upstream.name.str());
    co_return StandbyFate::runs_on;
  }

  const bool paused = live != nullptr && live->replay_paused;
  const bool unusable = task.upstream.remote && !standby.facts.upstream_problem.empty();
  // A position on an older timeline can be higher than ours.
  const bool lags = (task.upstream.remote || dynamic_.standby_cluster) && live != nullptr &&
                    standby.facts.upstream_problem.empty() &&
                    (standby.facts.upstream_flush < live->last_lsn() ||
                     standby.facts.upstream_timeline < live->timeline);
  // The stream may have begun since the observation that has led to this rejoin.
  if (live != nullptr && gets_new_wal(*live) && !lags && !unusable) co_return StandbyFate::runs_on;

  // An unused slot makes the external server keep all WAL. So give up only a slot that may be the cause.
  bool keeps_slot =
      !task.upstream.remote || !now || now->slot.empty() || unusable || lags || paused;
  if (!keeps_slot) {
    // The other site's agent may drop a slot that its configuration does not list, and do so again.
    if (!parts_.slot_was_missing)
      keeps_slot = co_await parts_.others.has_free_slot(task.upstream, now->slot);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
    if (has_streaming_receiver(postmaster_.pid())) co_return StandbyFate::runs_on;
  }

  if (keeps_slot) {
    // The standby may have to follow the newest timeline in the archive.
    co_await parts_.archive.hide_new_timelines(task);
    // Only the archive has the WAL that this server needs, so let a slow one finish.
    Duration patience = 30s;
    if (standby.problem.needs_archive) patience = 5min;
    parts_.archive.end_slow_restore(startup_process_of(postmaster_.pid()).pid, patience);
    if (unusable) co_return Error(errc::unavailable, standby.facts.upstream_problem);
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
    // It may also have begun during this rejoin.
    if (live != nullptr && !live->streaming && has_streaming_receiver(postmaster_.pid()))
      co_return StandbyFate::runs_on;

    // While the replay waits, PostgreSQL does not try to connect. So its last error has passed.
    auto why = co_await parts_.blocked_replay.describe();
    if (why.empty()) why = parts_.server_log.last_words_of_receiver();
    // On a full disk, PostgreSQL may be unable to log the cause.
    if (why.empty() && live != nullptr && live->disk_low)
      co_return Error(errc::unavailable,
                      fmt::format("this server does not stream from {}, and its disk is almost "
                                  "full. Free some space there",
                                  task.upstream.name.str()));
    co_return Error(errc::unavailable,
                    fmt::format("{} can be followed, but this server does not stream from it: {}",
                                task.upstream.name.str(),
                                cause_and_cure(options_, standby.problem, live, std::move(why))));
  }

  log_.warning(
      "{} can be followed, but sends nothing: streaming without the slot {}, which may be invalid "
      "or used by another server",
      task.upstream.name.str(),
      now->slot);
  parts_.without_remote_slot = true;
  co_return co_await change_upstream(task);
}

Async<StandbyFate> Rejoin::change_upstream(ha::Task task) {
  // The server would not read its new upstream.
  if (!parts_.observer.other_file().empty()) co_return StandbyFate::must_stop;
  const auto followed = co_await tasks_.follow(std::move(task));
  if (followed.has_error()) co_return followed.error();
  co_return StandbyFate::runs_on;
}

}  // namespace spilo::pg
