// The order of the steps of an observation. Observer and DirectoryObserver fill the view. The steps that
// change the data directory are in upkeep.cpp.
#include "base/files.hpp"
#include "impl.hpp"
#include "model/verification.hpp"
#include "wal/shutdown_segment.hpp"

namespace spilo::pg {

namespace {

json::Value report_in(const std::string& path) {
  const auto report = read_file(path);
  if (report.has_error()) return {};
  auto parsed = json::parse(*report);
  return parsed.has_value() && parsed->is_object() ? std::move(*parsed) : json::Value();
}

void look_at_backup_status(const std::string& path, NodeView& view) {
  if (path.empty()) return;
  view.backup = report_in(path);
  if (auto record = report_in(path + verification_suffix); record.is_object())
    view.backup.set(verification_key, std::move(record));
}

}  // namespace

// Returns true if the directory has data that a server can use. Otherwise `view` is complete.
// `ready`: an error if PostgreSQL's programs or the old data could not be checked.
bool PgController::Impl::look_at_data(NodeView& view, const Result<void>& ready) {
  directory_observer.look(view);
  if (ready.has_error() && view.data_dir != NodeView::DataDir::unusable) {
    view.data_dir = NodeView::DataDir::unusable;
    view.problem = ready.error().text();
  }

  if (view.data_dir == NodeView::DataDir::unusable) {
    observer.look_for_server(view);
    return false;
  }

  if (!task_running && exists(places.creating_marker())) {
    recover_interrupted_bootstrap();
    directory_observer.look(view);
  }

  if (view.data_dir != NodeView::DataDir::initialized) {
    view.volume_missing = !missing_mount_of(options.data_dir).empty();
    if (!task_running) observer.look_for_server(view);
    return false;
  }

  if (!task_running) end_abandoned_recovery();
  directory_observer.look_at_volume(view);
  directory_observer.look_at_control_file(view);
  if (view.data_dir == NodeView::DataDir::unusable) {
    observer.look_for_server(view);
    return false;
  }
  return true;
}

Async<NodeView> PgController::Impl::observe(TimePoint deadline) {
  const auto began = clock.now();
  auto answers = co_await disk.answers(deadline);
  if (answers.has_value()) {
    auto view = co_await observe_now(deadline);
    if (view.has_value()) {
      if (copier.risks_tablespaces() && view->problem.empty())
        view->problem = "a program may be writing over the tablespaces";
      view->copy_hangs = task_running && view->down() && copier.hangs_beside_intact_data();
      if (view->copy_hangs) view->problem.clear();
      view->lacks = fitness.lacks();
      observer.merge_with_last(*view);
      if (view->role == NodeView::Role::primary || dynamic.standby_cluster)
        co_await recent_padding.add_to(&*view, deadline);
    }
    co_return view;
  }
  co_return observer.without_disk(began, answers.error());
}

Async<NodeView> PgController::Impl::observe_now(TimePoint deadline) {
  NodeView view;
  // A node that seems to have no data would not count in an election.
  if (copier.keeps_data_aside()) view = before_copy;
  view.observed_at = clock.now();
  view.can_fence = true;
  if (copier.keeps_data_aside()) co_return view;

  auto ready = co_await ensure_programs();
  if (!task_running) {
    const auto finished = co_await finish_interrupted_work(deadline);
    if (finished.has_error()) ready = finished;
  }

  if (!look_at_data(view, ready)) co_return view;
  directory_observer.look_at_notes(view);
  repeat_end_of_pause();
  look_at_backup_status(options.backup_status, view);

  const auto contact = co_await observer.look_at_server(&view, deadline);
  if (!contact) co_return view;
  if (contact->answered) look_after_answering_server(view, contact->file.pid);

  if (view.running()) {
    if (!task_running) logins.start_if_due(view, contact->file);
    if (!task_running && contact->answered)
      fitness.look_after(view, contact->file, pending.loaded_at());
    logins.report(view);
    if (!refused_logins.empty() && !view.configuration_problem.empty())
      view.configuration_problem += "; ";
    view.configuration_problem += refused_logins;
  }
  observer.complete(view, *contact);
  if (contact->answered) server_module.report(view);
  if (contact->answered && view.running()) libraries.look_after(view);

  if (!task_running) archive.end_own_wal_first(view);
  if (task_running || view.role != NodeView::Role::replica || view.streaming) co_return view;

  // The other site may archive its shutdown checkpoint. So may a primary that starts again, and
  // without a synchronous mode the archive can then have commits that no standby has.
  if (configuration.restores() && dynamic.synchronous_mode && !dynamic.standby_cluster &&
      !configuration.keeps_site_restore_command()) {
    const auto last = shutdown_segment(options.data_dir, {view.timeline, view.received});
    if (!last.empty())
      std::ignore = co_await note_archive_misses_aside(clock, options.data_dir, last);
  }
  const bool cancelled = co_await is_cancelled();
  if (!task_running && !cancelled) co_await look_after_standby_without_stream(deadline);
  co_return view;
}

}  // namespace spilo::pg
