#include "runtime/file_system.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include <algorithm>
#include <fstream>
#include <span>
#include <sstream>
#include <utility>

namespace spilo {
namespace {

// File systems that several machines can use at the same time: network file systems, cluster file
// systems on shared disks, and folders that a host shares with its virtual machines.
constexpr std::string_view shared_types[] = {
    "nfs",     "nfs4",     "cifs",  "smb3",   "smbfs", "9p",     "virtiofs",  "vboxsf",
    "vmhgfs",  "prl_fs",   "ceph",  "afs",    "coda",  "ncpfs",  "glusterfs", "lustre",
    "beegfs",  "pvfs2",    "panfs", "gpfs",   "ocfs2", "gfs2",   "gfs",       "acfs",
    "quobyte", "orangefs", "davfs", "davfs2", "weka",  "wekafs", "s3fs"};
constexpr std::string_view shared_by_fuse[] = {
    "sshfs",     "glusterfs", "ceph",        "ceph-fuse", "s3fs",      "gcsfuse",
    "rclone",    "goofys",    "juicefs",     "JuiceFS",   "moosefs",   "mfs",
    "lizardfs",  "davfs",     "davfs2",      "blobfuse",  "blobfuse2", "curlftpfs",
    "seaweedfs", "quobyte",   "vmhgfs-fuse", "nfs",       "smbnetfs",  "mount-s3"};

// statfs() returns a different number for each of these types of file systems (linux/magic.h).
constexpr std::pair<unsigned long, std::string_view> magic_numbers[] = {{0x6969, "nfs"},
                                                                        {0x517B, "smbfs"},
                                                                        {0xFF534D42, "cifs"},
                                                                        {0xFE534D42, "smb3"},
                                                                        {0x01021997, "9p"},
                                                                        {0x00C36400, "ceph"},
                                                                        {0x5346414F, "afs"},
                                                                        {0x6B414653, "afs"},
                                                                        {0x73757245, "coda"},
                                                                        {0x564C, "ncpfs"},
                                                                        {0x7461636F, "ocfs2"},
                                                                        {0x01161970, "gfs2"},
                                                                        {0x47504653, "gpfs"},
                                                                        {0x0BD00BD0, "lustre"},
                                                                        {0x19830326, "beegfs"},
                                                                        {0xAAD7AAEA, "panfs"}};

}  // namespace

MountedFileSystem file_system_of(const std::string& path) {
  struct statfs info{};
  if (::statfs(path.c_str(), &info) != 0) return {};
  const auto number = static_cast<unsigned long>(info.f_type) & 0xFFFFFFFF;
  const auto known =
      std::ranges::find(magic_numbers, number, &std::pair<unsigned long, std::string_view>::first);
  if (known != std::end(magic_numbers)) return {std::string(known->second), {}};
  // Look for the type in the list of mounts. All FUSE file systems have the same number, and the
  // numbers of some other types are not known.
  struct statx about{};
  const bool has_id = ::statx(AT_FDCWD, path.c_str(), 0, STATX_MNT_ID, &about) == 0 &&
                      (about.stx_mask & STATX_MNT_ID) != 0;
  std::ifstream mounts("/proc/self/mountinfo");
  // A line is "36 35 98:0 /root /mnt rw,noatime master:1 - ext3 /dev/root rw". The type follows the
  // dash. The number of fields before the dash varies.
  for (std::string line; has_id && std::getline(mounts, line);) {
    std::istringstream fields(line);
    std::uint64_t id = 0;
    if (!(fields >> id) || id != about.stx_mnt_id) continue;
    for (std::string field; fields >> field && field != "-";) {
    }
    MountedFileSystem out;
    if (fields >> out.type >> out.source) return out;
  }
  return {};
}

bool is_shared_between_machines(const MountedFileSystem& mounted) noexcept {
  const std::string_view type = mounted.type;
  const auto contains = [](std::span<const std::string_view> list, std::string_view name) {
    return std::ranges::contains(list, name);
  };
  if (contains(shared_types, type)) return true;
  if (!type.starts_with("fuse") || type == "fuseblk") return false;
  // A FUSE file system with a source such as "user@host:/path" or "https://host/path" is remote.
  return contains(shared_by_fuse, type.substr(std::min(type.size(), type.find('.') + 1))) ||
         (!mounted.source.starts_with('/') && mounted.source.contains(":/"));
}

bool is_mounted_file(const std::string& path) noexcept {
  struct statx about{};
  return ::statx(AT_FDCWD, path.c_str(), 0, STATX_TYPE, &about) == 0 && S_ISREG(about.stx_mode) &&
         (about.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

}  // namespace spilo
