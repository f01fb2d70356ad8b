#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "base/warn_of.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/reset_wal.hpp"
#include "impl.hpp"
#include "settings/listen_address.hpp"
#include "spilo/guard/end_server.hpp"
#include "spilo/model/codec.hpp"
#include "wal/log_end.hpp"
#include "wal/restore_calls.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// True if an agent has written this file into a data directory. After a person has emptied the
// directory, for example to get a new copy, a running agent may write some of its files again.
bool is_own_file(const std::string& directory, std::string_view name) {
  // The agent might just be writing the file: see write_file().
  const bool begun = name.ends_with(".tmp");
  const auto final_name = name.substr(0, name.size() - (begun ? 4 : 0));
  if (final_name.starts_with("spilo.accepted.") || final_name == "spilo.cluster.json" ||
      final_name == "patroni.dynamic.json" || final_name == "standby.signal")
    return true;
  if (!final_name.ends_with(".conf")) return false;
  const auto text = read_file(fmt::format("{}/{}", directory, name));
  if (text.has_error()) return begun && text.error().is(errc::not_found);
  // The agent creates an empty base file if there is none.
  return text->starts_with(written_by_agent) ||
         (text->empty() && (begun || final_name.ends_with(".base.conf")));
}

// Returns an entry that is neither the agent's nor the file system's own. Empty: there is none.
Result<std::string> first_foreign_entry(const std::string& path) {
  auto names = names_in(path);
  if (names.empty() && errno != 0) return file_error("read", path);
  for (auto& name : names)
    if (name != "lost+found" && !is_own_entry(path, name) && !is_own_file(path, name))
      return std::move(name);
  return std::string();
}

std::string file_id(const std::string& path) {
  struct statx info {};
  if (::statx(AT_FDCWD, path.c_str(), AT_STATX_DONT_SYNC, STATX_INO | STATX_BTIME, &info) != 0)
    return {};
  // An inode does not identify a file for ever, because a new file can get the inode of a deleted
  // one. So add the time of the file's creation.
  return fmt::format(
      "{:x}.{:x}{:08x}", info.stx_ino, info.stx_btime.tv_sec, info.stx_btime.tv_nsec);
}

// Compares two values of NodeView::start_time. Their text depends on the time zone of the session,
// which an administrator can change.
bool is_same_time(const std::string& one, const std::string& other) {
  const auto time = codec::parse_wall_time(one);
  return one == other || (time && time == codec::parse_wall_time(other));
}

}  // namespace

// Returns the value of NodeView::home. PostgreSQL overwrites pg_control in place, so this file
// keeps its identity as long as the data exist. A copy of the data has a new pg_control, even if it
// has replaced the old data in the same directory. In a snapshot of the whole volume all files keep
// their identities, so add the device.
std::string home_of(const std::string& data_dir) {
  const auto control = file_id(data_dir + "/global/pg_control");
  struct statx place {};
  if (control.empty() || ::statx(AT_FDCWD, data_dir.c_str(), AT_STATX_DONT_SYNC, 0, &place) != 0)
    return {};
  const auto boot = read_file("/proc/sys/kernel/random/boot_id");
  const auto id = boot.has_value() ? boot->substr(0, boot->find('\n')) : std::string();
  return fmt::format("{}-{}@{}-{:x}.{:x}",
                     file_id(data_dir),
                     control,
                     id,
                     place.stx_dev_major,
                     place.stx_dev_minor);
}

void PgController::Impl::look_at_directory(NodeView& view) {
  const auto& path = options.data_dir;
  const auto unusable = [&](std::string why) {
    view.data_dir = NodeView::DataDir::unusable;
    view.problem = std::move(why);
  };
  if (::geteuid() == 0)
    return unusable(
        "PostgreSQL refuses to run as root, so the agent must not be root either: "
        "start it as the user that owns " +
        path);
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) {
    if (errno == EIO || errno == ESTALE)
      return unusable(
          fmt::format("the file system of data_dir {} has failed ({}): check its volume",
                      path,
                      std::strerror(errno)));
    if (errno != ENOENT)
      return unusable(
          fmt::format("data_dir {} can't be read by this user (id {}): {}; correct data_dir, or "
                      "give the user access to the directories above it",
                      path,
                      ::geteuid(),
                      std::strerror(errno)));
    view.data_dir = NodeView::DataDir::empty;
    if (::access(parent_of(path).c_str(), W_OK | X_OK) != 0)
      unusable(
          fmt::format("data_dir {} does not exist and can't be created in {} by this user (id {}): "
                      "{}; create that directory and give it to the user, or correct data_dir",
                      path,
                      parent_of(path),
                      ::geteuid(),
                      std::strerror(errno)));
    return;
  }
  if (!S_ISDIR(info.st_mode)) return unusable("data_dir " + path + " is not a directory");
  if (info.st_uid != ::geteuid())
    return unusable(
        fmt::format("data_dir {} belongs to user id {}, but this agent runs as user id "
                    "{}: start it as the owner, or give the directory to it",
                    path,
                    info.st_uid,
                    ::geteuid()));
  if (::access(path.c_str(), R_OK | W_OK | X_OK) != 0) {
    const char* cure =
        errno == EROFS ? "check its volume, and mount it for writing" : "chmod 700 it";
    return unusable(
        fmt::format("data_dir {} is not writable: {}; {}", path, std::strerror(errno), cure));
  }
  if (data.exchanging())
    return unusable(
        fmt::format("replacing the files of data_dir {} by those in {} is not complete; the log "
                    "gives the reason",
                    path,
                    places.new_dir()));
  if (copy.half_written()) {
    view.data_dir = NodeView::DataDir::empty;
    return;
  }
  const auto version = read_file(path + "/PG_VERSION");
  if (version.has_error()) {
    // The directory is empty only if it could be read. An agent without a free file descriptor can't
    // open any file, and a new copy would replace good data.
    if (!version.error().is(errc::not_found)) return unusable(version.error().detail());
    const auto entry = first_foreign_entry(path);
    if (entry.has_error()) return unusable(entry.error().detail());
    if (entry->empty()) {
      view.data_dir = NodeView::DataDir::empty;
    } else {
      unusable(
          fmt::format("data_dir {} is not empty (it has {}), but has no PG_VERSION: it is no "
                      "PostgreSQL data directory and is left alone; empty it, or correct "
                      "data_dir",
                      path,
                      *entry));
    }
    return;
  }
  if (!programs.fit(*version) && programs.major() != 0)
    return unusable(
        fmt::format("data_dir {} is of PostgreSQL {}, the programs in {} are of {}: "
                    "set bin_dir to the right version",
                    path,
                    std::atoi(version->c_str()),
                    options.bin_dir.empty() ? "PATH" : options.bin_dir,
                    programs.major()));
  // PostgreSQL does not start if other users can write to the directory. With `fsGroup`, Kubernetes
  // gives the group this right each time it mounts the volume.
  if (const auto before = info.st_mode & 07777; (before & 0027) != 0) {
    if (::chmod(path.c_str(), before & 0750) != 0 || ::stat(path.c_str(), &info) != 0 ||
        (info.st_mode & 0027) != 0)
      return unusable(
          fmt::format("data_dir {} has mode {:04o}, and this agent can't change it: PostgreSQL "
                      "wants 0700 or 0750",
                      path,
                      before));
    log.info("the mode of data_dir {} was {:04o}, and is {:04o} now", path, before, before & 0750);
  }
  view.data_dir = NodeView::DataDir::initialized;
}

bool PgController::Impl::has_unfinished_first_copy() const {
  return copy.program_unfinished() && read_cluster_memory(options).newest_grant == 0;
}

bool PgController::Impl::has_no_data() {
  NodeView view;
  look_at_directory(view);
  return view.data_dir == NodeView::DataDir::empty;
}

namespace {

void look_at_disks(const std::string& data_dir, NodeView& view) {
  constexpr std::uint64_t next_writes = 1 << 20;
  constexpr std::uint64_t some_segments = 64 << 20;
  for (const auto& path : {data_dir, data_dir + "/pg_wal"}) {
    struct statvfs disk {};
    if (::statvfs(path.c_str(), &disk) != 0 || disk.f_blocks == 0) continue;
    const auto room = std::uint64_t{disk.f_bavail} * disk.f_frsize;
    view.disk_full |= room < next_writes;
    view.disk_low |= room < some_segments;
    view.wal_room = room;  // the last path is that of the WAL
  }
}

}  // namespace

void PgController::Impl::look_at_control_file(NodeView& view) {
  const auto control = read_control_file(options.data_dir);
  if (control.has_error()) {
    view.data_dir = NodeView::DataDir::unusable;
    view.problem = control.error().text();
    return;
  }
  view.system_id = control->system_id;
  view.control_state = control->state;
  view.checkpoint_lsn = control->checkpoint;
  view.redo = control->redo;
  view.control_timeline = control->timeline;
  timelines.use_segment_size(control->wal_segment_size);
  if (control->shut_down()) view.checkpoint_end = checkpoint_record_end(*control);
  view.can_rewind = (control->checksums || control->wal_log_hints) && programs.has_pg_rewind() &&
                    configuration.settings().use_pg_rewind;
  const bool standby = control->was_in_recovery() || postmaster.is_standby();
  view.role = standby ? NodeView::Role::replica : NodeView::Role::primary;
  view.timeline = control->timeline;
  if (standby) {
    if (to_int(control->min_recovery_timeline) > to_int(view.timeline))
      view.timeline = control->min_recovery_timeline;
    view.replayed = std::max(control->min_recovery_point, control->checkpoint);
  } else if (control->shut_down()) {
    view.flushed = view.checkpoint_end;
  } else {
    view.flushed = control->checkpoint;
    // After a promotion, only min_recovery_timeline in pg_control has the new timeline, until the
    // first checkpoint is complete.
    view.timeline = std::max(view.timeline, control->min_recovery_timeline);
  }
  // No replica can have the checkpoint of pg_resetwal, so a successor must not be required to have it.
  if (wal_was_reset(*control)) view.checkpoint_lsn = view.checkpoint_end = Lsn{};
  view.from_backup = !data.mixed_files() && exists(options.data_dir + "/recovery.signal");
  view.recovers_backup = view.from_backup && !exists(options.data_dir + "/standby.signal");
  if (data.mixed_files())
    view.problem =
        "pg_rewind or a copy was interrupted: this directory must not be started, only rejoined";
  // This marker file is outside of the data directory. If a person replaces the files there by a
  // backup, the marker stays, and that person must remove it.
  if (exists(places.rewinding_marker()))
    view.problem += "; if you have replaced its files since, remove " + places.rewinding_marker();
}

namespace {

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

namespace {
constexpr const char* killed_but_waiting =
    "the server was killed, but some of its processes still wait for the disk";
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

void PgController::Impl::look_at_address(NodeView& view, const PostmasterFile& file) const {
  if (file.single_user || file.port == 0) return;
  // postmaster.pid has only the first host. So use the command line, or else the server's answer.
  auto hosts = postmaster.listen_addresses();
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
  if (copier.keeps_data_aside()) co_return view;
  auto ready = co_await ensure_programs();
  if (!task_running) postmaster.end_moved();
  if (!task_running) {
    places.choose();
    const auto checked = co_await copier.check_old_data(deadline);
    if (checked.has_error()) ready = checked;
  }
  if (!task_running) {
    copy.finish_swap();
    const auto ended = co_await marks.end_unseen_promotion();
    if (ended.has_error()) log.error("{}", ended.error().text());
  }
  if (!task_running) set_aside_unfinished();
  look_at_directory(view);
  if (ready.has_error() && view.data_dir != NodeView::DataDir::unusable) {
    view.data_dir = NodeView::DataDir::unusable;
    view.problem = ready.error().text();
  }
  if (view.data_dir == NodeView::DataDir::unusable) {
    look_for_server(view);
    co_return view;
  }
  if (!task_running && exists(places.creating_marker())) {
    recover_interrupted_bootstrap();
    look_at_directory(view);
  }
  if (view.data_dir != NodeView::DataDir::initialized) {
    view.volume_missing = !missing_mount_of(options.data_dir).empty();
    if (!task_running) look_for_server(view);
    co_return view;
  }
  if (!task_running) end_abandoned_recovery();
  view.home = home_of(options.data_dir);
  look_at_disks(options.data_dir, view);
  look_at_control_file(view);
  if (view.data_dir == NodeView::DataDir::unusable) {
    look_for_server(view);
    co_return view;
  }
  view.remembered = read_cluster_memory(options);
  view.unfinished_first_copy = has_unfinished_first_copy();
  if (auto saved = read_file(configuration.dynamic_config_path()); saved.has_value())
    view.saved_config = std::move(*saved);
  if (saved_pause.needs_repeat() && !dynamic.pause && !background.closed())
    background.spawn(saved_pause.end(configuration.dynamic_config_path(), TimePoint::max()),
                     "save the end of the pause");
  if (!options.backup_status.empty())
    if (const auto report = read_file(options.backup_status); report.has_value())
      if (auto parsed = json::parse(*report); parsed.has_value() && parsed->is_object())
        view.backup = std::move(*parsed);
  const auto file = postmaster.live();
  if (const pid_t hidden = file ? 0 : postmaster.hidden(); hidden != 0) {
    view.data_dir = NodeView::DataDir::unusable;
    view.process = NodeView::Process::hung;
    view.problem = fmt::format(
        "process {} may be its server, but the system hides that process from this agent. Remove "
        "PrivateUsers= from the systemd unit, end process {}, and start the agent again. If this "
        "process is another program, remove {}/postmaster.pid",
        hidden,
        hidden,
        options.data_dir);
    co_return view;
  }
  if (!file) {
    // The server may have ended after the agent read the control file. So read this file again to
    // get its final content.
    look_at_control_file(view);
    report_down(view);
    co_return view;
  }
  // If a task runs a single-user server, do not reap that process here: the task needs its exit
  // status.
  if (!file->single_user || !task_running) postmaster.adopt(file->pid);
  view.postmaster_pid = file->pid;
  // A single-user server that recovers from a crash is not a primary, even if its data directory
  // looks like one: no client can connect to it.
  if (file->single_user) view.role = NodeView::Role::unknown;
  auto answer = co_await ask_server(&view, *file, deadline);
  if (answer.has_error()) {
    if (!postmaster.live()) {
      view.postmaster_pid = 0;
      look_at_control_file(view);
      report_down(view);
      co_return view;
    }
    without_answer(view, *file, answer.error());
    // Read the control file again: the server writes to it while it stops.
    if (view.process == NodeView::Process::stopping) look_at_control_file(view);
    if (view.process == NodeView::Process::starting && view.role == NodeView::Role::replica) {
      const auto looked = co_await look_for_wait(&view, deadline);
      if (looked.has_error()) log.debug("{}", looked.error().text());
    }
    // A refused connection is no sign of a lock. For example, the server can't start new processes,
    // and would not serve clients after a promotion either.
    const bool refused = answer.error().is(errc::unavailable);
    if (view.process == NodeView::Process::hung && view.role == NodeView::Role::replica &&
        !refused) {
      const auto limit = std::max<TimePoint>(deadline, clock.now() + 1s);
      const auto looked = co_await look_for_lock(&view, *file, limit);
      if (looked.has_error()) log.debug("{}", looked.error().text());
    }
  } else {
    end_when_silent = Lsn{};
    view.process = postmaster.stopping() ? NodeView::Process::stopping : NodeView::Process::running;
    const auto& led = view.remembered.led_server;
    view.never_led = view.accepts_writes() && !led.empty() && !is_same_time(led, view.start_time) &&
                     !postmaster.started_by_patroni();
    session.look_for_silence(*file);
    // resume_replay() can end PostgreSQL. Another member might then be promoted without the rest of the
    // other site's archive. So leave the restart to the promotion: see correct_parameters().
    const bool awaits_promotion = configuration.keeps_site_restore_command() && !dynamic.pause;
    if (view.replay_paused && !awaits_promotion && clock.now() >= replay_looked_at + 30s) {
      replay_looked_at = clock.now();
      background.spawn(resume_replay(), "resume the replay");
    }
    // A frozen postmaster whose stop has timed out still counts as stopping, so that the rule stop-stuck kills it.
    // The rules do not end a hung server during a handover.
    if (session.silent() && (task_running || !postmaster.stopping())) {
      view.process = NodeView::Process::hung;
      view.problem = "the postmaster does not answer new connections";
    }
    // The upstream can begin a stream, and only then notice that it has removed the WAL.
    const bool accepted = view.streaming && clock.now() >= streams_since + 1s;
    if (view.streaming && !task_running) copy.note_stream(view.last_lsn());
    for (const auto& slot : view.logical_slots) slots.note(slot);
    // A new copy can be promoted before a second observation sees its stream. A copy that has never
    // streamed may be an old backup, so the replaced data are kept then.
    const bool leads_replica =
        copy.has_streamed() && view.role == NodeView::Role::primary &&
        std::ranges::count(view.wal_senders, "streaming", &WalSender::state) > 0;
    if (!task_running && view.running()) copy.finish_removal();
    if (!task_running && (accepted || leads_replica))
      copy.remove_replaced(view.system_id, leads_replica, view.upstream_end);
    view.lacks_archive =
        view.role == NodeView::Role::replica && view.running() && view.problem.empty() &&
        configuration.restores() &&
        (view.restore_command.empty() || first_hidden_by(view.restore_command) != TimelineId{});
    const bool unchecked = !task_running && accepted && !view.restore_command.empty() &&
                           !configuration.restores() && !is_checked(view.restore_command);
    if (unchecked && !std::exchange(told_unchecked_restore, true))
      log.warning(
          "restore_command is set outside the agent's configuration, so the agent can't check the "
          "files that it returns. An incomplete WAL segment can then lose commits in a failover. "
          "Move the setting to postgresql.recovery_conf");
    if (!task_running && !background.closed()) {
      unarchived_wal.look_at_standby(view);
      unarchived_wal.go_on();
    }
    server_log.keep_small();
    if (!task_running && !background.closed())
      configuration.judge_once(file->pid, pending.loaded_at());
    const bool primary = view.role == NodeView::Role::primary;
    if ((primary || !task_running) && !background.closed() && sync_commits.needs_look(primary)) {
      const Duration limit = primary ? checkpoint_limit : Duration(1s);
      background.spawn(sync_commits.look(clock.now() + limit), "whether commits wait");
    }
    if (!task_running && !background.closed()) {
      if (view.role == NodeView::Role::primary)
        marks.offer_to_archive(file->pid, [this](TimelineId line) { return is_archived(line); });
      if (primary) marks.keep_history(view.timeline);
      if (view.role == NodeView::Role::replica) marks.clean(file->pid);
    }
  }
  look_at_address(view, *file);
  if (view.process == NodeView::Process::hung) {
    // The disk of the WAL may hang, too, so use the last observation.
    if (seen && seen->postmaster_pid == file->pid)
      view.wal_timeline = std::max(seen->timeline, seen->wal_timeline);
  } else if (answer.has_error() || view.replays) {
    look_at_wal_files(options.data_dir, view);
  }
  // End the effect of put_own_wal_first() if the server has left that timeline, or needs more WAL to start.
  if (!task_running && (view.running() || view.waits_for_primary)) {
    const auto kept = read_file(own_wal_first_path());
    if (kept.has_value() &&
        (view.waits_for_primary || *kept < fmt::format("{:08X}", to_int(view.timeline))))
      show_archived_timelines();
  }
  // PostgreSQL also restarts itself, after the crash of a backend. It must find all its WAL then, too.
  if (!task_running && view.role == NodeView::Role::replica && !view.streaming) {
    const auto completed = co_await marks.complete_newest(deadline);
    warn_of(log, completed);
    // A replica with the tag nostream gets no rejoin task while it only waits. That task would end a restore_command that hangs.
    if (options.nostream && configuration.restores() && !dynamic.pause && postmaster.is_standby())
      leave_archive(startup_process_of(postmaster.pid()).pid, 5min);
  }
  co_return view;
}

}  // namespace spilo::pg
