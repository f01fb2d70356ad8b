// The small changes that an observation makes on its way. A task owns the data directory and the
// server, so most of these steps run only between tasks.
#include <unistd.h>

#include <algorithm>

#include "base/warn_of.hpp"
#include "impl.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

// Completes or undoes what an interrupted task has left. An error: the old data could not be checked.
// A task can begin during each wait.
Async<void> PgController::Impl::finish_interrupted_work(TimePoint deadline) {
  postmaster.end_moved();
  places.choose();
  auto checked = co_await copier.check_old_data(deadline);
  if (!task_running) {
    copy.finish_swap();
    const auto ended = co_await marks.end_unseen_promotion();
    if (ended.has_error()) log.error("{}", ended.error().text());
  }
  if (!task_running) set_aside_unfinished();
  co_return checked;
}

// Saves the end of the cluster's pause again if the last write has failed.
void PgController::Impl::repeat_end_of_pause() {
  if (saved_pause.needs_repeat() && !dynamic.pause && !background.closed())
    background.spawn(saved_pause.end(configuration.dynamic_config_path(), TimePoint::max()),
                     "save the end of the pause");
}

// Removes the data that a new copy has replaced, once that copy has proved to be good.
// `stream_accepted`: the upstream has sent WAL for some time.
void PgController::Impl::remove_replaced_data(const NodeView& view, bool stream_accepted) {
  // A new copy can be promoted before a second observation sees its stream. A copy that has never
  // streamed may be an old backup, so the replaced data are kept then.
  const bool leads_replica =
      copy.has_streamed() && view.role == NodeView::Role::primary &&
      std::ranges::contains(view.wal_senders, "streaming", &WalSender::state);
  if (view.running()) copy.finish_removal();
  if (stream_accepted || leads_replica)
    copy.remove_replaced(view.system_id, leads_replica, view.upstream_end);
}

// The upkeep that needs an answer of the server.
void PgController::Impl::look_after_answering_server(const NodeView& view, pid_t server) {
  const bool accepted = observer.stream_accepted(view);
  answered_at = view.observed_at;
  if (view.streaming && !task_running) copy.note_stream(view.last_lsn());
  for (const auto& slot : view.logical_slots) slots.note(slot);
  unneeded_wal.note(view);
  if (!task_running) remove_replaced_data(view, accepted);
  if (!task_running && accepted) archive.warn_of_unchecked_restore(view);
  look_after_running_server(view, server);
}

// Starts the background work for a server that answers: for its archive, its log, its configuration
// files, its synchronous commits and the marks of its timelines.
void PgController::Impl::look_after_running_server(const NodeView& view, pid_t server) {
  if (!task_running && !background.closed()) {
    unarchived_wal.look_at_standby(view);
    unarchived_wal.go_on();
    if (!dynamic.pause) unneeded_wal.look(view);
  }

  server_log.keep_small();
  // A WAL receiver that still fails logs its error again after the replay.
  if (view.streaming || (view.replays && view.restore_command.empty()))
    server_log.forget_words_of_receiver();
  if (!task_running && configuration.restores()) forget_old_archive_misses(options.data_dir);
  if (!task_running && !background.closed()) configuration.judge_once(server, pending.loaded_at());

  const bool primary = view.role == NodeView::Role::primary;
  // PostgreSQL streams or ends its recovery only after it has replayed the WAL that it had at its start.
  if (!task_running && (view.streaming || primary) && exists(places.crash_note()))
    ::unlink(places.crash_note().c_str());
  if ((primary || !task_running) && !background.closed() && sync_commits.needs_look(primary)) {
    const Duration limit = primary ? checkpoint_limit : Duration(1s);
    background.spawn(sync_commits.look(clock.now() + limit), "whether commits wait");
  }

  if (!task_running && !background.closed()) {
    if (primary) {
      marks.offer_to_archive(server,
                             [this](TimelineId line) { return archive.has_timeline(line); });
      marks.keep_history(view.timeline);
      // A commit could prevent the demotion of this site.
      if (clock.now() < may_write_until && !dynamic.standby_cluster) {
        router_access.look_after(server);
        observer.archive_health().end_shared_segment(view);
      }
    }
    if (view.role == NodeView::Role::replica) marks.clean(server);
  }
}

boost::asio::awaitable<void> PgController::Impl::look_after_standby_without_stream(
    TimePoint deadline) {
  // PostgreSQL also restarts itself, after the crash of a backend. It must find all its WAL then, too.
  const auto completed = co_await marks.complete_newest(deadline);
  warn_of(log, completed);
  // A rejoin task ends a restore_command that hangs. But a replica with the tag nostream gets no such
  // task while it only waits.
  if (options.nostream && configuration.restores() && !dynamic.pause && postmaster.is_standby())
    archive.end_slow_restore(startup_process_of(postmaster.pid()).pid, 5min);
}

}  // namespace spilo::pg
