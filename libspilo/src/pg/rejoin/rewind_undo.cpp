#include "rejoin/rewind_undo.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>

#include "base/files.hpp"
#include "base/long_disk_work.hpp"
#include "core/lines.hpp"
#include "datadir/writers.hpp"
#include "rejoin/kept_copies.hpp"

namespace spilo::pg {

namespace {

constexpr Duration keep_limit = std::chrono::hours(6);
constexpr const char* complete = "/complete";  // the mark in kept_dir

// Returns the files that pg_rewind would change. Its dry run prints "pg_rewind: base/5/1259
// (NONE)", even for a file in which only some blocks change. Some versions print "debug: " before
// the name. pg_rewind also changes the control file, but does not list it.
std::vector<std::string> changed_files(std::string_view output) {
  std::vector<std::string> out;
  for (const auto line : split_lines(output)) {
    const auto colon = line.find(": ");
    const auto action = line.rfind(" (");
    if (colon == std::string_view::npos || action == std::string_view::npos || action < colon + 2 ||
        !line.ends_with(')'))
      continue;
    const auto what = line.substr(action + 2, line.size() - action - 3);
    auto name = line.substr(colon + 2, action - colon - 2);
    if (name.starts_with("debug: ")) name.remove_prefix(7);
    for (const char* known : {"NONE", "COPY", "COPY_TAIL", "TRUNCATE", "REMOVE"})
      if (what == known) out.emplace_back(name);
  }
  return out;
}

// A person may have saved data under the same name. The agent writes only these entries, and it
// writes the list before the first copy.
bool is_agents_kept_dir(const std::string& directory) {
  constexpr std::array<std::string_view, 7> own = {
      "files", "links", "list", "directories", "link-list", "sizes", "complete"};
  for (auto name : names_in(directory)) {
    if (name.ends_with(".tmp")) name.resize(name.size() - 4);
    if (!std::ranges::contains(own, name)) return false;
  }

  std::error_code missing;
  return std::filesystem::is_directory(std::filesystem::symlink_status(directory, missing)) &&
         (exists(directory + "/list") ||
          (names_in(directory + "/files").empty() && names_in(directory + "/links").empty()));
}

Async<void> run_copies(Clock& clock,
                       const Places& places,
                       Result<void> (KeptCopies::*step)() const) {
  LongDiskWork work = [data_dir = places.data_dir(), kept_dir = places.kept_dir(), step](
                          const std::atomic<bool>& called_off) {
    return (KeptCopies(data_dir, kept_dir, called_off).*step)();
  };
  return run_disk_work(clock, std::move(work), clock.now() + keep_limit);
}

}  // namespace

// The kept files must not be put back into other data, for example into a backup that a person has
// restored meanwhile. So the mark in kept_dir identifies the data directory that the files belong
// to.
bool RewindUndo::can_undo() const {
  const auto mark = read_file(places_.kept_dir() + complete);
  return mark.has_value() && !mark->empty() && *mark == identity_of(places_.data_dir()) &&
         data_.mixed_files();
}

// First removes the mark which says that the kept files are complete. So an interrupted removal
// does not leave files that look complete.
Async<void> RewindUndo::remove() {
  if (!is_agents_kept_dir(places_.kept_dir())) co_return Result<void>{};

  const auto mark = places_.kept_dir() + complete;
  if (::unlink(mark.c_str()) == 0) {
    sync_directory(places_.kept_dir());
  } else if (errno != ENOENT) {
    co_return file_error("remove", mark);
  }

  auto removed = co_await data_.remove_tree(places_.kept_dir() + "/files");
  if (removed.has_value()) removed = co_await data_.remove_tree(places_.kept_dir() + "/links");
  if (removed.has_value()) removed = co_await data_.remove_tree(places_.kept_dir());
  co_return removed;
}

Async<bool> RewindUndo::keep(std::string listed) {
  const auto refuse = [this](std::string_view why) {
    log_.warning(
        "pg_rewind changes files of which no copy is kept, so this server's data are useless if "
        "the leader is lost before pg_rewind has finished: {}",
        why);
    return false;
  };
  if (!places_.inside().empty())
    co_return refuse("data_dir is a mount point, so there is no place for a copy beside it");
  // remove() has left only a directory that is not the agent's.
  const auto freed = data_.move_aside(places_.kept_dir(), "found");
  if (freed.has_error()) co_return refuse(freed.error().text());

  std::string files;
  std::string links;
  std::uint64_t bytes = 0;
  for (const char* place : {"", "/files", "/links"})
    if (::mkdir((places_.kept_dir() + place).c_str(), 0700) != 0)
      co_return refuse(places_.kept_dir() + " can't be created");
  std::vector<std::string> directories;
  for (const auto& name : changed_files(listed)) {
    struct stat info{};
    if (::lstat(fmt::format("{}/{}", places_.data_dir(), name).c_str(), &info) != 0) continue;
    if (S_ISDIR(info.st_mode)) {
      directories.push_back(name);
    } else if (S_ISLNK(info.st_mode)) {
      // This link belongs to a tablespace that does not exist on pg_rewind's source server.
      // pg_rewind also lists the files in that tablespace, as if the link were a directory.
      links.append(name).push_back('\0');
    } else {
      files.append(name).push_back('\0');
      bytes += static_cast<std::uint64_t>(info.st_size);
    }
  }
  struct statvfs disk{};
  const bool known = ::statvfs(places_.kept_dir().c_str(), &disk) == 0;
  const auto room = static_cast<std::uint64_t>(disk.f_bavail) * disk.f_frsize;
  // Do not require room for what pg_rewind writes: if the disk gets full, these files undo it.
  Result<void> kept = Result<void>{};
  if (known && room < bytes + bytes / 10) {
    kept = Error(errc::unavailable,
                 fmt::format("{} MB are needed beside {}, and {} are free",
                             bytes >> 20,
                             places_.data_dir(),
                             room >> 20));
  } else {
    kept = write_file(places_.kept_dir() + "/list", files, 0600);
  }
  std::string names;
  for (const auto& name : directories) names.append(name).push_back('\0');
  if (kept.has_value()) kept = write_file(places_.kept_dir() + "/directories", names, 0600);
  if (kept.has_value()) kept = write_file(places_.kept_dir() + "/link-list", links, 0600);
  if (kept.has_value()) {
    say_(fmt::format("keeping {} MB that pg_rewind changes", bytes >> 20));
    kept = co_await run_copies(clock_, places_, &KeptCopies::make);
  }
  if (kept.has_value())
    kept = write_file(places_.kept_dir() + complete, identity_of(places_.data_dir()), 0600);
  if (kept.has_value()) co_return true;
  co_await remove();
  if (kept.error().is(errc::cancelled)) co_return kept.error();
  co_return refuse(kept.error().text());
}

Async<void> RewindUndo::put_back() {
  say_("taking back what an interrupted pg_rewind has changed");
  end_writers_of(places_.data_dir());
  const auto done = co_await run_copies(clock_, places_, &KeptCopies::put_back);
  if (done.has_error()) co_return done.error().in("undo pg_rewind");
  auto marked = data_.mark_rewinding(false);
  if (marked.has_error()) co_return marked.error();
  data_.note_new_files();
  log_.info("{} is as it was before pg_rewind", places_.data_dir());
  co_return co_await remove();
}

}  // namespace spilo::pg
