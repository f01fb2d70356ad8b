// An empty file that is mounted without its directory, in a new mount namespace of the calling thread.
#pragma once

#include <sched.h>
#include <sys/mount.h>

#include <fstream>
#include <string>
#include <utility>

namespace spilo::test {

class MountedFile {
 public:
  explicit MountedFile(std::string path) : path_(std::move(path)) {
    std::ofstream(path_).close();
    mounted_ = ::unshare(CLONE_NEWNS) == 0 &&
               ::mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
               ::mount(path_.c_str(), path_.c_str(), nullptr, MS_BIND, nullptr) == 0;
  }
  ~MountedFile() {
    if (mounted_) ::umount(path_.c_str());
  }
  MountedFile(const MountedFile&) = delete;
  MountedFile& operator=(const MountedFile&) = delete;

  // False if this user may not mount a file.
  explicit operator bool() const noexcept { return mounted_; }

 private:
  std::string path_;
  bool mounted_ = false;
};

}  // namespace spilo::test
