#include "copy/new_copy.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <functional>
#include <utility>

#include "base/files.hpp"
#include "base/warn_of.hpp"
#include "datadir/linked_places.hpp"
#include "datadir/writers.hpp"
#include "guard/end_server.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/log_end.hpp"

namespace spilo::pg {

namespace {

// First line of the marker file until the copy is complete. The lines after it name the directories
// outside of new_dir into which the copy writes. This list is needed because the copy gets its
// links to them only shortly before it is complete.
constexpr std::string_view copy_building = "building\n";

std::vector<std::string> places_in(std::string_view mark) {
  std::vector<std::string> out;
  if (!mark.starts_with(copy_building)) return out;
  mark.remove_prefix(copy_building.size());
  for (auto end = mark.find('\n'); end != mark.npos; end = mark.find('\n')) {
    out.emplace_back(mark.substr(0, end));
    mark.remove_prefix(end + 1);
  }
  return out;
}

std::string copy_complete(const guard::DirectoryId& id) {
  return fmt::format("complete {}\n", id.inode);
}

// While a configured program writes to the data directory, the marker file contains the program's
// name and this text.
constexpr std::string_view writing = " is writing the data directory\n";

// Whether this place for a tablespace is inside a data directory. Some users do this, against
// PostgreSQL's advice. If a new copy used the same place, its tablespace would be removed together
// with the old data directory.
bool in_data_directory(const Places& places, const std::string& path) {
  std::error_code ignored;
  const auto real = std::filesystem::weakly_canonical(path, ignored).string();
  const auto ours = std::filesystem::weakly_canonical(places.data_dir(), ignored).string();
  if (real.starts_with(ours + "/")) return true;
  for (auto above = parent_of(real); above.size() > 1; above = parent_of(above))
    if (exists(above + "/global/pg_control")) return true;
  return false;
}

}  // namespace

Async<void> NewCopy::clean_leftovers() {
  ::unlink((places_.new_dir() + ".pw").c_str());  // left by a killed initdb
  end_writers_of(places_.new_dir());
  end_writers_of(places_.data_dir());  // configured programs and pg_rewind write there
  const auto mark = read_file(places_.copying_marker());
  // Without a marker file, new_dir might not come from this agent. It might be the only copy of an
  // administrator's work, so keep it under another name.
  if (mark.has_error() && exists(places_.new_dir())) {
    const auto moved = data_.move_aside(places_.new_dir(), "found");
    if (moved.has_error()) co_return moved.error();
  }
  if (mark.has_error()) co_return Result<void>{};
  if (exists(places_.new_dir())) {
    log_.info("removing what an interrupted copy or creation left: {}", places_.new_dir());
    auto removed = co_await data_.remove(places_.new_dir());
    if (removed.has_error()) co_return removed;
  }
  // Another server may use a directory that did not get its name from the agent, so it is kept.
  const auto in_use = linked_places(places_.data_dir());
  if (in_use.has_error()) co_return in_use.error();
  for (const auto& place : places_in(*mark))
    if (!own_place(place) && !leads_to(*in_use, place) && !names_in(place).empty())
      log_.warning(
          "an interrupted copy has left files in {}, and the next copy may need their disk space. "
          "Remove these files if no other server uses them, but keep names that contain {}",
          place,
          place_suffix);
  auto removed = co_await data_.remove_places(places_in(*mark));
  if (removed.has_value()) ::unlink(places_.copying_marker().c_str());
  co_return removed;
}

// Returns another place if `path` contains files, because the old files are needed until the new
// copy streams.
std::string NewCopy::free_place(const std::string& path) const {
  const auto names = names_in(path);
  const bool in_use = in_data_directory(places_, path) ||
                      std::ranges::any_of(names, [](const auto& name) { return name[0] != '.'; });
  return in_use ? new_place(path) : path;
}

std::string unused_place(const Places& places, const std::string& path, WallTime now) {
  const auto stamp = std::chrono::duration_cast<std::chrono::seconds>(now.time_since_epoch());
  auto configured = own_place(path) ? path.substr(0, path.rfind(place_suffix)) : path;
  if (in_data_directory(places, path)) {
    // Use the disk of the data directory. In a container, only this volume might outlive the
    // container.
    auto name = configured.substr(configured.find_last_of('/') + 1);
    if (const auto prefix = places.beside().substr(places.beside().find_last_of('/') + 1) + ".";
        name.starts_with(prefix))
      name.erase(0, prefix.size());
    configured = places.beside() + "." + name;
  } else if (is_mount_point(configured) || !is_writable(parent_of(configured))) {
    // A place beside a mount point is on another disk. The parent directory often belongs to root.
    configured += place_below;
  }
  // Two nodes on one host might start a copy in the same second. So the name of the new place also
  // depends on the data directory.
  const auto node = std::hash<std::string>()(places.data_dir()) % 1'000'000;
  auto out = fmt::format("{}{}{}.{}", configured, place_suffix, stamp.count(), node);
  while (exists(out)) out += '0';
  return out;
}

std::string NewCopy::place_for_wal() const {
  const auto aside = places_.other_version_dir();
  const auto linked = linked_places(exists(aside) ? aside : places_.data_dir());
  if (linked.has_error()) return {};
  const auto wal = std::ranges::find(*linked, wal_link, &LinkedPlace::link);
  if (wal == linked->end() || lies_in(*wal, places_.data_dir())) return {};
  if (is_writable(wal->path) && missing_mount_of(wal->path).empty()) return free_place(wal->path);
  log_.warning(
      "the new copy keeps its WAL in data_dir, because the old place {} is missing or not "
      "writable. To choose a place, set postgresql.basebackup.waldir",
      wal->path);
  return {};
}

Result<void> NewCopy::mark_building(const std::vector<std::string>& made_for_it) {
  std::string mark(copy_building);
  for (const auto& place : made_for_it) mark += place + "\n";
  return write_file(places_.copying_marker(), mark, 0600);
}

// Marks the copy as complete, so that it is not removed any more. If the agent is interrupted
// between the two renames of swap_in(), there is no data directory. Then finish_swap() puts the
// copy in place.
Result<void> NewCopy::mark_complete() {
  guard::DirectoryId id;
  if (const int problem = guard::directory_id(places_.new_dir().c_str(), id); problem != 0)
    return Error(errc::command_failed,
                 fmt::format("{}: {}", places_.new_dir(), std::strerror(problem)));
  return write_file(places_.copying_marker(), copy_complete(id), 0600);
}

Result<void> NewCopy::swap_in() {
  const auto control = read_control_file(places_.new_dir());
  if (control.has_error()) return control.error().in("the copy is not usable");
  if (!places_.inside().empty()) {
    const auto foreign = places_.new_dir() + "/spilo";
    if (exists(foreign) && !is_own_entry(places_.new_dir(), "spilo"))
      return Error(errc::unsupported,
                   foreign +
                       " came with the copy, but this agent needs that name itself: rename it on "
                       "the server that was copied");
    note_replaced();
    return data_.exchange_contents(data_.free_name(replaced_kind), true);
  }
  if (exists(places_.data_dir()) && ::rmdir(places_.data_dir().c_str()) != 0) {
    auto moved = data_.move_aside(places_.data_dir(), replaced_kind);
    if (moved.has_error()) return moved.error();
    note_replaced();
  }
  if (::rename(places_.new_dir().c_str(), places_.data_dir().c_str()) != 0)
    return Error(
        errc::command_failed,
        fmt::format(
            "rename {} to {}: {}", places_.new_dir(), places_.data_dir(), std::strerror(errno)));
  sync_directory(parent_of(places_.data_dir()));
  ::unlink(places_.rewinding_marker().c_str());  // it was about the old files
  ::unlink(places_.copying_marker().c_str());
  sync_directory(parent_of(places_.data_dir()));
  return {};
}

void NewCopy::finish_swap() {
  if (const auto done = data_.finish_exchange(); done.has_error())
    return log_.error("{}", done.error().text());
  const auto mark = read_file(places_.copying_marker());
  if (mark.has_error() || mark->starts_with(copy_building)) return;
  guard::DirectoryId id;
  if (guard::directory_id(places_.new_dir().c_str(), id) == 0 && *mark == copy_complete(id)) {
    if (exists(places_.data_dir())) {
      // The swap had not begun, so the existing data directory stays in use. The copy is outdated,
      // so mark it as incomplete: then it will be removed.
      const auto stale = write_file(places_.copying_marker(), copy_building, 0600);
      warn_of(log_, stale);
      return;
    }
    log_.warning("{} is a complete copy that was not put in place: renaming it to {}",
                 places_.new_dir(),
                 places_.data_dir());
    if (::rename(places_.new_dir().c_str(), places_.data_dir().c_str()) != 0) {
      log_.error(
          "rename {} to {}: {}", places_.new_dir(), places_.data_dir(), std::strerror(errno));
      return;
    }
    sync_directory(parent_of(places_.data_dir()));
  } else if (guard::directory_id(places_.data_dir().c_str(), id) != 0 ||
             *mark != copy_complete(id)) {
    if (!exists(places_.new_dir())) ::unlink(places_.copying_marker().c_str());
    return;
  }
  data_.note_new_files();
  ::unlink(places_.rewinding_marker().c_str());  // it was about the old files
  ::unlink(places_.copying_marker().c_str());
}

Result<void> NewCopy::mark_writing(const std::string& program) {
  return write_file(places_.rewinding_marker(), program + std::string(writing), 0600);
}

// Restores the marker of the old files before these files return to `data_dir`. So an interruption
// never leaves incomplete files there without a marker.
void NewCopy::put_back(const std::string& before, const std::string& mark) {
  end_writers_of(places_.data_dir());  // processes that the program has left
  end_writers_of(places_.new_dir());
  ::rmdir(places_.data_dir().c_str());
  if (exists(places_.new_dir())) {
    const auto moved = data_.move_aside(places_.data_dir(), replaced_kind);
    if (moved.has_error()) return log_.error("{}", moved.error().text());
  } else if (exists(places_.data_dir())) {
    const auto marked = mark_building();
    if (marked.has_error()) return log_.error("{}", marked.error().text());
    if (::rename(places_.data_dir().c_str(), places_.new_dir().c_str()) != 0)
      return log_.error(
          "rename {} to {}: {}", places_.data_dir(), places_.new_dir(), std::strerror(errno));
    sync_directory(parent_of(places_.data_dir()));
  }
  if (before.empty() || mark.empty()) {
    ::unlink(places_.rewinding_marker().c_str());
  } else if (const auto marked = write_file(places_.rewinding_marker(), mark, 0600);
             marked.has_error()) {
    // If the marker of the old files can't be written, the marker of the failed program stays. It
    // also prevents a start of the server.
    log_.error("{}", marked.error().text());
  }
  if (!before.empty() && ::rename(before.c_str(), places_.data_dir().c_str()) != 0)
    log_.error("rename {} to {}: {}", before, places_.data_dir(), std::strerror(errno));
  sync_directory(parent_of(places_.data_dir()));
}

namespace {

bool is_older_cluster(const std::string& directory, WallTime began) {
  guard::DirectoryId id;
  const auto global = directory + "/global";
  if (!exists(global + "/pg_control")) return false;
  if (guard::directory_id(global.c_str(), id) != 0) return true;
  // Some file systems do not tell the creation time. If that counted as older, the files of each failed
  // attempt would be kept.
  if (id.born_ns == 0) return false;
  // A file system's clock is coarse.
  return std::chrono::nanoseconds(id.born_ns) + std::chrono::seconds(1) < began.time_since_epoch();
}

}  // namespace

bool initdb_ran_before(const SystemId& cluster, WallTime time) {
  const std::chrono::seconds ran(std::strtoull(cluster.str().c_str(), nullptr, 10) >> 32);
  return ran < std::chrono::floor<std::chrono::seconds>(time.time_since_epoch());
}

bool NewCopy::has_older_cluster(WallTime began) const {
  return is_older_cluster(places_.data_dir(), began);
}

bool NewCopy::has_cluster_below(WallTime began) const {
  return std::ranges::any_of(names_in(places_.data_dir()), [&](const auto& name) {
    const auto directory = places_.data_dir() + "/" + name;
    // `mv` from another file system creates new files. A new backup has no commits of its own.
    return is_older_cluster(directory, began) ||
           (exists(directory + "/global/pg_control") && !exists(directory + "/backup_label"));
  });
}

// `mv` from another file system creates new files, so young files can be a person's data, too. But
// failed attempts can repeat for hours. So a cluster that only a program can have made is not kept,
// and neither is one that has been kept before.
bool NewCopy::finds_cluster_to_keep(WallTime began, bool only_below) {
  const auto is_to_keep = [&](const std::string& directory) {
    if (is_older_cluster(directory, began)) return true;
    const auto path = directory + "/global/pg_control";
    // A backup that has not been started has no commits of its own.
    if (!exists(path) || exists(directory + "/backup_label")) return false;
    const auto bytes = read_file(path);
    if (bytes.has_error()) return true;
    const auto control = parse_control_file(*bytes);
    if (control.has_value() && !initdb_ran_before(control->system_id, began)) return false;
    // A program that copies a running server gets another control file in each attempt.
    const bool ran = control.has_value() && !control->clean();
    return kept_.insert(ran ? control->system_id.str() : *bytes).second;
  };
  const auto& top = places_.data_dir();
  return (!only_below && is_to_keep(top)) ||
         std::ranges::any_of(names_in(top),
                             [&](const auto& name) { return is_to_keep(top + "/" + name); });
}

std::string NewCopy::last_writer() const {
  const auto mark = read_file(places_.rewinding_marker());
  if (mark.has_error() || !mark->ends_with(writing)) return {};
  return mark->substr(0, mark->size() - writing.size());
}

bool NewCopy::program_unfinished() const {
  if (last_writer().empty()) return false;
  // The marker was written before the program began. A person may have moved a cluster here since.
  struct stat info{};
  return ::stat(places_.rewinding_marker().c_str(), &info) == 0 &&
         !has_cluster_below(WallTime(std::chrono::seconds(info.st_mtim.tv_sec)));
}

bool NewCopy::half_written() const {
  if (!program_unfinished()) return false;
  const auto missing = [&](const char* file) {
    const auto text = read_file(places_.data_dir() + file);
    return text.has_error() && text.error().is(errc::not_found);
  };
  // Without a control file the directory is incomplete, because restore tools write this file last.
  return missing("/PG_VERSION") || missing("/global/pg_control");
}

// The data directory may have come back while an earlier agent was making a copy. Then no further
// copy removes the interrupted one. A new copy can begin at any time, so rename new_dir first.
// Returns the new name, or an empty string if no directory was renamed.
std::string NewCopy::give_up_interrupted() {
  const auto mark = read_file(places_.copying_marker());
  if (mark.has_error() || !mark->starts_with(copy_building)) return {};
  end_writers_of(places_.new_dir());
  const auto moved = data_.move_aside(places_.new_dir(), replaced_kind);
  if (moved.has_error()) {
    log_.warning("{}", moved.error().text());
    return {};
  }
  ::unlink(places_.copying_marker().c_str());
  background_.spawn(data_.remove_places(places_in(*mark)), "remove an interrupted copy");
  return *moved;
}

void NewCopy::finish_removal() {
  if (removing_ || !std::exchange(removal_postponed_, false)) return;
  const auto path = give_up_interrupted();
  if (path.empty()) return;
  removing_ = true;
  log_.info("removing the incomplete copy {}", path);
  background_.spawn(remove_one_replaced(path), "remove " + path);
}

void NewCopy::remove_replaced(const SystemId& cluster, bool promoted, Lsn upstream_end) {
  if (!has_replaced_ || removing_) return;
  give_up_interrupted();
  const auto parent = parent_of(places_.beside());
  const auto base = places_.beside().substr(places_.beside().find_last_of('/') + 1);
  const auto has_kind = [&base](const std::string& name, std::string_view kind) {
    const auto prefix = fmt::format("{}.{}-", base, kind);
    return name.starts_with(prefix) && is_stamp(name.substr(prefix.size()));
  };
  std::string found;
  bool waits = false;
  for (const auto& name : names_in(parent)) {
    // The first release used the kind "old". Remove such a directory only in the agent's own folder.
    if (!has_kind(name, replaced_kind) && (places_.inside().empty() || !has_kind(name, "old")))
      continue;
    auto path = parent + "/" + name;
    // Do not remove a directory that has another cluster's data, or in which a server runs.
    const auto control = read_control_file(path);
    if (control.has_value() && control->system_id != cluster) continue;
    if (guard::server_processes_exist(path.c_str())) continue;
    // If the copy was promoted before it had caught up, the old data may have the only copy of a commit.
    // Rename the directory. Otherwise the next agent would remove it once this node is a replica again.
    if (promoted && control.has_value() && log_end(path, *control) > streamed_to_) {
      const auto kept = data_.move_aside(path, "found");
      if (kept.has_error()) log_.error("{}", kept.error().text());
      log_.warning("keeping {}: it may have commits that this primary lacks",
                   kept.has_value() ? *kept : path);
      continue;
    }
    // The upstream can be lost before a copy of an old backup has caught up.
    const bool caught_up = upstream_end != Lsn{} && streamed_to_ >= upstream_end;
    if (!caught_up && control.has_value() && log_end(path, *control) > streamed_to_) {
      waits = true;
      continue;
    }
    found = std::move(path);
  }
  has_replaced_ = waits || !found.empty();
  if (found.empty()) return;
  removing_ = true;
  log_.info("the new copy streams: removing {}", found);
  background_.spawn(remove_one_replaced(found), "remove " + found);
}

Async<void> NewCopy::remove_one_replaced(std::string path) {
  // The links of the directory are the only record of its other files, so the directory goes last.
  auto removed = co_await data_.remove_linked_files(path);
  if (removed.has_value()) removed = co_await data_.remove(path);
  removing_ = false;
  // If the removal has failed, do not repeat it until the agent is restarted or another copy is
  // made.
  if (removed.has_error()) has_replaced_ = false;
  co_return removed;
}

}  // namespace spilo::pg
