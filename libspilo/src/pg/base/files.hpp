// Functions for files and directories, for all parts of pg/.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/error.hpp"

namespace spilo::pg {

// Returns an error that describes errno. Its code is not_found for ENOENT, and otherwise
// command_failed.
Error file_error(std::string_view what, const std::string& path);
Result<std::string> read_file(const std::string& path);
// Replaces the file atomically. Writes nothing if the file already has this content.
Result<void> write_file(const std::string& path, std::string_view content, mode_t mode);
struct NewFile {
  std::string path;
  std::string content;
  mode_t mode = 0600;
  bool removed = false;  // remove the file, if it exists, instead of writing it
};
Result<void> write_files(const std::vector<NewFile>& files);  // up to the first that fails
// Writes a file without waiting for the disk. A crash of the machine can leave the file empty, or
// undo the change.
Result<void> write_unsynced(const std::string& path, std::string_view content);
bool exists(const std::string& path) noexcept;
// Returns the names in a directory, and sets errno to 0. If the directory can't be read, returns no
// names, and errno has the reason.
std::vector<std::string> names_in(const std::string& directory);
bool is_mount_point(const std::string& path) noexcept;
// Whether entries of this directory can be created, removed and renamed.
bool is_writable(const std::string& directory) noexcept;
// Puts the working directory before a relative path.
std::string from_root(const std::string& path);
// If the path is a symbolic link, returns its target, even if the target does not exist.
std::string without_links(std::string path);
// Returns a text that identifies this directory. Even a directory that is created later at the same
// path has another text. Empty: the directory can't be examined.
std::string identity_of(const std::string& directory);
void sync_directory(const std::string& path) noexcept;
std::string parent_of(const std::string& path);

}  // namespace spilo::pg
