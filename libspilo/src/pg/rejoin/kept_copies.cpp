#include "rejoin/kept_copies.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <filesystem>
#include <map>
#include <sstream>
#include <vector>

#include "base/files.hpp"
#include "os/file_descriptor.hpp"

namespace spilo::pg {
namespace {

constexpr const char* kept_control_file = "global/pg_control";

// Appends a line with the size and the path of each file below `directory`. Follows links to the WAL
// and to tablespaces. `prefix`: the path of `directory` within the data directory.
Result<void> list_sizes(const std::string& directory, const std::string& prefix, std::string& out) {
  const auto names = names_in(directory);
  if (errno != 0) return file_error("read", directory);
  for (const auto& name : names) {
    const auto path = directory + "/" + name;
    struct stat info{};
    if (prefix.empty() && name == "spilo") continue;  // the agent's own directory
    if (::stat(path.c_str(), &info) != 0 && errno != ENOENT) return file_error("examine", path);
    if (S_ISREG(info.st_mode)) out += fmt::format("{} {}{}\n", info.st_size, prefix, name);
    if (!S_ISDIR(info.st_mode)) continue;
    if (auto listed = list_sizes(path, prefix + name + "/", out); listed.has_error()) return listed;
  }
  return {};
}

std::map<std::string, off_t> parse_sizes(const std::string& text) {
  std::map<std::string, off_t> out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    const auto space = line.find(' ');
    if (space != std::string::npos)
      std::from_chars(line.data(), line.data() + space, out[line.substr(space + 1)]);
  }
  return out;
}

// Writes all changes of the file system with this directory to its disk.
Result<void> sync_volume_of(const std::string& directory) {
  const FileDescriptor open(::open(directory.c_str(), O_RDONLY | O_CLOEXEC));
  if (open ? ::syncfs(open.get()) != 0 : errno != ENOENT) return file_error("sync", directory);
  return {};
}

}  // namespace

Result<void> KeptCopies::make() const {
  std::string sizes;
  auto done = list_sizes(data_dir_, "", sizes);
  if (done.has_value()) done = go_on();
  if (done.has_value()) done = write_file(kept_dir_ + "/sizes", sizes, 0600);
  if (done.has_value()) done = keep_file(kept_control_file);
  if (done.has_value()) done = for_each_in("list", &KeptCopies::keep_file);
  if (done.has_value()) done = for_each_in("link-list", &KeptCopies::keep_link);
  if (done.has_value()) done = sync_volume_of(kept_dir_);
  return done;
}

// The control file is overwritten in place, because it identifies the data (see home_of()). With
// another control file, this node would not count as a synchronous standby that has its commits.
Result<void> KeptCopies::put_back() const {
  Result<void> done;
  // An earlier version of the agent did not keep symbolic links.
  if (exists(kept_dir_ + "/link-list")) done = for_each_in("link-list", &KeptCopies::restore_link);
  if (done.has_value()) done = for_each_in("directories", &KeptCopies::restore_directory);
  if (done.has_value()) done = for_each_in("list", &KeptCopies::restore_file);
  if (done.has_value())
    done = copy(kept_dir_ + "/files/" + kept_control_file, data_dir_ + "/" + kept_control_file);
  if (done.has_value()) done = restore_sizes();
  // The WAL and the tablespaces can be on other volumes.
  std::vector<std::string> places{data_dir_, data_dir_ + "/pg_wal"};
  for (const auto& name : names_in(data_dir_ + "/pg_tblspc"))
    places.push_back(data_dir_ + "/pg_tblspc/" + name);
  for (const auto& place : places)
    if (done.has_value()) done = sync_volume_of(place);
  return done;
}

Result<void> KeptCopies::for_each_in(const char* list, Step step) const {
  const auto text = read_file(kept_dir_ + "/" + list);
  if (text.has_error()) return text.error();
  std::istringstream names(*text);
  for (std::string name; std::getline(names, name, '\0');)
    if (auto done = (this->*step)(name); done.has_error()) return done;
  return {};
}

Result<void> KeptCopies::keep_file(const std::string& name) const {
  const auto kept = kept_dir_ + "/files/" + name;
  if (auto made = make_place(kept); made.has_error()) return made;
  return copy(data_dir_ + "/" + name, kept);
}

Result<void> KeptCopies::keep_link(const std::string& name) const {
  return copy_link(data_dir_ + "/" + name, kept_dir_ + "/links/" + name);
}

// A hard link needs no room on a full disk, but can't lead to the disk of a tablespace.
Result<void> KeptCopies::restore_file(const std::string& name) const {
  const auto kept = kept_dir_ + "/files/" + name;
  const auto path = data_dir_ + "/" + name;
  if (!exists(kept)) return file_error("find", kept);
  auto done = make_place(path);
  if (done.has_value()) done = go_on();
  if (done.has_error() || ::link(kept.c_str(), path.c_str()) == 0) return done;
  return copy(kept, path);
}

Result<void> KeptCopies::restore_link(const std::string& name) const {
  return copy_link(kept_dir_ + "/links/" + name, data_dir_ + "/" + name);
}

Result<void> KeptCopies::restore_directory(const std::string& name) const {
  return make_directory(data_dir_ + "/" + name);
}

// If the source server changed after the dry run, pg_rewind has also changed files that were not
// kept. Their sizes show this. A file that has grown can be truncated, but one that has shrunk
// can't be restored.
Result<void> KeptCopies::restore_sizes() const {
  const auto noted = read_file(kept_dir_ + "/sizes");
  if (noted.has_error()) return noted.error();
  std::string present;
  if (auto listed = list_sizes(data_dir_, "", present); listed.has_error()) return listed;
  const auto before = parse_sizes(*noted);
  const auto now = parse_sizes(present);
  for (const auto& [name, size] : before) {
    const auto found = now.find(name);
    if (found == now.end() || found->second < size)
      return Error(errc::command_failed, name + " was changed, but no copy of it was kept");
    const auto path = data_dir_ + "/" + name;
    if (called_off_) return go_on();
    if (found->second > size && ::truncate(path.c_str(), size) != 0)
      return file_error("truncate", path);
  }
  for (const auto& [name, size] : now)
    if (!before.contains(name) && !called_off_) ::unlink((data_dir_ + "/" + name).c_str());
  return go_on();
}

// Overwrites an existing file in place. If the file system can, the two files share their blocks.
Result<void> KeptCopies::copy(const std::string& from, const std::string& to) const {
  const FileDescriptor source(::open(from.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat info{};
  if (!source || ::fstat(source.get(), &info) != 0) return file_error("open", from);
  if (called_off_) return go_on();
  const FileDescriptor target(::open(to.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  if (!target) return file_error("create", to);
  if (called_off_) return go_on();
  const bool shared = ::ioctl(target.get(), FICLONE, source.get()) == 0;
  std::vector<char> block(std::size_t{128} << 10);
  for (off_t offset = 0; !shared;) {
    const auto got = ::pread(source.get(), block.data(), block.size(), offset);
    if (got == 0) break;
    if (got < 0) return file_error("read", from);
    if (called_off_) return go_on();
    const auto put = ::pwrite(target.get(), block.data(), static_cast<std::size_t>(got), offset);
    if (put < 0) return file_error("write", to);
    offset += put;
  }
  // Backup programs compare the times of files. Some file systems have no modes, so ignore errors.
  const timespec times[] = {info.st_atim, info.st_mtim};
  ::fchmod(target.get(), info.st_mode & 07777);
  ::futimens(target.get(), times);
  return {};
}

Result<void> KeptCopies::copy_link(const std::string& from, const std::string& to) const {
  std::error_code failure;
  const auto target = std::filesystem::read_symlink(from, failure);
  if (failure) return Error(errc::command_failed, "read " + from + ": " + failure.message());
  auto done = make_place(to);
  if (done.has_value()) done = go_on();
  if (done.has_value() && ::symlink(target.c_str(), to.c_str()) != 0)
    return file_error("create", to);
  return done;
}

Result<void> KeptCopies::make_place(const std::string& path) const {
  auto done = make_directory(parent_of(path));
  if (done.has_value()) done = go_on();
  if (done.has_value() && ::unlink(path.c_str()) != 0 && errno != ENOENT)
    return file_error("remove", path);
  return done;
}

// Directories get the mode of the data directory, which may let a group read.
Result<void> KeptCopies::make_directory(const std::string& path) const {
  if (exists(path)) return {};
  struct stat top{};
  if (::stat(data_dir_.c_str(), &top) != 0) return file_error("examine", data_dir_);
  if (auto made = make_directory(parent_of(path)); made.has_error()) return made;
  if (called_off_) return go_on();
  if (::mkdir(path.c_str(), top.st_mode & 0777) != 0) return file_error("create", path);
  return {};
}

Result<void> KeptCopies::go_on() const {
  if (called_off_) return Error(errc::cancelled, "copy the files of pg_rewind");
  return {};
}

}  // namespace spilo::pg
