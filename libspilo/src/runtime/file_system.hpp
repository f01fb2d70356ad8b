// Finds out whether a path is on a disk of this machine, or on a file system that other machines
// can mount, too.
#pragma once

#include <string>
#include <string_view>

namespace spilo {

// A mounted file system as in /proc/self/mountinfo: its type, such as "ext4" or "fuse.sshfs", and
// its source.
struct MountedFileSystem {
  std::string type;
  std::string source;
};

// Returns the file system of an existing path. Empty if it can't be determined.
MountedFileSystem file_system_of(const std::string& path);

// Whether other machines can mount the same files, as with NFS.
bool is_shared_between_machines(const MountedFileSystem& mounted) noexcept;

// Whether the path is a regular file that is mounted without its directory, as `docker run -v` can do.
bool is_mounted_file(const std::string& path) noexcept;

}  // namespace spilo
