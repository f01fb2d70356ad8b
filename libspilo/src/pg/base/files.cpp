#include "base/files.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "guard/end_server.hpp"
#include "os/file_descriptor.hpp"
#include "os/read_file.hpp"
#include "os/replace_file.hpp"

namespace spilo::pg {

Error file_error(std::string_view what, const std::string& path) {
  const auto code = errno == ENOENT ? errc::not_found : errc::command_failed;
  const auto symptom = errno == ENOSPC ? Symptom::disk_full : Symptom::unknown;
  return Error(code, fmt::format("{} {}: {}", what, path, std::strerror(errno)), symptom);
}

std::vector<std::string> names_in(const std::string& directory) {
  std::vector<std::string> out;
  DIR* open = ::opendir(directory.c_str());
  if (open == nullptr) return out;
  for (errno = 0; const dirent* entry = ::readdir(open); errno = 0) {
    const std::string_view name = entry->d_name;
    if (name != "." && name != "..") out.emplace_back(name);
  }
  const int problem = errno;
  ::closedir(open);
  if (problem != 0) out.clear();
  errno = problem;
  return out;
}

bool exists(const std::string& path) noexcept {
  struct stat info{};
  return ::lstat(path.c_str(), &info) == 0;
}

std::string from_root(const std::string& path) {
  std::error_code error;
  const auto full = std::filesystem::absolute(path, error);
  return error ? path : full.string();
}

std::string without_links(std::string path) {
  char target[4096];
  for (int links_left = 40; links_left > 0; --links_left) {
    const auto length = ::readlink(path.c_str(), target, sizeof target);
    if (length <= 0) break;
    std::string next(target, static_cast<std::size_t>(length));
    path = next.front() == '/' ? std::move(next) : parent_of(path) + "/" + next;
    while (path.size() > 1 && path.back() == '/') path.pop_back();
  }
  return path;
}

std::string identity_of(const std::string& directory) {
  guard::DirectoryId id;
  if (guard::directory_id(directory.c_str(), id) != 0) return {};
  return fmt::format("{}.{}", id.inode, id.born_ns);
}

bool is_mount_point(const std::string& path) noexcept {
  struct statx info{};
  if (::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW, STATX_TYPE, &info) != 0) return false;
  if ((info.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0)
    return (info.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  struct statx above{};
  return ::statx(AT_FDCWD, parent_of(path).c_str(), 0, STATX_TYPE, &above) == 0 &&
         (above.stx_dev_major != info.stx_dev_major || above.stx_dev_minor != info.stx_dev_minor);
}

bool is_writable(const std::string& directory) noexcept {
  return ::access(directory.c_str(), W_OK | X_OK) == 0;
}

std::string parent_of(const std::string& path) {
  const auto slash = path.find_last_of('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

void sync_directory(const std::string& path) noexcept {
  const FileDescriptor directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (directory) ::fsync(directory.get());
}

Result<std::string> read_file(const std::string& path) {
  auto text = read_whole_file(path);
  if (text) return std::move(*text);
  errno = text.error().value();
  return file_error("read", path);
}

Result<void> write_file(const std::string& path, std::string_view content, mode_t mode) {
  const auto present = read_file(path);
  if (present.has_value() && *present == content) {
    ::chmod(path.c_str(), mode);
    return {};
  }
  const auto failure = replace_file(path, content, {.mode = mode});
  if (!failure) return {};
  errno = failure.value();
  return file_error("write", path);
}

namespace {
Result<void> remove_file(const std::string& path) {
  if (::unlink(path.c_str()) == 0)
    sync_directory(parent_of(path));
  else if (errno != ENOENT)
    return file_error("remove", path);
  return {};
}
}  // namespace

Result<void> write_files(const std::vector<NewFile>& files) {
  for (const auto& file : files) {
    auto done =
        file.removed ? remove_file(file.path) : write_file(file.path, file.content, file.mode);
    if (done.has_error()) return done;
  }
  return {};
}

Result<void> write_unsynced(const std::string& path, std::string_view content) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!file) return file_error("create", path);
  const auto put = ::write(file.get(), content.data(), content.size());
  return put == static_cast<ssize_t>(content.size()) ? Result<void>() : file_error("write", path);
}

}  // namespace spilo::pg
