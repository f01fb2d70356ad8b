// Replaces the contents of a data directory that can't be renamed. Either it is a mount point, like
// every volume of a container, or this user can't write to its parent directory. Files of the agent
// that are usually beside the data directory are then inside it.
//
// Before the first file is moved, the agent writes a plan into the marker file of the copy. Each
// step of the plan can be repeated. So if the agent is interrupted, the next agent finds the plan
// and completes it. Until then, no server is started in this directory.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/files.hpp"
#include "datadir/data_directory.hpp"
#include "datadir/mounts.hpp"
#include "guard/end_server.hpp"

namespace spilo::pg {

namespace {

// Lines of the plan. "emptying into <directory>": the old files are moved to that directory.
// "filling": after that, the new files are moved in.
constexpr std::string_view emptying = "emptying into ";
constexpr std::string_view filling = "filling\n";

// While pg_rewind runs, PG_VERSION has this second line. PostgreSQL reads only the first word of
// the file.
constexpr std::string_view rewinding = "pg_rewind is changing the data directory\n";

std::string error_text(std::string_view what, const std::string& path) {
  return fmt::format("{} {}: {}", what, path, std::strerror(errno));
}

Result<std::vector<std::string>> entries_of(const std::string& path) {
  auto out = names_in(path);
  if (out.empty() && errno != 0) return Error(errc::command_failed, error_text("read", path));
  std::erase_if(out, [&](const auto& name) { return is_own_entry(path, name); });
  return out;
}

// Moves all entries, and never overwrites one. PG_VERSION is the first file that leaves the data
// directory, and the last one that arrives there. Without this file, no directory counts as
// PostgreSQL's.
Result<void> move_entries(const std::string& from, const std::string& to, bool version_first) {
  auto names = entries_of(from);
  if (names.has_error()) return names.error();
  if (names->empty()) return {};
  std::ranges::stable_partition(
      *names, [&](const auto& name) { return (name == "PG_VERSION") == version_first; });
  if (!exists(to) && ::mkdir(to.c_str(), 0700) != 0)
    return Error(errc::command_failed, error_text("create", to));
  for (const auto& name : *names) {
    const auto target = to + "/" + name;
    if (exists(target))
      return Error(errc::command_failed, fmt::format("move {}/{}: {} exists", from, name, target));
    if (::rename((from + "/" + name).c_str(), target.c_str()) != 0)
      return Error(errc::command_failed, error_text("move to " + target, from + "/" + name));
  }
  sync_directory(to);
  sync_directory(from);
  sync_directory(parent_of(to));
  return {};
}

}  // namespace

Result<void> DataDirectory::exchange_contents(const std::string& aside, bool fill) {
  const auto plan = fmt::format("{}{}\n{}", emptying, aside, fill ? filling : "");
  if (auto planned = write_file(places_.copying_marker(), plan, 0600); planned.has_error())
    return planned;
  return finish_exchange();
}

bool DataDirectory::exchanging() const {
  if (places_.inside().empty()) return false;
  const auto plan = read_file(places_.copying_marker());
  return plan.has_value() && (plan->starts_with(emptying) || *plan == filling);
}

Result<void> DataDirectory::finish_exchange() {
  if (!exchanging()) return {};
  const auto& data_dir = places_.data_dir();
  if (guard::server_processes_exist(data_dir.c_str()))
    return Error(errc::conflict, "a server runs in " + data_dir + ", whose files are to be moved");
  auto plan = read_file(places_.copying_marker());
  if (plan.has_error()) return plan.error();
  if (plan->starts_with(emptying)) {
    const auto line = plan->find('\n');
    const auto aside = plan->substr(emptying.size(), line - emptying.size());
    if (auto moved = move_entries(data_dir, aside, true); moved.has_error()) return moved;
    if (exists(aside)) log_.info("what was in {} is kept as {}", data_dir, aside);
    plan = plan->substr(line + 1);
    if (*plan == filling)
      if (auto noted = write_file(places_.copying_marker(), filling, 0600); noted.has_error())
        return noted;
  }
  if (*plan == filling && exists(places_.new_dir())) {
    struct stat info{};
    if (::stat(places_.new_dir().c_str(), &info) != 0 ||
        ::chmod(data_dir.c_str(), info.st_mode & 0750) != 0)
      return Error(errc::command_failed, error_text("change the mode of", data_dir));
    if (auto moved = move_entries(places_.new_dir(), data_dir, false); moved.has_error())
      return moved;
    // This empty directory was copied from the other server, where it belonged to the agent. Remove
    // it.
    ::rmdir(fmt::format("{}/{}", places_.new_dir(), own_entry).c_str());
    ::rmdir(places_.new_dir().c_str());
  }
  note_new_files();
  if (*plan == filling) ::unlink(places_.rewinding_marker().c_str());  // it was about the old files
  ::unlink(places_.copying_marker().c_str());
  sync_directory(places_.inside());
  return {};
}

bool DataDirectory::mixed_files() const {
  if (exists(places_.rewinding_marker())) return true;
  const auto version = read_file(places_.data_dir() + "/PG_VERSION");
  return version.has_value() && version->ends_with(rewinding);
}

// While pg_rewind changes the data directory, a marker says that its files do not fit together. If
// the marker must be inside the data directory, it is a second line in PG_VERSION, because
// pg_rewind would remove any other marker there.
Result<void> DataDirectory::mark_rewinding(bool begins) {
  if (places_.inside().empty()) {
    if (begins) return write_file(places_.rewinding_marker(), rewinding, 0600);
    ::unlink(places_.rewinding_marker().c_str());
    sync_directory(parent_of(places_.rewinding_marker()));
    return {};
  }
  const auto path = places_.data_dir() + "/PG_VERSION";
  const auto version = read_file(path);
  if (version.has_error()) return version.error();
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0)
    return Error(errc::command_failed, error_text("read", path));
  const auto first = version->substr(0, version->find('\n')) + "\n";
  return write_file(path, first + std::string(begins ? rewinding : ""), info.st_mode & 0777);
}

std::string missing_mount_of(const std::string& path) {
  const auto mounted = mounts_of("/proc/self/mounts");
  for (const auto& place : mounts_of("/etc/fstab"))
    if ((path + "/").starts_with(place + "/") && !std::ranges::contains(mounted, place))
      return place;
  return {};
}

// Fails if /etc/fstab has a file system for data_dir that is not mounted. If it were mounted later,
// it would hide the new files.
Result<void> DataDirectory::may_be_built() const {
  if (const auto place = missing_mount_of(places_.data_dir()); !place.empty())
    return Error(errc::unavailable,
                 fmt::format("the file system for {} in /etc/fstab, to which {} belongs, is not "
                             "mounted: mount it, or remove its line from /etc/fstab",
                             place,
                             places_.data_dir()));
  return {};
}

// Checks whether each entry of the data directory can be renamed. This is checked before the copy,
// which can take hours.
Result<void> DataDirectory::may_exchange() const {
  if (places_.inside().empty() || !exists(places_.data_dir())) return {};
  const auto names = entries_of(places_.data_dir());
  if (names.has_error()) return names.error();
  for (const auto& name : *names) {
    const auto path = places_.data_dir() + "/" + name;
    struct stat info{};
    if (::lstat(path.c_str(), &info) != 0) continue;
    const bool fixed = S_ISDIR(info.st_mode) && !is_writable(path);
    const std::string_view why = fixed                  ? "can't be moved by this user"
                                 : is_mount_point(path) ? "is a mount point"
                                 : name == own_entry    ? "has a name that this agent needs"
                                                        : "";
    if (!why.empty())
      return Error(errc::unsupported,
                   fmt::format("{} {}, so the data directory can't be replaced: move this entry "
                               "elsewhere, or set data_dir to a directory below the present one",
                               path,
                               why));
  }
  return {};
}

// Fails if pg_rewind would remove directories that the agent has set aside. One of them might be
// the only copy of an administrator's work.
Result<void> DataDirectory::may_rewind() const {
  if (places_.inside().empty()) return {};
  const auto names = entries_of(places_.inside());
  if (names.has_error()) return names.error();
  for (const auto& name : *names) {
    const auto path = places_.inside() + "/" + name;
    struct stat info{};
    if (::lstat(path.c_str(), &info) == 0 && S_ISDIR(info.st_mode))
      return Error(
          errc::conflict,
          own_place(name)
              ? fmt::format("pg_rewind would remove {}, which has files of this server", path)
              : fmt::format("pg_rewind would remove {}, which has old data: move this directory "
                            "elsewhere, or delete it if you do not need it",
                            path));
  }
  return {};
}

}  // namespace spilo::pg
