// Collects the facts for decide_rejoin(), from the files of this server and from its upstream.
#include <fmt/format.h>

#include <algorithm>

#include "base/answer_due.hpp"
#include "rejoin/rejoin_task.hpp"
#include "wal/log_end.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The WAL may be on a volume of its own.
bool wal_is_mounted(const std::string& data_dir) {
  const auto wal = without_links(data_dir + "/pg_wal");
  return exists(wal + "/archive_status") && missing_mount_of(wal).empty();
}

// Returns the name of the upstream's complete segment with the WAL just before `end`. If a timeline
// ends within a segment, only a later timeline completes that segment.
std::string complete_segment(const RejoinFacts& facts, Lsn end) {
  const std::uint64_t size = facts.local.wal_segment_size;
  const auto last = to_int(end) - 1;
  const auto& history = facts.upstream_history;
  const auto found = std::ranges::find_if(
      history, [&](const TimelineEnd& line) { return to_int(line.end) / size > last / size; });
  const auto timeline = found != history.end() ? found->timeline : facts.upstream_timeline;
  return segment_name(timeline, Lsn{last}, size);
}

bool is_former_standby(const RejoinFacts& facts) {
  return facts.local.was_in_recovery() && !facts.is_backup;
}

Result<std::vector<TimelineEnd>> read_own_history(const std::string& data_dir,
                                                  TimelineId line,
                                                  const Logger& log) {
  const auto text = read_file(history_path(data_dir, line));
  if (text.has_error() && !text.error().is(errc::not_found)) return text.error();
  std::vector<TimelineEnd> history;
  if (text.has_value()) history = parse_timeline_history(*text);
  if (to_int(line) > 1 && history.empty())
    log.warning(
        "the history file of our timeline {} is missing or unusable, so only the timeline's number "
        "can be compared",
        to_int(line));
  return history;
}

}  // namespace

Async<RejoinFacts> Rejoin::rejoin_facts(ha::Task task,
                                        const NodeView* live,
                                        StreamProblem problem) {
  RejoinFacts facts;
  facts.full_copy_wanted = task.force;
  if (facts.full_copy_wanted) co_return facts;  // whatever the files are, even unreadable
  const auto control = read_control_file(options_.data_dir);
  if (control.has_error()) co_return control.error();
  facts.local = *control;
  if (live != nullptr) add_reported_position(facts, *live);
  facts.cannot_replay = live != nullptr && problem.cannot_replay;
  facts.wal_gone = problem.wal_gone;
  add_allowed_repairs(facts, task);
  add_state_of_files(facts, task, *control, live != nullptr);
  if (!control->was_in_recovery() && !control->clean())
    co_await add_end_after_crash(&facts, *control);
  const auto line = facts.local.reached_timeline();
  auto history = read_own_history(options_.data_dir, line, log_);
  if (history.has_error()) co_return history.error();
  facts.local_history = std::move(*history);
  const auto asked = co_await add_upstream_state(&facts, task, live != nullptr);
  if (asked.has_error()) co_return asked.error();
  if (live != nullptr && !task.upstream.remote) co_await add_external_position(&facts);
  // A copy that is not consistent yet needs all its WAL.
  if (is_former_standby(facts) && control->backup_start == Lsn{} && !postmaster_.live())
    facts.surplus = log_goes_past(options_.data_dir, facts.local, facts.upstream_history);
  // An incomplete record has no data that an operator could keep.
  if (facts.surplus && parts_.replay.waits_at_end_of(live, facts.upstream_history) == line)
    facts.removable.reset();
  if (!facts.upstream_problem.empty()) co_return facts;
  const auto compared =
      co_await add_wal_comparison(&facts, task.upstream, *control, live != nullptr);
  if (compared.has_error()) co_return compared.error();
  co_return facts;
}

void Rejoin::add_reported_position(RejoinFacts& facts, const NodeView& live) {
  // A stalled server can report the timeline that it has only asked for. So after its stop, use only
  // its files.
  if (!postmaster_.live() && parts_.replay.stalled()) return;
  // Use the replay position that the running server has reported. The control file has only the
  // position of the last restartpoint. But once the server is down, only its files count.
  if (postmaster_.live())
    facts.local.min_recovery_point = std::max(facts.local.min_recovery_point, live.replayed);
  // The server may have reached the next timeline since its report.
  facts.local.min_recovery_timeline = std::max(facts.local.min_recovery_timeline, live.timeline);
}

// Adds what the settings, the programs and the store's records allow a repair to do.
void Rejoin::add_allowed_repairs(RejoinFacts& facts, const ha::Task& task) {
  facts.losses = task.losses;
  facts.granted_timeline = task.granted_timeline;
  facts.from_before_loss = task.from_before_loss;
  // The setting that allows full copies does not apply if the upstream is an external server: that
  // server might lack this cluster's data.
  facts.copy_allowed =
      parts_.configuration.settings().copy_on_diverged_timelines && !task.upstream.remote;
  if (task.upstream.remote) facts.removable = dynamic_.maximum_lag_on_failover;
  // A site that has lost its store may have been created anew, as a copy of the other site.
  if (!task.upstream.remote && dynamic_.standby_cluster && task.from_before_loss)
    facts.removable = 0;
  facts.rewind_possible = parts_.configuration.settings().use_pg_rewind &&
                          programs_.has_pg_rewind() &&
                          (facts.local.wal_log_hints || facts.local.checksums);
  facts.rewind_needs_checkpoint = programs_.major() < 16;
  facts.copy_configured = parts_.configuration.settings().copy_on_diverged_timelines;
}

// `control`: the control file, without the position that the server has reported.
// `answered`: the server has reported its position.
void Rejoin::add_state_of_files(RejoinFacts& facts,
                                const ha::Task& task,
                                const ControlData& control,
                                bool answered) {
  facts.unfinished_rewind = data_.mixed_files();
  const auto& seen = parts_.observer.last();
  facts.was_member = seen && !seen->remembered.origin.empty();
  facts.is_backup = exists(options_.data_dir + "/backup_label");
  facts.crashed_earlier = exists(places_.crash_note());
  facts.lacks_wal =
      facts.is_backup && !control.was_in_recovery() && !has_wal(options_.data_dir, control.redo);

  // A standby that waits for a primary can't report its position. The agent stops it after the replay.
  // The standby's control file then has the end of the WAL, unless the WAL has grown since.
  const bool replayed = parts_.observer.replay_end().timeline == facts.local.reached_timeline() &&
                        control.clean() &&
                        control.min_recovery_point >= parts_.observer.replay_end().record_end &&
                        log_end(options_.data_dir, control) == parts_.observer.replay_end().log_end;
  facts.end_unknown = !answered && is_former_standby(facts) && !replayed;
  if (facts.end_unknown && !task.upstream.remote && control.backup_start == Lsn{} &&
      (control.min_recovery_timeline > control.timeline || !control.clean() ||
       facts.crashed_earlier))
    facts.lacks_wal = wal_is_mounted(options_.data_dir) && gap_before_start(options_.data_dir);
}

// Finds the end of the WAL of a primary that has not shut down cleanly.
boost::asio::awaitable<void> Rejoin::add_end_after_crash(RejoinFacts* facts, ControlData control) {
  const auto end = co_await parts_.own_log.find_end(control, clock_.now() + 10s);
  if (end.has_value()) facts->local_wal_end = *end;
  // The WAL of a backup usually ends with a complete segment, so find_end() has no result. A crash
  // recovery would find the end, but would also write WAL that the upstream lacks.
  if (!facts->local_wal_end && facts->is_backup && !facts->lacks_wal)
    facts->local_wal_end =
        std::max(checkpoint_record_end(control), log_end(options_.data_dir, control));
}

// Asks the upstream for its position and its history. Without a usable answer, a replica gets
// `upstream_problem`, and a former primary an error.
Async<void> Rejoin::add_upstream_state(RejoinFacts* facts, ha::Task task, bool answered) {
  const bool was_primary = !facts->local.was_in_recovery();
  // A replica does not need the upstream's answer, because it can serve reads without an
  // upstream. The upstream's machine might be gone for good.
  const bool needs_answer = was_primary || facts->unfinished_rewind;
  // A running replica can wait longer for an external server, which may be far away.
  const bool waits = needs_answer || (task.upstream.remote && answered);
  // A former primary can compare its history only with a server whose promotion is complete. Wait
  // up to 10 s for that.
  const auto patience = clock_.now() + 10s;
  Duration pause = 5ms;
  for (;;) {
    const auto deadline = answer_due(clock_, options_, waits ? Duration(5s) : Duration());
    const auto state = co_await parts_.others.ask(task.upstream, deadline);
    if (state.has_error() && needs_answer) co_return state.error();
    if (state.has_error()) {
      facts->upstream_problem = state.error().text();
      break;
    }
    // A fenced former primary is the best host of a list while its successor is down. A rewind to that
    // host would remove the successor's commits.
    if (state->read_only && !state->in_recovery &&
        state->timeline < facts->local.reached_timeline() && !needs_answer &&
        !task.upstream.own_history) {
      facts->upstream_problem =
          "the only primary that answers is read-only, and has an older timeline. Start its "
          "successor, or add the successor to standby_cluster.host";
      break;
    }
    facts->upstream_system_id = state->system_id;
    facts->upstream_timeline = state->timeline;
    facts->upstream_flush = state->flush;
    if (task.upstream.remote) parts_.observer.note_external_end(state->flush);
    facts->upstream_in_recovery = state->in_recovery;
    facts->standby_cluster = dynamic_.standby_cluster && !task.keeps_newer_timeline;
    facts->upstream_history = state->history;
    // In a standby cluster, do not wait for a promotion. No member is promoted there, and the
    // external server might be promoted much later.
    if (!was_primary || !state->in_recovery || dynamic_.standby_cluster) break;
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
    if (clock_.now() >= patience)
      co_return Error(errc::unavailable,
                      fmt::format("rejoin: {} is not a primary yet, and a former primary can "
                                  "compare its history only with a primary",
                                  task.upstream.name.str()));
    co_await sleep_until(clock_, clock_.now() + pause);
    pause = std::min<Duration>(pause * 2, 100ms);
  }
  co_return Result<void>{};
}

// For a running replica of a standby cluster whose leader has less WAL. The leader may only lag, or an
// operator has replaced its data with those of a restored external server. Only that server's position
// tells which.
boost::asio::awaitable<void> Rejoin::add_external_position(RejoinFacts* facts) {
  const auto line = facts->local.reached_timeline();
  const auto our_end = facts->local.min_recovery_point;
  const bool leader_has_less = facts->upstream_in_recovery && facts->upstream_timeline == line &&
                               facts->upstream_flush < our_end;
  if (!leader_has_less || !dynamic_.standby_cluster || dynamic_.standby_cluster->host.empty())
    co_return;
  ha::Upstream external;
  external.name = NodeName(dynamic_.standby_cluster->host);
  external.conn_url = dynamic_.standby_cluster->conninfo();
  external.remote = true;
  const auto there = co_await parts_.others.ask(external, answer_due(clock_, options_, 5s), false);
  facts->external_lacks_end =
      there.has_value() && !there->in_recovery && there->system_id == facts->local.system_id &&
      there->timeline == line && facts->upstream_flush <= there->flush && there->flush < our_end;
}

// Compares the WAL of the two servers where equal histories do not prove that it is the same.
Async<void> Rejoin::add_wal_comparison(RejoinFacts* facts,
                                       ha::Upstream upstream,
                                       ControlData control,
                                       bool answered) {
  if (needs_proof(*facts)) {
    const auto found = co_await parts_.upstream_log.has_our_checkpoint(upstream, control);
    if (found.has_error()) co_return found.error();
    facts->has_our_checkpoint = *found;
    // After a crash, this server's WAL goes on after its checkpoint. So the checkpoint alone does not
    // prove that the upstream has the rest, too.
    const bool proves_only_part = *found && !control.clean();
    if (!proves_only_part) co_return Result<void>{};
  }

  const auto common = common_log(*facts);
  const auto step = decide_rejoin(*facts).step;
  // A running replica connects to a new upstream immediately, without a comparison of their WAL. If
  // their WAL differs, the replica can't stream, and the next rejoin compares it.
  // Data from before a loss of the store are always compared: the stream would overwrite their WAL.
  const bool connects = answered && !tasks_.follows(upstream) && step == RejoinStep::follow &&
                        (!facts->from_before_loss || facts->losses.empty());
  if (!common || connects) co_return Result<void>{};

  bool compared = false;
  const auto same = co_await parts_.upstream_log.is_same(upstream, *common, &compared);
  // If the WAL can't be compared now, the replica can still try to follow, or disconnect from an external
  // server that lacks its data. All other steps need the result of the comparison.
  const bool leaves = step == RejoinStep::keep && upstream.remote;
  if (same.has_error() && step != RejoinStep::follow && !leaves) co_return same.error();

  facts->begun_twice = same.has_value() && !*same;
  // If the upstream has removed this WAL, a former primary continues with the archive's segment.
  // PostgreSQL would not notice that this segment has another shutdown checkpoint at our position.
  if (!control.was_in_recovery() && !compared && !facts->begun_twice && !upstream.remote &&
      parts_.configuration.restores() && control.wal_segment_size != 0) {
    const auto file = complete_segment(*facts, common->at);
    const auto segment = co_await parts_.archive.open(file, 30s);
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "rejoin");
    facts->begun_twice =
        segment.has_value() && parts_.upstream_log.differs_from(**segment, control, common->at);
  }

  // If the server can't replay the received WAL, that WAL may have overwritten its own.
  // Equal bytes then prove nothing.
  facts->same_log = same.has_value() && *same && compared && !facts->cannot_replay;
  co_return Result<void>{};
}

// For a standby that has just reported `live`.
boost::asio::awaitable<StreamProblem> Rejoin::find_stream_problem(ha::Upstream upstream,
                                                                  const NodeView* live) {
  StreamProblem problem;
  bool refused = false;
  if (!live->streaming && tasks_.follows(upstream)) {
    const auto removed = co_await parts_.upstream_log.has_removed(upstream, live->last_lsn());
    const bool gone = removed.has_value() && *removed;
    problem.needs_archive = parts_.configuration.restores() && gone;
    // While the server replays the WAL that it already has, it does not ask for more. So it does not
    // matter yet whether the upstream has removed WAL.
    // The upstream also removes WAL that it has sent. The server may have connected since its report.
    refused = gone && !live->replays && !has_streaming_receiver(postmaster_.pid());
  }

  problem.wal_gone =
      parts_.replay.lacks_wal(*live, refused, parts_.configuration.restores(), clock_.now());
  if (live->streaming || live->replays || live->replay_paused) co_return problem;
  // PostgreSQL soon ends a WAL receiver whose WAL it can't replay.
  if (start_of(wal_receiver_of(postmaster_.pid()).pid) < clock_.now() - 5s) co_return problem;

  // `live` does not count the WAL of a stalled replay as received.
  const auto answer =
      co_await session_.ask("SELECT pg_last_wal_receive_lsn()", answer_due(clock_, options_));
  const auto control = read_control_file(options_.data_dir);
  if (answer.has_error() || control.has_error()) co_return problem;

  const auto received = parse_lsn(answer->text(0, 0)).value_or(Lsn{});
  if (!has_next_record(options_.data_dir, *control, live->replayed, received)) co_return problem;
  // The startup process may only sleep for wal_retrieve_retry_interval.
  postmaster_.wake_startup_process(startup_process_of(postmaster_.pid()).pid);
  problem.cannot_replay = parts_.replay.refuses_log(*live, clock_.now());
  co_return problem;
}

// Whether this standby can't finish its start, because its upstream has removed WAL that it lacks.
// Such a server accepts no connections, so only its files tell the position.
// `end`: the position at which a standby with consistent data waits; otherwise 0.
boost::asio::awaitable<bool> Rejoin::lacks_wal_to_start(ha::Upstream upstream, Lsn end) {
  if (!wal_is_mounted(options_.data_dir)) co_return false;
  auto gap = gap_before_start(options_.data_dir);
  const auto control = read_control_file(options_.data_dir);
  if (!gap && control.has_value()) {
    const auto last = log_end(options_.data_dir, *control);
    // The rule started-alone stops a standby that waits on an older timeline than the leader's. If its
    // WAL has not grown since, the standby would wait at the same position again.
    if (!postmaster_.live() && parts_.observer.replay_end().timeline != TimelineId{} &&
        last == parts_.observer.replay_end().log_end)
      gap = parts_.observer.replay_end().record_end;
    // Only the WAL tells where a backup ends. If the server has not found that end, it needs the WAL
    // after its own.
    if (control->backup_start != Lsn{}) gap = last;
  }

  if (end != Lsn{}) gap = end;
  if (!gap || *gap == Lsn{}) co_return false;
  const auto removed = co_await parts_.upstream_log.has_removed(upstream, *gap);
  // The server may have received this WAL meanwhile.
  if (postmaster_.live() && has_streaming_receiver(postmaster_.pid())) co_return false;

  NodeView position;
  position.replayed = *gap;
  const bool refused = removed.has_value() && *removed;
  co_return parts_.replay.lacks_wal(
      position, refused, parts_.configuration.restores(), clock_.now());
}

Async<void> Rejoin::may_copy_outside(ha::Task task) {
  const auto own = read_control_file(options_.data_dir);
  const auto there =
      co_await parts_.others.ask(task.upstream, answer_due(clock_, options_, 5s), false);
  if (there.has_error() && postmaster_.live())
    co_return Error(errc::unavailable, "rejoin: " + there.error().detail());
  if (own.has_error()) co_return Result<void>{};
  if (there.has_value() && there->system_id != own->system_id)
    co_return Error(errc::command_failed,
                    fmt::format("{} has another cluster's data, so the data here are kept. Check "
                                "`standby_cluster`, or build this site anew with `spiloctl "
                                "remove` and empty data directories",
                                task.upstream.name.str()));
  if (!task.keeps_wal) co_return Result<void>{};
  // Compare the positions now: the last comparison may be old, and a WAL receiver also streams from
  // a server that has less WAL of the same segment.
  Result<NodeView> view = Error(errc::unavailable);
  if (postmaster_.live()) view = co_await tasks_.observe_now(answer_due(clock_, options_));
  const NodeView* running = view.has_value() && view->running() ? &*view : nullptr;
  task.force = false;
  const StreamProblem no_problem;
  const auto facts = co_await rejoin_facts(task, running, no_problem);
  if (facts.has_error()) co_return facts.error().in("rejoin");
  if (!facts->upstream_problem.empty())
    co_return Error(errc::unavailable, "rejoin: " + facts->upstream_problem);
  const auto ours = give_way_facts(*facts);
  // WAL that this standby has not replayed yet counts, too.
  const auto end = std::max(
      ours.end,
      running != nullptr ? running->end_of_wal_files() : log_end(options_.data_dir, facts->local));
  const auto common =
      find_divergence(ours.timeline, ours.history, ours.outside_timeline, ours.outside_history);
  if (common && common->timeline == ours.timeline &&
      std::min(common->at, ours.outside_flush) >= end)
    co_return Result<void>{};
  co_return Error(errc::command_failed,
                  fmt::format("{} lacks WAL of this server, so the data here are kept. To delete "
                              "them, repeat the command with --force",
                              task.upstream.name.str()));
}

}  // namespace spilo::pg
