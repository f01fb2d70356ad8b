// Observes the data and the server, step by step. The steps that also change something are in
// upkeep.cpp.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "impl.hpp"
#include "settings/listen_address.hpp"
#include "spilo/guard/end_server.hpp"
#include "spilo/model/codec.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr const char* killed_but_waiting =
    "the server was killed, but some of its processes still wait for the disk";

// Compares two values of NodeView::start_time. Their text depends on the time zone of the session,
// which an administrator can change.
bool is_same_time(const std::string& one, const std::string& other) {
  const auto time = codec::parse_wall_time(one);
  return one == other || (time && time == codec::parse_wall_time(other));
}

void look_at_backup_status(const std::string& path, NodeView& view) {
  if (path.empty()) return;
  const auto report = read_file(path);
  if (report.has_error()) return;
  if (auto parsed = json::parse(*report); parsed.has_value() && parsed->is_object())
    view.backup = std::move(*parsed);
}

void look_at_wal_files(const std::string& data_dir, NodeView& view) {
  if (view.role != NodeView::Role::replica || view.streaming) return;
  if (const auto control = read_control_file(data_dir); control.has_value())
    view.wal_timeline = newest_wal_timeline(data_dir, *control);
}

// Whether the file system has failed, for example because its volume is lost.
bool has_failed(const std::string& data_dir) {
  const int fd = ::open((data_dir + "/PG_VERSION").c_str(), O_RDONLY | O_CLOEXEC);
  char byte = 0;
  const bool read = fd >= 0 && ::read(fd, &byte, 1) >= 0;
  const int problem = read ? 0 : errno;
  if (fd >= 0) ::close(fd);
  return problem == EIO || problem == ESTALE;
}

}  // namespace

// Finds out whether a server runs, although the data directory or the programs can't be used. If
// the agent believed that the server was down, it would release the lock, while the server might
// still acknowledge commits.
void PgController::Impl::look_for_server(NodeView& view) {
  const auto file = postmaster.live();
  guard::DirectoryId id;
  const int error = guard::directory_id(options.data_dir.c_str(), id);
  const bool gone = error == ENOENT || error == ENOTDIR;
  // If the directory can't be read now, look for the processes of the server that ran there before.
  // They can outlive their postmaster.
  const bool processes = error == 0 ? guard::server_processes_exist(options.data_dir.c_str())
                                    : !gone && postmaster.server_can_act();
  if (!file && !processes) return;
  if (file) {
    postmaster.adopt(file->pid);
    view.postmaster_pid = file->pid;
  }
  view.process = NodeView::Process::hung;
  view.disk_failed = has_failed(options.data_dir);
  // If standby.signal can't be seen, assume that the server is a primary, which is the more
  // dangerous case.
  view.role = postmaster.is_standby() ? NodeView::Role::replica : NodeView::Role::primary;
}

void PgController::Impl::report_down(NodeView& view) {
  if (postmaster.pid() != 0 || !postmaster.left_nothing()) postmaster.ended(postmaster.pid());
  const bool waits =
      !postmaster.left_nothing() && guard::server_processes_exist(options.data_dir.c_str());
  if (waits) {
    if (postmaster.server_can_act()) {
      view.process = NodeView::Process::hung;
      view.problem = "the postmaster is gone, but processes of its server can't be killed yet";
      return;
    }
    view.problem = killed_but_waiting;
  }
  const bool clean =
      view.control_state == "shut down" || view.control_state == "shut down in recovery";
  view.process = clean ? NodeView::Process::stopped : NodeView::Process::crashed;
  if (!waits) look_at_wal_files(options.data_dir, view);
  if (clean || view.role != NodeView::Role::primary) return;
  if (waits) {
    // Reading the WAL could block the agent for as long as the disk hangs.
    if (seen) view.flushed = std::max(view.flushed, seen->flushed);
    return;
  }
  const auto control = read_control_file(options.data_dir);
  if (control.has_error()) return;
  // Without WAL files the end of the log is unknown: perhaps the volume of pg_wal is not mounted yet.
  // The position of the last checkpoint would look as if the data came from a backup.
  const auto end = log_end(options.data_dir, *control);
  view.flushed = end == Lsn{} ? Lsn{} : std::max(view.flushed, end);
}

// For a server whose postmaster.pid names no process that the agent can see.
void PgController::Impl::look_without_postmaster(NodeView& view) {
  if (const pid_t hidden = postmaster.hidden(); hidden != 0) {
    view.data_dir = NodeView::DataDir::unusable;
    view.process = NodeView::Process::hung;
    view.problem = fmt::format(
        "process {} may be its server, but the system hides that process from this agent. Remove "
        "PrivateUsers= from the systemd unit, end process {}, and start the agent again. If this "
        "process is another program, remove {}/postmaster.pid",
        hidden,
        hidden,
        options.data_dir);
    return;
  }
  // The server may have ended after the agent read the control file. So read this file again to
  // get its final content.
  look_at_control_file(view);
  report_down(view);
}

// Derives the state of the server from the error after a question. Either the server has refused
// the question, or it has not answered.
void PgController::Impl::without_answer(NodeView& view,
                                        const PostmasterFile& file,
                                        const Error& error) {
  view.problem = error.text();
  // The agent connects to the loopback address, but a server's certificate is usually valid only
  // for the name that other machines use. So add advice to the error.
  if (!options.use_unix_socket &&
      view.problem.find("does not match host name") != std::string::npos)
    view.problem +=
        "; set postgresql.use_unix_socket: true, and this agent needs no certificate of its server";
  if (postmaster.stopping() || file.status == "stopping") {
    view.process = NodeView::Process::stopping;
  } else if (error.is(errc::denied) || error.is(errc::command_failed)) {
    // The server answers, but refuses the agent. `spiloctl list` shows why.
    view.process = NodeView::Process::running;
    view.configuration_problem = "the agent can't read the server's state: " + view.problem;
  } else if (file.status == "starting" || file.status.empty() || file.single_user) {
    view.process = NodeView::Process::starting;
  } else if (error.is(errc::unavailable) && !sqlstate_in(error.detail()).empty()) {
    view.process = NodeView::Process::starting;  // 57P03 with "ready": recovering from a crash
  } else {
    view.process = NodeView::Process::hung;
  }
}

// Finds out what a server that has not answered is doing. `error`: the result of the question.
boost::asio::awaitable<void> PgController::Impl::look_at_silent_server(NodeView* view,
                                                                       PostmasterFile file,
                                                                       Error error,
                                                                       TimePoint deadline) {
  without_answer(*view, file, error);
  // Read the control file again: the server writes to it while it stops.
  if (view->process == NodeView::Process::stopping) look_at_control_file(*view);
  if (view->process == NodeView::Process::starting && view->role == NodeView::Role::replica) {
    const auto looked = co_await look_for_wait(view, deadline);
    if (looked.has_error()) log.debug("{}", looked.error().text());
  }
  // A refused connection is no sign of a lock. For example, the server can't start new processes,
  // and would not serve clients after a promotion either.
  const bool refused = error.is(errc::unavailable);
  if (view->process == NodeView::Process::hung && view->role == NodeView::Role::replica &&
      !refused) {
    const auto limit = std::max<TimePoint>(deadline, clock.now() + 1s);
    const auto looked = co_await look_for_lock(view, file, limit);
    if (looked.has_error()) log.debug("{}", looked.error().text());
  }
}

// Completes the view of a server that has answered, and does the upkeep that needs this answer.
void PgController::Impl::look_at_answering_server(NodeView& view, const PostmasterFile& file) {
  end_when_silent = Lsn{};
  view.process = postmaster.stopping() ? NodeView::Process::stopping : NodeView::Process::running;
  const auto& led = view.remembered.led_server;
  view.never_led = view.accepts_writes() && !led.empty() && !is_same_time(led, view.start_time) &&
                   !postmaster.started_by_patroni();
  session.look_for_silence(file);
  look_after_paused_replay(view);
  // If the stop of a frozen postmaster has timed out, the server still counts as stopping, so that the
  // rule stop-stuck kills it. The rules do not end a hung server during a handover.
  if (session.silent() && (task_running || !postmaster.stopping())) {
    view.process = NodeView::Process::hung;
    view.problem = "the postmaster does not answer new connections";
  }
  // The upstream can begin a stream, and only then notice that it has removed the WAL.
  const bool accepted = view.streaming && clock.now() >= streams_since + 1s;
  if (view.streaming && !task_running) copy.note_stream(view.last_lsn());
  for (const auto& slot : view.logical_slots) slots.note(slot);
  if (!task_running) remove_replaced_data(view, accepted);
  view.lacks_archive =
      view.role == NodeView::Role::replica && view.running() && view.problem.empty() &&
      configuration.restores() &&
      (view.restore_command.empty() || first_hidden_by(view.restore_command) != TimelineId{});
  if (!task_running && accepted) warn_of_unchecked_restore(view);
  look_after_running_server(view, file.pid);
}

// Finds the newest timeline in the WAL files, unless the server's answer has told it.
void PgController::Impl::look_at_wal_timeline(NodeView& view, pid_t server, bool answered) {
  if (view.process == NodeView::Process::hung) {
    // The disk of the WAL may hang, too, so use the last observation.
    if (seen && seen->postmaster_pid == server)
      view.wal_timeline = std::max(seen->timeline, seen->wal_timeline);
  } else if (!answered || view.replays) {
    look_at_wal_files(options.data_dir, view);
  }
}

void PgController::Impl::look_at_address(NodeView& view, const PostmasterFile& file) const {
  if (file.single_user || file.port == 0) return;
  // postmaster.pid has only the first host. So use the command line, or else the server's answer.
  auto hosts = listen_addresses_of(places.data_dir());
  const auto* change = view.pending_restart_reason.find("listen_addresses");
  if (hosts.empty() && view.running() && view.problem.empty())
    hosts = change != nullptr ? change->get_string("old_value") : local.listen;
  view.former_url = former_url(local, hosts, file.port);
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
      // A server that does not answer does not tell the end of its WAL. The control file shows only
      // its last checkpoint, and with that position the data would seem to come from a backup.
      const auto told = seen && view->alive() && !view->problem.empty() ? seen->flushed : Lsn{};
      // Data that can't be read now may become readable again.
      if (seen && view->data_dir == NodeView::DataDir::unusable)
        view->wal_timeline = std::max(seen->timeline, seen->wal_timeline);
      seen = *view;
      seen->flushed = std::max(seen->flushed, told);
      if (view->role == NodeView::Role::primary || dynamic.standby_cluster)
        co_await recent_padding.add_to(&*view, deadline);
    }
    co_return view;
  }
  NodeView view;
  if (seen && seen->alive() && !postmaster.server_can_act()) {
    view = *seen;
    view.observed_at = began;
    view.process = NodeView::Process::crashed;
    view.postmaster_pid = 0;
    view.problem = killed_but_waiting;
    co_return view;
  }
  // After an error, the caller uses its last observation. If there is none, return this view: it
  // shows neither an empty data directory nor a server that is down. Both would be wrong if the
  // disk only hangs.
  if (seen) co_return answers.error();
  view.observed_at = began;
  view.can_fence = true;
  view.data_dir = NodeView::DataDir::unusable;
  view.process = NodeView::Process::hung;
  view.role = NodeView::Role::primary;
  view.problem = answers.error().detail();
  co_return view;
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
  look_at_notes(view);
  repeat_end_of_pause();
  look_at_backup_status(options.backup_status, view);
  const auto file = postmaster.live();
  if (!file) {
    look_without_postmaster(view);
    co_return view;
  }
  // If a task runs a single-user server, do not reap that process here: the task needs its exit
  // status.
  if (!file->single_user || !task_running) postmaster.adopt(file->pid);
  view.postmaster_pid = file->pid;
  // PostgreSQL writes its first status after it has opened all sockets.
  view.listens = !file->single_user && !file->status.empty();
  // A single-user server that recovers from a crash is not a primary, even if its data directory
  // looks like one: no client can connect to it.
  if (file->single_user) view.role = NodeView::Role::unknown;
  const auto answer = co_await ask_server(&view, *file, deadline);
  if (answer.has_value()) {
    look_at_answering_server(view, *file);
  } else if (postmaster.live()) {
    co_await look_at_silent_server(&view, *file, answer.error(), deadline);
  } else {
    view.postmaster_pid = 0;
    look_at_control_file(view);
    report_down(view);
    co_return view;
  }
  if (view.running()) {
    if (!task_running) logins.start_if_due(view, *file);
    logins.report(view);
  }
  look_at_address(view, *file);
  look_at_wal_timeline(view, file->pid, answer.has_value());
  if (!task_running) end_own_wal_first(view);
  if (!task_running && view.role == NodeView::Role::replica && !view.streaming)
    co_await look_after_standby_without_stream(deadline);
  co_return view;
}

}  // namespace spilo::pg
