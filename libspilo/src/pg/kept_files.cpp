#include "kept_files.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <fstream>
#include <map>

#include "files.hpp"
#include "spilo/pg/command.hpp"
#include "writers.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration keep_limit = std::chrono::hours(6);
constexpr const char* complete = "/complete";  // the mark in kept_dir
constexpr const char* control_file = "global/pg_control";

// Returns the files that pg_rewind would change. Its dry run prints "pg_rewind: base/5/1259
// (NONE)", even for a file in which only some blocks change. Some versions print "debug: " before
// the name. pg_rewind also changes the control file, but does not list it.
std::vector<std::string> changed_files(std::string_view output) {
  std::vector<std::string> out;
  while (!output.empty()) {
    const auto end = output.find('\n');
    auto line = output.substr(0, end);
    output.remove_prefix(end == std::string_view::npos ? output.size() : end + 1);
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

// Reads a list of files, with a size and a path in each line.
std::map<std::string, std::uint64_t> read_sizes(const std::string& path) {
  std::map<std::string, std::uint64_t> out;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    const auto space = line.find(' ');
    std::uint64_t size = 0;
    std::from_chars(line.data(), line.data() + std::min(space, line.size()), size);
    if (space != std::string::npos) out[line.substr(space + 1)] = size;
  }
  return out;
}

Async<void> run_shell(Clock& clock, std::string script, std::string data_dir, std::string kept) {
  Command command("/bin/sh");
  command.arg("-c").arg(std::move(script)).arg("sh").arg(data_dir).arg(kept);
  command.env("LC_ALL", "C").env(writes_to, data_dir);
  const auto outcome = co_await run_program(clock, command, clock.now() + keep_limit);
  if (outcome.has_error()) co_return outcome.error();
  if (!outcome->ok()) co_return Error(errc::command_failed, outcome->last_words());
  co_return Result<void>{};
}

constexpr const char* list_sizes =
    "cd \"$1\" && find -L . -path ./spilo -prune -o -type f -printf '%s %P\\n' >\"$2/";

}  // namespace

// The kept files must not be put back into other data, for example into a backup that a person has
// restored meanwhile. So the mark in kept_dir identifies the data directory that the files belong
// to.
bool KeptFiles::can_undo() const {
  const auto mark = read_file(places_.kept_dir() + complete);
  return mark.has_value() && !mark->empty() && *mark == identity_of(places_.data_dir()) &&
         data_.mixed_files();
}

// First removes the mark which says that the kept files are complete. So an interrupted removal
// does not leave files that look complete.
Async<void> KeptFiles::remove() {
  const auto mark = places_.kept_dir() + complete;
  if (::unlink(mark.c_str()) == 0) {
    sync_directory(places_.kept_dir());
  } else if (errno != ENOENT) {
    co_return file_error("remove", mark);
  }
  co_return co_await data_.remove_tree(places_.kept_dir());
}

Async<bool> KeptFiles::keep(std::string listed) {
  const auto refuse = [this](std::string_view why) {
    log_.warning(
        "pg_rewind changes files of which no copy is kept, so this server's data are useless if "
        "the leader is lost before pg_rewind has finished: {}",
        why);
    return false;
  };
  if (!places_.inside().empty())
    co_return refuse("data_dir is a mount point, so there is no place for a copy beside it");
  std::string files;
  std::string links;
  std::uint64_t bytes = 0;
  for (const char* place : {"", "/files", "/links"})
    if (::mkdir((places_.kept_dir() + place).c_str(), 0700) != 0)
      co_return refuse(places_.kept_dir() + " can't be created");
  std::vector<std::string> directories;
  for (const auto& name : changed_files(listed)) {
    struct stat info {};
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
  struct statvfs disk {};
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
    kept = co_await run_shell(
        clock_,
        fmt::format("{}sizes\" && cp -a --parents -t \"$2/files\" -- {} && xargs -0r -a "
                    "\"$2/list\" cp -a --parents --reflink=auto -t \"$2/files\" -- && xargs -0r -a "
                    "\"$2/link-list\" cp -a --parents -t \"$2/links\" -- && sync -f \"$2\"",
                    list_sizes,
                    control_file),
        places_.data_dir(),
        places_.kept_dir());
  }
  if (kept.has_value())
    kept = write_file(places_.kept_dir() + complete, identity_of(places_.data_dir()), 0600);
  if (kept.has_value()) co_return true;
  co_await remove();
  co_return refuse(kept.error().text());
}

// Undoes what pg_rewind has changed. If this call is interrupted, the next one starts from the
// beginning. Hard links need no room on a full disk, but can't lead to the disk of a tablespace.
// The control file is overwritten in place, because it identifies the data (see home_of()). With
// another control file, this node would not count as a synchronous standby that has its commits.
Async<void> KeptFiles::put_back() {
  say_("taking back what an interrupted pg_rewind has changed");
  end_writers_of(places_.data_dir());
  auto done = co_await run_shell(
      clock_,
      // An earlier version of the agent did not keep symbolic links, so this list might not exist.
      fmt::format(
          "if [ -e \"$2/link-list\" ]; then cd \"$2/links\" && xargs -0r -a \"$2/link-list\" "
          "cp -a --parents --remove-destination -t \"$1\" -- || exit; fi; "
          "cd \"$1\" && xargs -0r -a \"$2/directories\" mkdir -p -- && cd \"$2/files\" && "
          "for how in --link --reflink=auto; do xargs -0r -a \"$2/list\" cp -a --parents "
          "--remove-destination $how -t \"$1\" -- && break; done && "
          "dd if={0} of=\"$1/{0}\" conv=notrunc status=none && {1}now\"",
          control_file,
          list_sizes),
      places_.data_dir(),
      places_.kept_dir());
  if (done.has_error()) co_return done.error().in("undo pg_rewind");
  // If the source server changed after the dry run, pg_rewind has also changed files that were not
  // kept. Their sizes show this. A file that has grown can be truncated, but one that has shrunk
  // can't be restored.
  const auto before = read_sizes(places_.kept_dir() + "/sizes");
  const auto now = read_sizes(places_.kept_dir() + "/now");
  for (const auto& [name, size] : before) {
    const auto found = now.find(name);
    if (found == now.end() || found->second < size)
      co_return Error(
          errc::command_failed,
          fmt::format("undo pg_rewind: {} was changed, but no copy of it was kept", name));
    const auto path = places_.data_dir() + "/" + name;
    if (found->second > size && ::truncate(path.c_str(), static_cast<off_t>(size)) != 0)
      co_return Error(errc::command_failed, "undo pg_rewind: truncate " + path);
  }
  for (const auto& [name, size] : now)
    if (!before.contains(name)) ::unlink((places_.data_dir() + "/" + name).c_str());
  // The WAL and the tablespaces can be on other volumes.
  done = co_await run_shell(clock_,
                            R"(for place in "$1" "$1"/pg_wal "$1"/pg_tblspc/*; do )"
                            R"(test ! -e "$place" || sync -f -- "$place" || exit; done)",
                            places_.data_dir(),
                            places_.kept_dir());
  if (done.has_error()) co_return done.error().in("undo pg_rewind");
  auto marked = data_.mark_rewinding(false);
  if (marked.has_error()) co_return marked.error();
  data_.note_new_files();
  log_.info("{} is as it was before pg_rewind", places_.data_dir());
  co_return co_await remove();
}

}  // namespace spilo::pg
