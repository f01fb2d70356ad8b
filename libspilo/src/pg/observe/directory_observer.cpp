#include "observe/directory_observer.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "base/files.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/reset_wal.hpp"
#include "pg/datadir/control_file.hpp"
#include "settings/settings.hpp"

namespace spilo::pg {

namespace {

// True if an agent has written this file into a data directory. After a person has emptied the
// directory, for example to get a new copy, a running agent may write some of its files again.
bool is_own_file(const std::string& directory, std::string_view name) {
  // The agent might just be writing the file: see write_file().
  const bool begun = name.ends_with(".tmp");
  const auto final_name = name.substr(0, name.size() - (begun ? 4 : 0));
  if (final_name.starts_with("spilo.accepted.") || final_name == "spilo.cluster.json" ||
      final_name == fence_note_name || final_name == "patroni.dynamic.json" ||
      final_name == "standby.signal")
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

// Says why this user can't use or create the data directory. Empty: there is no problem. `mode` is then
// set if the directory exists.
std::string access_problem(const std::string& path, std::optional<mode_t>& mode) {
  if (::geteuid() == 0)
    return "PostgreSQL refuses to run as root, so the agent must not be root either: "
           "start it as the user that owns " +
           path;
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0) {
    if (errno == EIO || errno == ESTALE)
      return fmt::format("the file system of data_dir {} has failed ({}): check its volume",
                         path,
                         std::strerror(errno));
    if (errno != ENOENT)
      return fmt::format(
          "data_dir {} can't be read by this user (id {}): {}; correct data_dir, or "
          "give the user access to the directories above it",
          path,
          ::geteuid(),
          std::strerror(errno));
    if (::access(parent_of(path).c_str(), W_OK | X_OK) != 0)
      return fmt::format(
          "data_dir {} does not exist and can't be created in {} by this user (id {}): "
          "{}; create that directory and give it to the user, or correct data_dir",
          path,
          parent_of(path),
          ::geteuid(),
          std::strerror(errno));
    return {};
  }
  if (!S_ISDIR(info.st_mode)) return "data_dir " + path + " is not a directory";
  if (info.st_uid != ::geteuid())
    return fmt::format(
        "data_dir {} belongs to user id {}, but this agent runs as user id "
        "{}: start it as the owner, or give the directory to it",
        path,
        info.st_uid,
        ::geteuid());
  if (::access(path.c_str(), R_OK | W_OK | X_OK) != 0) {
    const char* cure =
        errno == EROFS ? "check its volume, and mount it for writing" : "chmod 700 it";
    return fmt::format("data_dir {} is not writable: {}; {}", path, std::strerror(errno), cure);
  }
  mode = info.st_mode & 07777;
  return {};
}

// PostgreSQL does not start if other users can write to the directory. With `fsGroup`, Kubernetes
// gives the group this right each time it mounts the volume. Returns why the mode stays wrong, or nothing.
std::string restrict_mode(const std::string& path, mode_t before, const Logger& log) {
  if ((before & 0027) == 0) return {};
  struct stat info{};
  if (::chmod(path.c_str(), before & 0750) != 0 || ::stat(path.c_str(), &info) != 0 ||
      (info.st_mode & 0027) != 0)
    return fmt::format(
        "data_dir {} has mode {:04o}, and this agent can't change it: PostgreSQL "
        "wants 0700 or 0750",
        path,
        before);
  log.info("the mode of data_dir {} was {:04o}, and is {:04o} now", path, before, before & 0750);
  return {};
}

std::string file_id(const std::string& path) {
  struct statx info{};
  if (::statx(AT_FDCWD, path.c_str(), AT_STATX_DONT_SYNC, STATX_INO | STATX_BTIME, &info) != 0)
    return {};
  // An inode does not identify a file for ever, because a new file can get the inode of a deleted
  // one. So add the time of the file's creation.
  return fmt::format(
      "{:x}.{:x}{:08x}", info.stx_ino, info.stx_btime.tv_sec, info.stx_btime.tv_nsec);
}

void look_at_disks(const std::string& data_dir, NodeView& view) {
  constexpr std::uint64_t next_writes = 1 << 20;
  constexpr std::uint64_t some_segments = 64 << 20;
  for (const auto& path : {data_dir, data_dir + "/pg_wal"}) {
    struct statvfs disk{};
    if (::statvfs(path.c_str(), &disk) != 0 || disk.f_blocks == 0) continue;
    const auto room = std::uint64_t{disk.f_bavail} * disk.f_frsize;
    view.disk_full |= room < next_writes;
    view.disk_low |= room < some_segments;
    view.wal_room = room;  // the last path is that of the WAL
  }
}

}  // namespace

// Returns the value of NodeView::home. PostgreSQL overwrites pg_control in place, so this file
// keeps its identity as long as the data exist. A copy of the data has a new pg_control, even if it
// has replaced the old data in the same directory. In a snapshot of the whole volume all files keep
// their identities, so add the device.
std::string home_of(const std::string& data_dir) {
  const auto control = file_id(data_dir + "/global/pg_control");
  struct statx place{};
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

void DirectoryObserver::look(NodeView& view) {
  const auto& path = options_.data_dir;
  const auto unusable = [&](std::string why) {
    view.data_dir = NodeView::DataDir::unusable;
    view.problem = std::move(why);
  };
  std::optional<mode_t> mode;
  if (auto why = access_problem(path, mode); !why.empty()) return unusable(std::move(why));
  if (!mode) {
    view.data_dir = NodeView::DataDir::empty;
    return;
  }

  if (data_.exchanging())
    return unusable(
        fmt::format("replacing the files of data_dir {} by those in {} is not complete; the log "
                    "gives the reason",
                    path,
                    places_.new_dir()));
  if (copy_.half_written()) {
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

  if (!programs_.fit(*version) && programs_.major() != 0)
    return unusable(
        fmt::format("data_dir {} is of PostgreSQL {}, the programs in {} are of {}: "
                    "set bin_dir to the right version",
                    path,
                    std::atoi(version->c_str()),
                    options_.bin_dir.empty() ? "PATH" : options_.bin_dir,
                    programs_.major()));
  if (auto why = restrict_mode(path, *mode, log_); !why.empty()) return unusable(std::move(why));
  view.data_dir = NodeView::DataDir::initialized;
}

bool DirectoryObserver::has_unfinished_first_copy() const {
  return copy_.program_unfinished() && read_cluster_memory(options_).newest_grant == 0;
}

bool DirectoryObserver::has_no_data() {
  NodeView view;
  look(view);
  return view.data_dir == NodeView::DataDir::empty;
}

void DirectoryObserver::look_at_volume(NodeView& view) const {
  view.home = home_of(options_.data_dir);
  look_at_disks(options_.data_dir, view);
}

void DirectoryObserver::look_at_control_file(NodeView& view) {
  const auto control = read_control_file(options_.data_dir);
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
  timelines_.use_segment_size(control->wal_segment_size);
  if (control->shut_down()) view.checkpoint_end = checkpoint_record_end(*control);
  view.can_rewind = (control->checksums || control->wal_log_hints) && programs_.has_pg_rewind() &&
                    configuration_.settings().use_pg_rewind;

  const bool standby = control->was_in_recovery() || postmaster_.is_standby();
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
  view.from_backup = !data_.mixed_files() && exists(options_.data_dir + "/recovery.signal");
  view.recovers_backup = view.from_backup && !exists(options_.data_dir + "/standby.signal");
  if (data_.mixed_files())
    view.problem =
        "pg_rewind or a copy was interrupted: this directory must not be started, only rejoined";

  // This marker file is outside of the data directory. If a person replaces the files there by a
  // backup, the marker stays, and that person must remove it.
  if (exists(places_.rewinding_marker()))
    view.problem += "; if you have replaced its files since, remove " + places_.rewinding_marker();
}

// Reads what the agent has saved about the cluster.
void DirectoryObserver::look_at_notes(NodeView& view) {
  view.remembered = read_cluster_memory(options_);
  view.fenced_in = read_fence_note(options_.data_dir);
  view.unfinished_first_copy = has_unfinished_first_copy();
  if (auto saved = read_file(configuration_.dynamic_config_path()); saved.has_value())
    view.saved_config = std::move(*saved);
}

}  // namespace spilo::pg
