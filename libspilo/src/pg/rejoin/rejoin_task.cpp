#include "rejoin/rejoin_task.hpp"

#include <algorithm>

#include "base/answer_due.hpp"
#include "base/warn_of.hpp"
#include "datadir/writers.hpp"
#include "rejoin/diverged_wal.hpp"
#include "rejoin/stream_advice.hpp"
#include "wal/log_end.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Whether pg_rewind has changed these data, and their recovery has not made them consistent yet.
// PostgreSQL renames backup_label when this recovery begins.
bool needs_wal_after_rewind(const std::string& data_dir, const ControlData& control) {
  auto label = read_file(data_dir + "/backup_label");
  if (label.has_error() && control.backup_start != Lsn{})
    label = read_file(data_dir + "/backup_label.old");
  return label.has_value() && label->contains("BACKUP METHOD: pg_rewind");
}

// True if these data were those of a site with its own primary, and the upstream is an external server.
bool gives_way(const ha::Task& task, const RejoinFacts& facts) {
  return task.upstream.remote && !task.force && !facts.unfinished_rewind &&
         (task.upstream.own_history || !facts.local.was_in_recovery());
}

// The control file of a crashed primary shows only its last checkpoint. Its commits can be counted
// only after its recovery. True if `step` would give up such data without this count.
bool has_uncounted_commits(const RejoinFacts& facts, RejoinStep step) {
  const bool crashed = !facts.local.was_in_recovery() && !facts.local.clean() && !facts.is_backup;
  const bool replaces = step == RejoinStep::refuse || step == RejoinStep::full_copy;
  return crashed && replaces && facts.local.system_id == facts.upstream_system_id;
}

// Whether a server that gives way may connect to the external server at its start.
bool may_follow_external(const RejoinFacts& facts, GiveWay way) {
  // Until the external server is promoted, this server only serves reads and does not follow it.
  if (way == GiveWay::stands_by || way == GiveWay::lags) return false;
  // The stream would overwrite the last WAL segment of this standby. So start it without an upstream:
  // rejoin_while_running() compares the end of its WAL after the replay. An inconsistent copy needs the stream.
  return !facts.end_unknown || facts.local.backup_start != Lsn{};
}

// Decides again, now that `way` tells whether the end of our WAL may be removed.
RejoinDecision decide_after_give_way(RejoinFacts& facts, GiveWay way, bool copy_configured) {
  // The WAL that would be removed has no commits, or an operator has accepted the loss.
  const bool may_remove = way == GiveWay::parted && !facts.end_unknown;
  facts.copy_allowed = may_remove && copy_configured;
  if (may_remove) {
    facts.removable.reset();
    facts.losses.clear();
  }
  auto decision = decide_rejoin(facts);
  decision.may_copy = facts.copy_allowed;
  return decision;
}

// True if the upstream is a member of this cluster, and has not answered.
bool has_silent_member(const ha::Task& task, const RejoinFacts& facts) {
  return !facts.upstream_problem.empty() && !task.upstream.remote;
}

// True if the server must start without an upstream, because the histories are not compared yet.
// `answered`: this server has reported its position.
bool must_compare_first(const ha::Task& task,
                        const RejoinFacts& facts,
                        bool synchronous_mode,
                        bool answered) {
  // In synchronous mode, commits can wait for this server as soon as it streams. So if the
  // upstream does not answer, do not connect to it yet. The same applies during its promotion: the new
  // timeline may begin before the end of our WAL.
  const bool promotes = task.synchronous && !answered && facts.upstream_in_recovery;
  // The stream would overwrite the last WAL segment of data from before a loss of the store.
  const bool before_loss = facts.from_before_loss && facts.was_member && !facts.losses.empty();
  return (has_silent_member(task, facts) && (synchronous_mode || before_loss)) || promotes;
}

// Whether the repair removes WAL that can have acknowledged commits, without an operator's request.
// external_check.cpp protects the commits that an external server lacks.
bool may_destroy_commits(const ha::Task& task,
                         const RejoinDecision& decision,
                         const DynamicConfig& config) {
  if (config.synchronous_mode || config.standby_cluster || task.force) return false;
  return decision.diverged && !task.upstream.remote;
}

}  // namespace

Async<void> Rejoin::run(ha::Task task) {
  // A standby cluster without `host` has no server to compare with. So only `reinit --force` replaces
  // the data of its leader, by a program in create_replica_methods.
  if (task.upstream.conn_url.empty() && task.upstream.remote && task.force && !task.keeps_wal)
    co_return co_await tasks_.clone(std::move(task));
  if (task.upstream.conn_url.empty())
    co_return Error(errc::invalid_argument, "rejoin needs an upstream");

  lacked_wal_ = false;
  parts_.archive.forget_hang();
  // The first question of a running standby chooses the host. So a lost site delays this task only once.
  const bool runs_as_standby = postmaster_.live() && postmaster_.is_standby();
  if (!runs_as_standby || task.force || task.unchanged)
    task.upstream = co_await parts_.others.choose_host(task.upstream);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
  if (task.unchanged) co_return co_await rejoin_unchanged(std::move(task));
  if (task.force && task.upstream.remote) {
    const auto allowed = co_await may_copy_outside(task);
    if (allowed.has_error()) co_return allowed.error();
  }

  StandbyReport standby;
  if (postmaster_.live()) {
    if (postmaster_.is_standby()) {
      auto examined = co_await examine_standby(&task);
      if (examined.has_error()) co_return examined.error();
      if (!examined->must_stop) co_return Result<void>{};
      standby = std::move(*examined);
    }
    const auto stopped = co_await stop_for_rejoin(task.timeout);
    if (stopped.has_error()) co_return stopped.error();
  }

  postmaster_.ended(postmaster_.pid());
  if (data_.mixed_files()) end_writers_of(options_.data_dir);
  // Make a full copy only if the control file does not exist. If the file just can't be read now, a
  // copy would replace good data.
  const auto present = read_control_file(options_.data_dir);
  if (present.has_error() && present.error().is(errc::not_found))
    co_return co_await tasks_.clone(task);
  if (!standby.problem.wal_gone && !task.force && !task.upstream.remote)
    standby.problem.wal_gone = co_await lacks_wal_to_start(task.upstream, Lsn{});
  lacked_wal_ = standby.problem.wal_gone;
  if (lacked_wal_ &&
      parts_.copier.would_repeat(task, copy_methods(task, context_.local, options_, dynamic_)))
    co_return stale_backup_error(options_, task, parts_.replay.lacked_at());
  co_return co_await rejoin_stopped(task, standby.live(), standby.problem);
}

// Starts the server, or lets the running server follow, only if it is on the upstream's timeline. On
// an older timeline, the server might have WAL that is not in the upstream's history. It could then
// confirm commits of the upstream that it lacks.
Async<void> Rejoin::rejoin_unchanged(ha::Task task) {
  Result<NodeView> seen = Error(errc::unavailable);
  const NodeView* live = nullptr;
  if (postmaster_.live()) {
    seen = co_await tasks_.observe_now(answer_due(clock_, options_));
    if (seen.has_error()) co_return seen.error().in("rejoin");
    if (!seen->running() || !seen->problem.empty() || seen->replays)
      co_return Error(errc::unavailable,
                      "rejoin: the WAL position of this server is not known yet");
    live = &*seen;
  }
  const StreamProblem no_problem;
  const auto facts = co_await rejoin_facts(task, live, no_problem);
  if (facts.has_error()) co_return facts.error().in("rejoin");
  if (!facts->upstream_problem.empty())
    co_return Error(errc::unavailable, "rejoin: " + facts->upstream_problem);
  const auto decision = decide_rejoin(*facts);
  const auto timeline = facts->local.reached_timeline();
  // errc::conflict would mean that this server has data that the upstream lacks.
  if (decision.step != RejoinStep::follow || facts->upstream_timeline != timeline)
    co_return Error(decision.step == RejoinStep::keep ? errc::conflict : errc::unavailable,
                    "rejoin: this server can't continue without a repair: " + decision.why);
  co_return co_await tasks_.start(std::move(task));
}

Async<void> Rejoin::stop_for_rejoin(Duration timeout) {
  auto stopped =
      co_await tasks_.stop_server(ha::StopMode::fast, false, timeout, true, ha::HoldMode::none);
  if (stopped.has_error() && stopped.error().is(errc::timed_out))
    stopped = co_await tasks_.stop_server(
        ha::StopMode::immediate, false, timeout, false, ha::HoldMode::none);
  co_return stopped;
}

// Compares the histories, and repairs the data. After a crash recovery it compares them again.
// `live`: the server's last answer before its stop.
Async<void> Rejoin::rejoin_stopped(ha::Task task, const NodeView* live, StreamProblem problem) {
  for (int round = 0; round < 3; ++round) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
    say_("comparing our history with " + task.upstream.name.str());
    auto facts = co_await rejoin_facts(task, live, problem);
    if (facts.has_error()) co_return facts.error().in("rejoin");
    auto decision = decide_rejoin(*facts);
    const bool own_history = gives_way(task, *facts);
    if (own_history && has_uncounted_commits(*facts, decision.step))
      decision.step = RejoinStep::recover_first;
    if (own_history && decision.step != RejoinStep::recover_first) {
      Result<GiveWay> way = GiveWay::lags;
      GiveWayFacts histories = give_way_facts(*facts);
      if (facts->upstream_problem.empty())
        way = co_await parts_.external_check.decide(task.upstream, histories);
      // Clients can read from this server until an operator decides.
      if (way.has_error() && way.error().is(errc::conflict)) {
        const RejoinDecision kept{RejoinStep::keep, way.error().detail()};
        co_return co_await tasks_.start_with_own_history(task, kept);
      }
      if (way.has_error()) co_return way.error().in("rejoin");
      if (!may_follow_external(*facts, *way)) task.follow = false;
      decision = decide_after_give_way(
          *facts, *way, parts_.configuration.settings().copy_on_diverged_timelines);
    }
    const auto level = decision.step == RejoinStep::follow ? LogLevel::debug : LogLevel::info;
    log_.log(
        level, "rejoin {}: {}: {}", task.upstream.name.str(), to_text(decision.step), decision.why);
    // Without the external server's WAL, a rewound server would never finish its start, and could not lead.
    if (task.upstream.remote && !own_history && decision.step == RejoinStep::follow &&
        needs_wal_after_rewind(options_.data_dir, facts->local))
      task.follow = true;
    if (must_compare_first(task, *facts, dynamic_.synchronous_mode, live != nullptr))
      task.follow = false;
    if (decision.step != RejoinStep::recover_first) {
      const auto prepared = co_await prepare_wal(task, &*facts, &decision);
      if (prepared.has_error()) co_return prepared.error();
      co_return co_await repair(task, decision, problem, !has_silent_member(task, *facts));
    }
    if (!facts->local.was_in_recovery()) {
      if (decision.parted) co_await parts_.unarchived_wal.make_room(decision.parted->at);
      auto recovered = co_await tasks_.recover_single_user(true);
      if (recovered.has_error()) co_return recovered.error();
      continue;
    }
    const auto recovered = co_await tasks_.recover_standby();
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin: recovery");
    if (recovered.has_error()) {
      log_.warning("this crashed replica can't be made consistent: {}", recovered.error().text());
      // Try pg_rewind although the recovery has failed. If pg_rewind can't work, its dry run says
      // why.
      const RejoinDecision as_it_is{RejoinStep::rewind, decision.why};
      co_return co_await repair(task, as_it_is, problem);
    }
  }
  co_return Error(errc::command_failed, "rejoin: crash recovery does not end in a clean shutdown");
}

// Prepares pg_wal for a server that is to follow. Carries out the step `trim`, which then becomes `follow`.
Async<void> Rejoin::prepare_wal(ha::Task task, const RejoinFacts* facts, RejoinDecision* decision) {
  if (decision->step == RejoinStep::trim) {
    const auto trimmed = trim_log(options_.data_dir, facts->local, facts->upstream_history);
    if (trimmed.has_error()) co_return trimmed.error().in("rejoin");
    decision->step = RejoinStep::follow;
  }

  // Write the compared history now, because the upstream may not answer in hide_new_timelines().
  if (decision->step == RejoinStep::follow && facts->upstream_problem.empty() &&
      !task.upstream.remote && parts_.configuration.restores()) {
    std::vector<NewFile> files;
    files.push_back(parts_.archive.upstream_history_file(facts->upstream_history));
    const auto written = co_await parts_.writer.write(std::move(files), clock_.now() + 5s);
    warn_of(log_, written);
  }
  co_return Result<void>{};
}

// A standby removes its WAL without archiving it, and a new copy would not contain this WAL.
Async<void> Rejoin::archive_rest(ha::Task task, RejoinDecision decision, StreamProblem problem) {
  const auto control = read_control_file(options_.data_dir);
  if (control.has_error() || data_.mixed_files()) co_return Result<void>{};
  // A former primary may have run as a standby since. If it can follow, its files are copied later:
  // see UnarchivedWal::look_at_standby().
  const bool replaced = decision.parted || task.force;
  if (control->was_in_recovery() && !(replaced && parts_.unarchived_wal.has_waiting_files()))
    co_return Result<void>{};

  // If this server can follow immediately, archiving gets only 30 s, because commits might be
  // waiting for this server.
  Duration patience = 6h;
  if (decision.step == RejoinStep::follow) patience = 30s;
  if (task.force) {
    // An operator waits for this copy, so the time is limited. The histories were not compared yet.
    patience = 10min;
    task.force = false;
    const auto facts = co_await rejoin_facts(task, nullptr, problem);
    if (facts.has_error()) co_return facts.error();
    decision = decide_rejoin(*facts);
    if (!facts->upstream_problem.empty()) co_return Error(errc::unavailable, decision.why);
    if (decision.step != RejoinStep::follow && !decision.parted)
      co_return Error(errc::conflict, decision.why);
  }

  if (!control->was_in_recovery() && !exists(options_.data_dir + "/backup_label")) {
    LogPosition end{control->reached_timeline(), control->checkpoint};
    if (decision.parted && decision.parted->timeline == end.timeline) {
      end.lsn = std::min(decision.parted->at, log_end(options_.data_dir, *control));
    } else if (!decision.parted && !control->clean()) {
      // log_end() can be too high. The next timeline may begin in the last segment.
      const auto found = co_await parts_.own_log.find_end(*control, clock_.now() + 10s);
      if (found.has_value() && found->has_value()) end.lsn = **found;
    }
    co_await parts_.archive.mark_segments(end, control->wal_segment_size);
  }

  std::string foreign;
  if (decision.parted)
    foreign =
        segment_name(decision.parted->timeline, decision.parted->at, control->wal_segment_size);
  co_return co_await parts_.unarchived_wal.archive(clock_.now() + patience, foreign);
}

// pg_rewind removes all slots. Copy the logical slots before the server starts: if it were promoted
// without them, their readers would miss changes. After a failure the rule copy-slots tries again.
boost::asio::awaitable<std::vector<SlotCopy>> Rejoin::copy_logical_slots(ha::Upstream upstream) {
  std::vector<std::string> names;
  for (const auto& slot : dynamic_.logical_slots) names.push_back(slot.name);
  std::vector<SlotCopy> out;
  if (names.empty() || !dynamic_.use_slots) co_return out;
  const auto copies = co_await parts_.slot_files.read(upstream, names);
  if (copies.has_value()) out = *copies;
  auto written = co_await parts_.slot_files.install(upstream, out);
  if (copies.has_error()) written = copies.error();
  if (written.has_error()) log_.warning("after pg_rewind: {}", written.error().text());
  co_return out;
}

Async<void> Rejoin::repair(ha::Task task,
                           RejoinDecision decision,
                           StreamProblem problem,
                           bool upstream_answers) {
  std::vector<SlotCopy> copied;
  if (decision.step == RejoinStep::refuse)
    co_return Error(errc::command_failed, "rejoin: " + decision.why);
  if (decision.step == RejoinStep::keep)
    co_return co_await tasks_.start_with_own_history(task, decision);
  if (decision.step == RejoinStep::replay_first) co_return co_await tasks_.start_alone(task);
  const auto archived = co_await archive_rest(task, decision, problem);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
  if (archived.has_error())
    log_.warning("some WAL of this server's time as the primary may be missing in the archive: {}",
                 archived.error().text());
  if (may_destroy_commits(task, decision, dynamic_) && !data_.mixed_files()) {
    const auto kept = co_await keep_diverged_wal(clock_, places_, *decision.parted);
    if (kept.has_error())
      co_return kept.error().in(
          "rejoin: can't keep the WAL that the leader lacks. Free some space, or discard this WAL "
          "with `spiloctl reinit`");
    log_.warning(
        "{} lacks this server's WAL from {} on, which may have acknowledged commits. It is "
        "kept in {} until you delete it",
        task.upstream.name.str(),
        to_text(decision.parted->at),
        *kept);
  }
  if (decision.step == RejoinStep::rewind) {
    bool needs_copy = false;
    if (const auto kept = parts_.tls_files.keep(); kept.has_error()) co_return kept.error();
    auto done = co_await rewinder_.rewind(task, &needs_copy);
    warn_of(log_, parts_.tls_files.put_back());
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin: pg_rewind");
    if (done.has_error() && parts_.rewind_undo.can_undo()) {
      const auto undone = co_await parts_.rewind_undo.put_back();
      if (undone.has_error()) log_.error("{}", undone.error().text());
    }
    if (done.has_error()) {
      if (!parts_.configuration.settings().copy_on_rewind_failure)
        co_return done.error().in("rejoin (remove_data_directory_on_rewind_failure is off)");
      // Do not replace complete files by a copy of the external server. Only these files might have
      // all data of this cluster. But after a successful dry run, a copy removes the same commits as pg_rewind.
      if (needs_copy && parts_.configuration.settings().copy_on_diverged_timelines)
        decision.may_copy = true;
      if (task.upstream.remote && !decision.may_copy && !data_.mixed_files())
        co_return done.error().in("rejoin");
      log_.warning(
          "{}; copying everything from {} instead", done.error().text(), task.upstream.name.str());
      co_return co_await tasks_.clone(task);
    }
    // The server may need more WAL of the source to become consistent, and no member may lead yet.
    if (task.upstream.remote && !task.upstream.own_history) task.follow = true;
    if (task.follow && !dynamic_.standby_cluster)
      copied = co_await copy_logical_slots(task.upstream);
  }
  if (decision.step == RejoinStep::full_copy) co_return co_await tasks_.clone(task);
  std::optional<Following> wanted;
  wanted.emplace();  // without an upstream
  if (task.follow) {
    auto made = co_await tasks_.following(task.upstream, upstream_answers);
    if (made.has_error()) co_return made.error();
    wanted = *made;
  }
  // A server without an upstream may never accept connections.
  const bool only_replay = task.synchronous && !task.follow;
  auto started = co_await tasks_.start_standby(task, wanted, only_replay);
  // The rule started-alone restarts such a server. The restart helps only if the upstream answers, so wait for it.
  const bool waits = only_replay && started.has_value();
  const auto until = clock_.now() + 1min;
  while (waits && !upstream_answers && clock_.now() < until) {
    started = co_await tasks_.wait_until_ready(clock_.now() + 1s, false);
    if (started.has_value() || !started.error().is(errc::timed_out)) break;
    const auto answer = co_await parts_.others.ask(task.upstream, answer_due(clock_, options_));
    upstream_answers = answer.has_value();
  }
  // The server may have refused the copied slots. Then the next start must not find them.
  if (started.has_error() && !postmaster_.live()) parts_.slot_files.remove(copied);
  co_return started;
}

}  // namespace spilo::pg
