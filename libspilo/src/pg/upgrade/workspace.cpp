#include "upgrade/workspace.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <vector>

#include "archive/unarchived_wal.hpp"
#include "base/files.hpp"
#include "copy/new_copy.hpp"
#include "datadir/linked_places.hpp"
#include "datadir/places.hpp"
#include "datadir/writers.hpp"
#include "guard/end_server.hpp"
#include "os/file_descriptor.hpp"
#include "os/forks.hpp"

namespace spilo::pg {
namespace {

constexpr std::array<std::string_view, 3> move_words = {"to new\n", "to old\n", "aside\n"};

Result<void> move_entry(const std::string& from, const std::string& to, std::string_view name) {
  const auto source = fmt::format("{}/{}", from, name);
  const auto target = fmt::format("{}/{}", to, name);
  if (!exists(source) || ::rename(source.c_str(), target.c_str()) == 0) return {};
  return file_error("rename to " + target, source);
}

Result<void> remove_entry(const std::string& path) {
  std::error_code error;
  std::filesystem::remove_all(path, error);
  if (!error) return {};
  return Error(errc::command_failed, fmt::format("remove {}: {}", path, error.message()));
}

std::vector<LinkedPlace> places_linked_from(const std::string& directory) {
  auto found = linked_places(directory);
  return found.has_value() ? std::move(*found) : std::vector<LinkedPlace>();
}

}  // namespace

Workspace::Workspace(const PgOptions& options, WallTime now) {
  Places places(options.data_dir, options);
  places.choose();
  data_ = places.data_dir();
  root_ = places.upgrade_dir();
  passfile_ = places.passfile();
  unarchived_ = places.unarchived_dir();
  for (const auto& place : places_linked_from(data_))
    if (place.link == wal_link) wal_place_ = unused_place(places, place.path, now);
}

mode_t Workspace::directory_mode() const {
  struct stat info{};
  return ::stat(data_.c_str(), &info) == 0 && (info.st_mode & S_IRGRP) != 0 ? 0750 : 0700;
}

bool Workspace::belongs_to(const std::string& run) const {
  const auto id = read_file(path("spilo.run"));
  return id.has_value() && *id == run;
}

Result<void> Workspace::create(const std::string& run) const {
  // A person may have chosen this name, too. The agent creates the file `spilo.run` first, and removes it last.
  const auto names = names_in(root_);
  if (!names.empty() && !exists(path("spilo.run")) && !exists(path("spilo.run.tmp")))
    return Error(errc::conflict, root_ + " exists, and an upgrade needs this name: rename it");
  if (const auto removed = discard(); removed.has_error()) return removed;
  std::error_code error;
  std::filesystem::create_directories(root_, error);
  if (error || ::chmod(root_.c_str(), 0700) != 0)
    return Error(errc::command_failed, fmt::format("create {}: {}", root_, error.message()));
  sync_directory(parent_of(root_));
  return write_file(path("spilo.run"), run, 0600);
}

Result<void> Workspace::mark(std::string_view name) const {
  return write_file(path(name), "", 0600);
}

Result<void> Workspace::check_tablespace(const std::string& location) const {
  const auto folder = location + "/" + tablespace_folder(fresh());
  if (!exists(folder)) return {};
  return Error(errc::conflict,
               folder +
                   " exists, and the new version needs this name. If another server uses it, "
                   "move that server's tablespace. Otherwise remove it");
}

Result<void> Workspace::check_tablespaces() const {
  std::vector<std::string> conflicts;
  for (const auto& place : places_linked_from(data_))
    if (const auto free = check_tablespace(place.path); place.link != wal_link && !free)
      conflicts.push_back(free.error().detail());
  if (conflicts.empty()) return {};
  return Error(errc::conflict, fmt::format("{}", fmt::join(conflicts, "\n")));
}

Result<void> Workspace::recover() const {
  if (!exists(path("spilo.run"))) return {};
  end_writers_of(root_);
  guard::end_server(fresh().c_str());
  if (exists(path("converts"))) {
    guard::end_server(data_.c_str());
    // pg_upgrade hides the control file, so that the old server is not started by mistake.
    const auto control = data_ + "/global/pg_control";
    if (!exists(control) && ::rename((control + ".old").c_str(), control.c_str()) != 0)
      return file_error("restore", control);
    sync_directory(parent_of(control));
    if (const auto done = write_files({{.path = path("converts"), .removed = true}}); !done)
      return done;
  }
  const auto begun = read_file(path("moves"));
  if (begun.has_error()) return {};
  const auto words = std::ranges::find(move_words, *begun);
  if (words == move_words.end()) return Error(errc::protocol, path("moves") + " is damaged");
  return move(static_cast<Move>(words - move_words.begin()));
}

// The control file leaves first and arrives last, so no server can start on a mixture.
Result<void> Workspace::exchange(const std::string& coming, const std::string& leaving) const {
  if (!exists(coming + "/global")) return {};
  ::mkdir(leaving.c_str(), 0700);
  auto done = move_entry(data_, leaving, "global");
  for (const auto name : cluster_entries) {
    if (!exists(fmt::format("{}/{}", coming, name))) continue;
    if (done.has_value()) done = move_entry(data_, leaving, name);
    if (done.has_value()) done = move_entry(coming, data_, name);
  }
  sync_directory(leaving);
  sync_directory(coming);
  return done;
}

Result<void> Workspace::empty_data_directory() const {
  const auto aside = path("aside");
  ::mkdir(aside.c_str(), 0700);
  auto done = move_entry(data_, aside, "global");
  for (const auto& name : names_in(data_))
    if (done.has_value() && name != "lost+found" && !is_own_entry(data_, name))
      done = move_entry(data_, aside, name);
  sync_directory(aside);
  return done;
}

Result<void> Workspace::move(Move where) const {
  // The thread of a cancelled move may still run.
  const FileDescriptor lock(open_withheld_directory(root_));
  if (!lock || (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK))
    return file_error("lock", root_);
  if (guard::server_processes_exist(data_.c_str()))
    return Error(errc::conflict, "a server still runs in " + data_);
  // A relative link would lead to another place after its move.
  for (const auto& place : places_linked_from(data_))
    if (!place.target.starts_with('/'))
      if (const auto made = write_link(data_ + "/" + place.link, place.path); !made) return made;
  Result<void> done;
  // A full disk may be the reason for the way back.
  if (where == Move::to_old) done = remove_entry(path("offer"));
  if (where == Move::aside && exists(data_ + "/global") && !exists(path("moves")))
    done = remove_cluster(path("aside"));
  if (done.has_value())
    done = write_file(path("moves"), move_words[static_cast<std::size_t>(where)], 0600);
  if (done.has_error()) return done;
  done = where == Move::aside    ? empty_data_directory()
         : where == Move::to_new ? exchange(fresh(), path("old"))
                                 : exchange(path("old"), fresh());
  sync_directory(data_);
  if (done.has_error()) return done;
  return write_files({{.path = path("moves"), .removed = true}});
}

Result<void> Workspace::flush() const {
  std::vector<std::string> places{root_};
  for (const auto& place : places_linked_from(fresh())) places.push_back(place.path);
  for (const auto& place : places) {
    const FileDescriptor directory(::open(place.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory || ::syncfs(directory.get()) != 0) return file_error("flush", place);
  }
  return {};
}

Result<void> Workspace::rescue_wal(const std::string& cluster) const {
  const auto files = waiting_files(cluster, "");
  // A standby can have history files that the primary has archived.
  if (std::ranges::all_of(files, [](const auto& file) { return file.ends_with(".history"); }))
    return {};

  ::mkdir(rescued_wal().c_str(), 0700);
  for (const auto& file : files) {
    const auto from = fmt::format("{}/pg_wal/{}", cluster, file);
    const auto to = fmt::format("{}/{}", rescued_wal(), file);
    if (::rename(from.c_str(), to.c_str()) == 0) continue;
    const auto content = read_file(from);  // the WAL can have a volume of its own
    if (content.has_error()) return content.error();
    if (const auto copied = write_file(to, *content, 0600); !copied) return copied;
  }
  sync_directory(rescued_wal());
  sync_directory(parent_of(rescued_wal()));
  return {};
}

Result<void> Workspace::remove_cluster(const std::string& directory) const {
  const auto in_use = places_linked_from(data_);
  // The leader's last segments have only the checkpoints of pg_upgrade's sessions.
  const bool archived =
      directory == fresh() || (directory == path("old") && exists(path("archived")));
  if (!archived && !leads_to(in_use, directory + "/pg_wal"))
    if (const auto rescued = rescue_wal(directory); !rescued) return rescued;

  const auto folder = tablespace_folder(directory);
  const bool same_version = folder == tablespace_folder(data_);

  // PostgreSQL creates its folder in a tablespace before the link to it. That folder is still empty.
  if (directory == fresh() && exists(path("vacant")) && !folder.empty() && !same_version)
    for (const auto& place : in_use)
      if (place.link != wal_link) ::rmdir((place.path + "/" + folder).c_str());

  for (const auto& place : places_linked_from(directory)) {
    // A backup that was never started can have the links of another server.
    if (exists(directory + "/backup_label") && !own_place(place.path)) continue;
    const bool shared = leads_to(in_use, place.path);
    if (shared && (same_version || place.link == wal_link)) continue;
    for (const auto& name : server_files_in(place, directory))
      if (const auto removed = remove_entry(place.path + "/" + name); !removed) return removed;
    if (!shared && own_place(place.path)) ::rmdir(place.path.c_str());
  }

  // The control file names the folders above, so it goes only after them.
  return remove_entry(directory);
}

Result<void> Workspace::discard() const {
  if (!exists(path("spilo.run"))) return {};
  auto done = recover();
  if (done.has_value()) done = write_files({{.path = path("linked"), .removed = true}});
  for (const auto& cluster : {fresh(), path("old"), path("aside")})
    if (done.has_value() && exists(cluster)) done = remove_cluster(cluster);
  for (const auto& name : names_in(root_))
    if (done.has_value() && name != "spilo.run") done = remove_entry(path(name));
  return done.has_error() ? done : remove_entry(root_);
}

}  // namespace spilo::pg
