// Creates a new cluster with a configured program, for example from a backup. Afterwards it runs
// the recovery and sets the configured passwords: those in the backup might be older.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <sstream>

#include "create/private_socket.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/creation_tag.hpp"
#include "datadir/reset_wal.hpp"
#include "impl.hpp"
#include "model/recovery_parameters.hpp"
#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"
#include "settings/conf_lines.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr std::string_view in_place_mark = "a new cluster is being created in data_dir\n";
constexpr std::string_view recovery_conf_name = "/postgresql.creating.conf";
constexpr Duration whole_recovery_limit = std::chrono::hours(24 * 7);

bool has_signal_file(const std::string& data_dir) {
  return exists(data_dir + "/recovery.signal") || exists(data_dir + "/standby.signal");
}

// The backup's archive_cleanup_command names the archive of the backup's cluster. The replicas of the
// restored cluster would delete WAL there that another restore needs.
Result<void> drop_inherited_cleanup(const PgOptions& options, const Logger& log) {
  const std::string name = "archive_cleanup_command";
  const auto path = fmt::format("{}/{}.base.conf", options.data_dir, options.config_base_name);
  // Do not ask PostgreSQL for the value: the replicas may lack a setting that overrides it here.
  bool is_set = false;
  for (const auto& line : read_conf_lines(path).lines)
    if (line.name == name) is_set = !line.value.empty();
  if (!is_set) return {};
  const auto text = read_file(path);
  if (text.has_error()) return text.error();
  struct stat file{};
  if (::stat(path.c_str(), &file) != 0) return file_error("stat", path);
  log.warning(
      "ignoring the backup's {}. If the replicas need it, set it in postgresql.recovery_conf",
      name);
  return write_file(path, *text + "\n" + conf_line(name, ""), file.st_mode & 0777);
}

// The agent keeps such a value, because the restored cluster may replace the backup's cluster.
boost::asio::awaitable<void> warn_of_inherited_archive(const Configuration& configuration,
                                                       std::string name,
                                                       const Logger& log) {
  const auto value = co_await configuration.in_files(name);
  const auto* own = configuration.settings().parameter(name);
  if (value.has_error() || value->empty() || (own != nullptr && *own == *value)) co_return;
  log.warning(
      "the backup's {0} applies, so this cluster may write its new timeline into the archive of "
      "the backup's cluster. A later restore of that cluster then misses its newer commits. If "
      "that cluster still runs, remove {0} from postgresql.base.conf and postgresql.auto.conf on "
      "every member, and reload. Then remove the new timeline's files from that archive. For later "
      "copies, let the bootstrap method's program remove {0}",
      name);
}

// The arguments that decide where the recovery ends. `pauses`: at its target. `only_backup`: at the end
// of the WAL in the backup.
void add_recovery_arguments(std::vector<std::string>& more, bool pauses, bool only_backup) {
  // A delay is meant for a replica, but PostgreSQL would also apply it to this recovery.
  more.emplace_back("--recovery_min_apply_delay=0");
  // If this recovery fails, the next attempt begins at the backup again, and needs the same WAL.
  more.emplace_back("--archive_cleanup_command=");
  // At a recovery target, PostgreSQL would pause by default, and no operator might notice. So let
  // it promote. Switch hot_standby off, because a hot standby refuses to start if, for example, its
  // max_connections is lower than on the primary.
  if (!pauses) {
    more.emplace_back("--recovery_target_action=promote");
    more.emplace_back("--hot_standby=off");
  }
  // Recover only the WAL in the backup, and all of it. An earlier restore of the same cluster may have
  // left other settings in postgresql.auto.conf. Arguments take precedence over them.
  if (only_backup)
    for (const char* setting : {"restore_command=false",
                                "recovery_target_timeline=latest",
                                "recovery_target=",
                                "recovery_target_lsn=",
                                "recovery_target_name=",
                                "recovery_target_time=",
                                "recovery_target_xid="})
      more.push_back(fmt::format("--{}", setting));
}

// True if the recovery is to pause at its target. If existing recovery settings are kept,
// postgresql.auto.conf takes precedence: an administrator or a backup tool wrote it for this recovery.
bool pauses_at_target(const PgOptions& options, const DirectoryMethod& method) {
  constexpr std::string_view name = "recovery_target_action";
  const auto text = read_file(options.data_dir + "/postgresql.auto.conf");
  auto action = lower_case(method.recovery_conf.get_string(name));
  if (!method.keep_existing_recovery_conf || text.has_error()) return action == "pause";
  std::istringstream lines(lower_case(*text));
  for (std::string line; std::getline(lines >> std::ws, line);)
    if (line.starts_with(name)) action = line.substr(0, line.find('#'));
  return action.contains("pause");
}

// Whether the program has restored a cluster of which members may exist. A snapshot, or a copy of a
// stopped server, has no backup_label, so the age of the cluster decides.
bool is_backup(const PgOptions& options, WallTime restore_began) {
  if (exists(options.data_dir + "/backup_label")) return true;
  const auto control = read_control_file(options.data_dir);
  if (control.has_error()) return false;
  // A cluster with wal_level=minimal has no standbys. But pg_resetwal also records this level.
  if (control->minimal_wal && !wal_was_reset(*control)) return false;
  return initdb_ran_before(control->system_id, restore_began);
}

}  // namespace

Async<void> PgController::Impl::make_restored(DirectoryMethod method) {
  for (const auto& mistake : recovery_mistakes(method))
    if (mistake.prevents_restore)
      co_return Error(errc::invalid_argument, fmt::format("{} {}", mistake.path, mistake.message));
  restore_began = clock.wall_now();
  const bool in_place = method.no_params;
  const auto possible = in_place ? data.may_work_in_place(method.name) : Result<void>();
  if (possible.has_error()) co_return possible.error();
  auto cleaned = co_await copy.clean_leftovers();
  if (cleaned.has_error()) co_return cleaned.error();
  if (in_place && exists(places.rewinding_marker())) {
    // The files in the data directory are incomplete, because an earlier copy or pg_rewind was
    // interrupted. No member is left from which they could be completed. So move them aside and
    // remove their marker.
    if (::rmdir(options.data_dir.c_str()) != 0) {
      const auto moved = data.move_aside(options.data_dir, replaced_kind);
      if (moved.has_error()) co_return moved.error();
      copy.note_replaced();
    }
    ::unlink(places.rewinding_marker().c_str());
  }
  auto marked =
      in_place ? write_file(places.creating_marker(), in_place_mark, 0600) : copy.mark_building();
  if (marked.has_error()) co_return marked.error();
  auto arguments = method.arguments;
  if (!in_place) {
    arguments.emplace_back("scope", options.scope.str());
    arguments.emplace_back("datadir", places.new_dir());
  }
  const auto& target = in_place ? options.data_dir : places.new_dir();
  marked = copier.prepare_creation(target);
  if (marked.has_error()) co_return marked.error();
  // The limit is a week: the program might wait for its backup for long without any output, and
  // there is no other source of the data.
  co_return co_await copier.run(method, std::move(arguments), target, whole_recovery_limit);
}

void PgController::Impl::set_aside_unfinished() {
  const auto mark = read_file(places.creating_marker());
  if (mark.has_error() || *mark != in_place_mark) return;
  // The marker was written before the program began. So older data have come back since.
  struct stat info{};
  if (::stat(places.creating_marker().c_str(), &info) != 0) return;
  // The program itself may have moved an older backup here. That backup still needs its recovery.
  if (!exists(options.data_dir + "/backup_label") &&
      copy.has_older_cluster(WallTime(std::chrono::seconds(info.st_mtim.tv_sec)))) {
    log.warning("the creation of a cluster was interrupted, and {} has older data: using them",
                options.data_dir);
    end_writers_of(options.data_dir);
    ::unlink(places.creating_marker().c_str());
    return;
  }
  log.warning("the creation of this cluster was interrupted ({}): it is set aside",
              places.creating_marker());
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) return log.error("{}", killed.error().text());
  postmaster.ended(postmaster.pid());
  end_writers_of(options.data_dir);
  const auto moved = data.move_aside(options.data_dir, "failed");
  if (moved.has_error()) return log.error("{}", moved.error().text());
  ::unlink(places.creating_marker().c_str());
}

// Sets the signal files as `method` asks, and returns the settings for the recovery.
Result<std::string> PgController::Impl::prepare_recovery(const DirectoryMethod& method,
                                                         bool is_new) {
  auto recovery_settings = conf_line("include", configuration.path());
  // If an administrator has left other recovery settings in postgresql.auto.conf, PostgreSQL uses
  // those.
  if (!is_new)
    for (const auto& [name, value] : configuration.settings().recovery)
      recovery_settings += conf_line(name, value);
  if (!method.keep_existing_recovery_conf) {
    if (has_signal_file(options.data_dir))
      log.warning(
          "ignoring the restore_command and the recovery target in the restored files. To use "
          "them, restore again with bootstrap.{}.keep_existing_recovery_conf: true",
          method.name);
    auto signalled = set_standby_signal(options.data_dir, false);
    if (signalled.has_error()) return signalled.error();
  }
  if (const auto* recovery = method.recovery_conf.as_object(); recovery && !recovery->empty()) {
    auto asked = write_file(options.data_dir + "/recovery.signal", "", 0600);
    if (asked.has_error()) return asked.error();
    if (!method.keep_existing_recovery_conf) {
      // The backup's files may have the target of an earlier restore. Reset all targets first:
      // PostgreSQL refuses even an empty target after another one was set.
      for (const auto& [name, value] : standby_targets())
        recovery_settings += conf_line(name, value);
      recovery_settings += conf_line("recovery_target_inclusive", "on");
      // Also use the recovery settings of the cluster's configuration, for example restore_command.
      for (const auto& [name, value] : configuration.settings().recovery)
        recovery_settings += conf_line(name, value);
    }
    for (const auto& [name, value] : *recovery)
      if (const auto text = parameter_text(value); text && is_recovery_parameter(name))
        recovery_settings += conf_line(name, *text);
  }
  return recovery_settings;
}

// Lets a backup without a signal file recover its own WAL, and then begin a new timeline.
Async<void> PgController::Impl::request_new_timeline(DirectoryMethod method) {
  if (method.keep_existing_recovery_conf)
    log.warning(
        "recovering only the WAL in the backup. To use an archive, bootstrap.{}.command must "
        "create recovery.signal",
        method.name);
  const auto control = read_control_file(options.data_dir);
  if (control.has_value() && wal_was_reset(*control)) {
    // pg_resetwal skips WAL positions, so a former member with newer data can seem to lag. The real end
    // of the backup is unknown. So note position 0: all data on this timeline then count as newer.
    // The first leader adds this note to the key `losses`.
    ClusterMemory memory;
    memory.losses.push_back({control->timeline, Lsn{}});
    const auto notes = cluster_memory_file(options, memory);
    const auto noted = write_file(notes.path, notes.content, 0600);
    if (noted.has_error()) co_return noted.error();
    // After pg_resetwal, PostgreSQL refuses recovery.signal until a server has recorded its wal_level.
    const auto recorded = co_await recover_single_user(false);
    if (recorded.has_error()) co_return recorded.error();
  }
  co_return write_file(options.data_dir + "/recovery.signal", "", 0600);
}

// If the agent and its guard are killed, the recovering server continues while another node creates the
// cluster. Its timeline must not get into the archive then. Without an archive command, PostgreSQL
// keeps the files until its next start.
Async<void> PgController::Impl::hold_back_archiving(std::vector<std::string>* more) {
  more->emplace_back("--archive_command=");
  if (programs.major() >= 15) more->emplace_back("--archive_library=");
  // With `always`, PostgreSQL would also keep each restored segment, and could fill the disk.
  const auto mode = co_await configuration.in_files("archive_mode");
  if (mode.has_error()) co_return mode.error();
  if (*mode == "always") more->emplace_back("--archive_mode=on");
  if (*mode != "off") {
    co_await warn_of_inherited_archive(configuration, "archive_command", log);
    if (programs.major() >= 15)
      co_await warn_of_inherited_archive(configuration, "archive_library", log);
  }
  co_return Result<void>{};
}

// Runs the configured recovery to its end, on a server that clients can't reach. If the cluster is
// new, its accounts then get the configured passwords, and post_bootstrap runs.
Async<void> PgController::Impl::recover_restored(DirectoryMethod method, bool is_new) {
  if (method.keep_existing_recovery_conf && configuration.would_lose_target())
    co_return Error(
        errc::invalid_argument,
        fmt::format("the recovery target is in {}, which the agent overwrites, or in an included "
                    "file. Move the recovery settings to postgresql.auto.conf",
                    configuration.path()));
  forget_cluster_memory(options.data_dir);
  configuration.keep_recovery_conf(method.keep_existing_recovery_conf);
  std::optional<Following> none;
  auto valid = co_await configuration.validate(none);
  configuration.keep_recovery_conf(false);
  if (valid.has_value()) valid = drop_inherited_cleanup(options, log);
  if (valid.has_error()) co_return valid.error();
  const auto recovery_settings = prepare_recovery(method, is_new);
  if (recovery_settings.has_error()) co_return recovery_settings.error();
  // Without recovery.signal the new cluster would continue the timeline of the backup. Members with
  // newer data of this timeline would then lose them when they join.
  const bool only_backup =
      is_new && !has_signal_file(options.data_dir) && is_backup(options, restore_began);
  if (only_backup) {
    const auto requested = co_await request_new_timeline(method);
    if (requested.has_error()) co_return requested.error();
  }
  // Replace standby.signal by recovery.signal. With standby.signal the recovery would never end.
  if (exists(options.data_dir + "/standby.signal") &&
      std::rename((options.data_dir + "/standby.signal").c_str(),
                  (options.data_dir + "/recovery.signal").c_str()) != 0)
    co_return Error(
        errc::command_failed,
        fmt::format("rename standby.signal in {}: {}", options.data_dir, std::strerror(errno)));
  const bool pauses = pauses_at_target(options, method);
  // Put the recovery settings in a file, because they contain passwords. Every local user can read the
  // arguments of a process.
  const auto conf = options.data_dir + std::string(recovery_conf_name);
  const auto written = write_file(conf, *recovery_settings, 0600);
  if (written.has_error()) co_return written.error();
  PrivateSocket socket(session);
  const auto opened = socket.open(places.data_dir());
  if (opened.has_error()) co_return opened.error();
  auto more = *opened;
  more.push_back("--config-file=" + conf);
  add_recovery_arguments(more, pauses, only_backup);
  if (is_new) {
    const auto held = co_await hold_back_archiving(&more);
    if (held.has_error()) co_return held.error();
  }
  say(is_new ? "starting after custom bootstrap" : "recovering as recovery.signal asks");
  log.info(
      "the restored cluster is recovering; check it with psql -h {} -p {}{}",
      socket.directory(),
      options.port,
      pauses ? ", and end a pause at the recovery target with SELECT pg_wal_replay_resume()" : "");
  const auto pid = spawn_postmaster(false, std::move(more));
  if (pid.has_error()) co_return pid.error();
  auto done = co_await wait_until_recovered();
  if (done.has_value() && is_new) done = co_await new_cluster.fill(true);
  if (done.has_value()) done = co_await stop_server(ha::StopMode::fast, false, 10min, true);
  ::unlink(conf.c_str());
  co_return done;
}

// An agent that was killed leaves the server of recover_restored() running. No client can reach this
// server, so end it: the next start continues the recovery.
void PgController::Impl::end_abandoned_recovery() {
  const auto opts = read_file(options.data_dir + "/postmaster.opts");
  if (opts.has_error() || !opts->contains(recovery_conf_name)) return;
  const auto file = postmaster.live();
  if (!file || file->single_user) return;
  log.warning("the agent that recovered the restored cluster has ended: ending its server {}",
              file->pid);
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) return log.error("{}", killed.error().text());
  postmaster.ended(file->pid);
}

// Runs the recovery of an existing cluster whose data directory has recovery.signal. An
// administrator has restored it from a backup, perhaps to a time before a mistake.
Async<void> PgController::Impl::finish_restore(ha::Task task) {
  if (!exists(options.data_dir + "/recovery.signal") || data.mixed_files())
    co_return Result<void>{};
  if (!task.as_primary && !task.recovers_backup) {
    const auto& upstream = task.upstream;
    log.warning(
        "{} has recovery.signal, but this node is a replica{}{}: its own recovery settings are "
        "removed. To restore the cluster, {}; for a restore_command of replicas set "
        "postgresql.recovery_conf",
        options.data_dir,
        upstream.name.empty() ? "" : " of ",
        upstream.name.str(),
        upstream.remote || dynamic.standby_cluster
            ? "first remove standby_cluster from its configuration"
            : "stop all its nodes first");
    co_return Result<void>{};
  }
  log.warning(
      "{} has recovery.signal, so it was restored from a backup: running its recovery first",
      options.data_dir);
  DirectoryMethod method;
  method.name = "recovery.signal";
  method.keep_existing_recovery_conf = true;
  auto recovered = co_await recover_restored(std::move(method), false);
  if (recovered.has_value()) co_return recovered;
  // Keep the files as they are, so that a later attempt can continue the recovery.
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) log.error("{}", killed.error().text());
  postmaster.ended(postmaster.pid());
  co_return recovered.error().in("the recovery that recovery.signal asks for");
}

Async<void> PgController::Impl::wait_until_recovered() {
  const auto deadline = clock.now() + whole_recovery_limit;
  const auto files = tagged_identity(options.data_dir);
  Duration pause = 5ms;
  for (;;) {
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "recover the restored cluster");
    if (postmaster.child() != 0) postmaster.ended(postmaster.child());
    if (postmaster.child() == 0)
      co_return Error(
          errc::command_failed,
          fmt::format("PostgreSQL ended with {} while it recovered the restored cluster; "
                      "it said: {}",
                      ProgramEnd(postmaster.exit_status(), {}).how(),
                      server_log.words()));
    // After a mount or a move, the server runs on in a directory that data_dir no longer shows.
    if (tagged_identity(options.data_dir) != files)
      co_return Error(errc::conflict, "data_dir was replaced during the recovery of a backup");
    // A snapshot of a running primary has that server's postmaster.pid, with the status "ready". live()
    // ignores this file, unless the new server has the same process id, as it can in a container. So
    // also wait until PostgreSQL has removed recovery.signal.
    const auto file = postmaster.live();
    // A hot standby also has the status "ready". So check in the control file that the recovery is
    // over.
    if (file && file->status == "ready" && !exists(options.data_dir + "/recovery.signal")) {
      const auto control = read_control_file(options.data_dir);
      if (control.has_value() && !control->was_in_recovery()) co_return Result<void>{};
    }
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out,
                      "the restored cluster does not come to the end of its recovery");
    co_await sleep_until(clock, clock.now() + pause);
    pause = std::min<Duration>(pause + 1ms, 200ms);
  }
}

}  // namespace spilo::pg
