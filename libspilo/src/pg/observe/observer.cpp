#include "observe/observer.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "guard/end_server.hpp"
#include "model/codec.hpp"
#include "os/read_file.hpp"
#include "pg/datadir/control_file.hpp"
#include "settings/listen_address.hpp"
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

void look_at_wal_files(const std::string& data_dir, NodeView& view) {
  if (view.role != NodeView::Role::replica || view.streaming) return;
  if (const auto control = read_control_file(data_dir); control.has_value())
    view.wal_timeline = newest_wal_timeline(data_dir, *control);
}

// Whether the file system has failed, for example because its volume is lost.
bool has_failed(const std::string& data_dir) {
  const auto version = read_whole_file(data_dir + "/PG_VERSION");
  const int problem = version ? 0 : version.error().value();
  return problem == EIO || problem == ESTALE;
}

}  // namespace

// Finds out whether a server runs, although the data directory or the programs can't be used. If
// the agent believed that the server was down, it would release the lock, while the server might
// still acknowledge commits.
void Observer::look_for_server(NodeView& view) {
  const auto file = postmaster_.live();
  guard::DirectoryId id;
  const int error = guard::directory_id(options_.data_dir.c_str(), id);
  const bool gone = error == ENOENT || error == ENOTDIR;
  // If the directory can't be read now, look for the processes of the server that ran there before.
  // They can outlive their postmaster.
  const bool processes = error == 0 ? guard::server_processes_exist(options_.data_dir.c_str())
                                    : !gone && postmaster_.server_can_act();
  if (!file && !processes) return;
  if (file) {
    postmaster_.adopt(file->pid);
    view.postmaster_pid = file->pid;
  }

  view.process = NodeView::Process::hung;
  view.disk_failed = has_failed(options_.data_dir);
  // If standby.signal can't be seen, assume that the server is a primary, which is the more
  // dangerous case.
  view.role = postmaster_.is_standby() ? NodeView::Role::replica : NodeView::Role::primary;
}

void Observer::report_down(NodeView& view) {
  settings_of_ = 0;
  if (postmaster_.pid() != 0 || !postmaster_.left_nothing()) postmaster_.ended(postmaster_.pid());
  const bool waits =
      !postmaster_.left_nothing() && guard::server_processes_exist(options_.data_dir.c_str());
  if (waits) {
    if (postmaster_.server_can_act()) {
      view.process = NodeView::Process::hung;
      view.problem = "the postmaster is gone, but processes of its server can't be killed yet";
      return;
    }
    view.problem = killed_but_waiting;
  }

  const bool clean =
      view.control_state == "shut down" || view.control_state == "shut down in recovery";
  view.process = clean ? NodeView::Process::stopped : NodeView::Process::crashed;
  if (!waits) look_at_wal_files(options_.data_dir, view);
  if (clean || view.role != NodeView::Role::primary) return;
  if (waits) {
    // Reading the WAL could block the agent for as long as the disk hangs.
    if (last_) view.flushed = std::max(view.flushed, last_->flushed);
    return;
  }

  const auto control = read_control_file(options_.data_dir);
  if (control.has_error()) return;
  // Without WAL files the end of the log is unknown: perhaps the volume of pg_wal is not mounted yet.
  // The position of the last checkpoint would look as if the data came from a backup.
  const auto end = log_end(options_.data_dir, *control);
  view.flushed = end == Lsn{} ? Lsn{} : std::max(view.flushed, end);
}

// For a server whose postmaster.pid names no process that the agent can see.
void Observer::look_without_postmaster(NodeView& view) {
  if (const pid_t hidden = postmaster_.hidden(); hidden != 0) {
    view.data_dir = NodeView::DataDir::unusable;
    view.process = NodeView::Process::hung;
    view.problem = fmt::format(
        "process {} may be its server, but the system hides that process from this agent. Remove "
        "PrivateUsers= from the systemd unit, end process {}, and start the agent again. If this "
        "process is another program, remove {}/postmaster.pid",
        hidden,
        hidden,
        options_.data_dir);
    return;
  }

  // The server may have ended after the agent read the control file. So read this file again to
  // get its final content.
  directory_.look_at_control_file(view);
  report_down(view);
}

// Derives the state of the server from the error after a question. Either the server has refused
// the question, or it has not answered.
void Observer::without_answer(NodeView& view, const PostmasterFile& file, const Error& error) {
  view.problem = error.text();
  // The agent connects to the loopback address, but a server's certificate is usually valid only
  // for the name that other machines use. So add advice to the error.
  if (!options_.use_unix_socket && view.problem.contains("does not match host name"))
    view.problem +=
        "; set postgresql.use_unix_socket: true, and this agent needs no certificate of its server";
  if (postmaster_.stopping() || file.status == "stopping") {
    view.process = NodeView::Process::stopping;
  } else if (error.is(errc::denied) || error.is(errc::command_failed)) {
    // The server answers, but refuses the agent. `spiloctl list` shows why.
    view.process = NodeView::Process::running;
    view.configuration_problem = "the agent can't read the server's state: " + view.problem;
  } else if (file.status == "starting" || file.status.empty() || file.single_user) {
    view.process = NodeView::Process::starting;
  } else if (const auto state = sqlstate_in(error.detail()); state == "57P02" || state == "57P03") {
    // With "ready", the server recovers from a crash. 57P01 is no sign of a crash: a user's
    // pg_terminate_backend() causes it.
    view.process = NodeView::Process::starting;
  } else {
    view.process = NodeView::Process::hung;
  }
}

// Finds out what a server that has not answered is doing. `error`: the result of the question.
boost::asio::awaitable<void> Observer::look_at_silent_server(NodeView* view,
                                                             PostmasterFile file,
                                                             Error error,
                                                             TimePoint deadline) {
  without_answer(*view, file, error);
  // Read the control file again: the server writes to it while it stops.
  if (view->process == NodeView::Process::stopping) directory_.look_at_control_file(*view);
  if (view->process == NodeView::Process::starting && view->role == NodeView::Role::replica) {
    const auto looked = co_await look_for_wait(view, deadline);
    if (looked.has_error()) log_.debug("{}", looked.error().text());
  }

  // A refused connection is no sign of a lock. For example, the server can't start new processes,
  // and would not serve clients after a promotion either.
  if (view->process != NodeView::Process::hung || error.is(errc::unavailable)) co_return;
  if (view->role == NodeView::Role::replica) {
    const auto limit = std::max<TimePoint>(deadline, clock_.now() + 1s);
    const auto looked = co_await look_for_lock(view, file, limit);
    if (looked.has_error()) log_.debug("{}", looked.error().text());
  } else {
    view->answered_late_at = answered_late_at_;
    if (!background_.closed() && !std::exchange(warms_up_, true))
      background_.spawn(warm_up_session(file), "a session for a slow primary");
  }
}

// Completes the view of a server that has answered.
void Observer::look_at_answering_server(NodeView& view, const PostmasterFile& file) {
  end_when_silent_ = Lsn{};
  view.process = postmaster_.stopping() ? NodeView::Process::stopping : NodeView::Process::running;
  const auto& led = view.remembered.led_server;
  view.never_led = view.accepts_writes() && !led.empty() && !is_same_time(led, view.start_time) &&
                   !postmaster_.started_by_patroni();
  session_.look_for_silence(file);
  look_after_paused_replay(view);

  // If the stop of a frozen postmaster has timed out, the server still counts as stopping, so that the
  // rule stop-stuck kills it. The rules do not end a hung server during a handover.
  if (session_.silent() && (task_running_ || !postmaster_.stopping())) {
    view.process = NodeView::Process::hung;
    view.problem = "the postmaster does not answer new connections";
  }

  view.lacks_archive =
      view.role == NodeView::Role::replica && view.running() && view.problem.empty() &&
      configuration_.restores() &&
      (view.restore_command.empty() || first_hidden_by(view.restore_command) != TimelineId{});
}

// Finds the newest timeline in the WAL files, unless the server's answer has told it.
void Observer::look_at_wal_timeline(NodeView& view, pid_t server, bool answered) {
  if (view.process == NodeView::Process::hung) {
    // The disk of the WAL may hang, too, so use the last observation.
    if (last_ && last_->postmaster_pid == server)
      view.wal_timeline = std::max(last_->timeline, last_->wal_timeline);
  } else if (!answered || view.replays) {
    look_at_wal_files(options_.data_dir, view);
  }
}

void Observer::look_at_address(NodeView& view, const PostmasterFile& file) const {
  if (file.single_user || file.port == 0) return;
  // postmaster.pid has only the first host. So use the command line, or else the server's answer.
  auto hosts = listen_addresses_of(places_.data_dir());
  const auto* change = view.pending_restart_reason.find("listen_addresses");
  if (hosts.empty() && view.running() && view.problem.empty())
    hosts = change != nullptr ? change->get_string("old_value") : context_.local.listen;
  view.former_url = former_url(context_.local, hosts, file.port);
}

boost::asio::awaitable<std::optional<Observer::Contact>> Observer::look_at_server(
    NodeView* view, TimePoint deadline) {
  const auto file = postmaster_.live();
  if (!file) {
    look_without_postmaster(*view);
    co_return std::nullopt;
  }

  // If a task runs a single-user server, do not reap that process here: the task needs its exit
  // status.
  if (!file->single_user || !task_running_) postmaster_.adopt(file->pid);
  view->postmaster_pid = file->pid;
  // PostgreSQL writes its first status after it has opened all sockets.
  view->listens = !file->single_user && !file->status.empty();

  // A single-user server that recovers from a crash is not a primary, even if its data directory
  // looks like one: no client can connect to it.
  if (file->single_user) view->role = NodeView::Role::unknown;
  const auto answer = co_await ask_server(view, *file, deadline);
  if (answer.has_value()) {
    look_at_answering_server(*view, *file);
  } else if (postmaster_.live()) {
    co_await look_at_silent_server(view, *file, answer.error(), deadline);
  } else {
    view->postmaster_pid = 0;
    directory_.look_at_control_file(*view);
    report_down(*view);
    co_return std::nullopt;
  }

  std::optional<Contact> contact;
  contact.emplace();
  contact->file = *file;
  contact->answered = answer.has_value();
  co_return contact;
}

void Observer::complete(NodeView& view, const Contact& contact) {
  view.has_module = has_module_ && settings_of_ == contact.file.pid;
  look_at_address(view, contact.file);
  look_at_wal_timeline(view, contact.file.pid, contact.answered);
}

// The upstream can begin a stream, and only then notice that it has removed the WAL.
bool Observer::stream_accepted(const NodeView& view) const {
  return view.streaming && clock_.now() >= streams_since_ + 1s;
}

void Observer::merge_with_last(NodeView& view) {
  // A server that does not answer does not tell the end of its WAL. The control file shows only
  // its last checkpoint, and with that position the data would seem to come from a backup.
  const auto told = last_ && view.alive() && !view.problem.empty() ? last_->flushed : Lsn{};
  // Data that can't be read now may become readable again.
  if (last_ && view.data_dir == NodeView::DataDir::unusable)
    view.wal_timeline = std::max(last_->timeline, last_->wal_timeline);
  last_ = view;
  last_->flushed = std::max(last_->flushed, told);
}

Result<NodeView> Observer::without_disk(TimePoint began, const Error& error) const {
  NodeView view;
  if (last_ && last_->alive() && !postmaster_.server_can_act()) {
    view = *last_;
    view.observed_at = began;
    view.process = NodeView::Process::crashed;
    view.postmaster_pid = 0;
    view.problem = killed_but_waiting;
    return view;
  }

  // After an error, the caller uses its last observation. If there is none, return this view: it
  // shows neither an empty data directory nor a server that is down. Both would be wrong if the
  // disk only hangs.
  if (last_) return error;
  view.observed_at = began;
  view.can_fence = true;
  view.data_dir = NodeView::DataDir::unusable;
  view.process = NodeView::Process::hung;
  view.role = NodeView::Role::primary;
  view.problem = error.detail();
  return view;
}

}  // namespace spilo::pg
