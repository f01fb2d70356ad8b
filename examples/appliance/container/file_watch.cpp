#include "appliance/container/file_watch.hpp"

#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>

namespace appliance {

FileWatch::FileWatch() : descriptor_(::inotify_init1(IN_CLOEXEC | IN_NONBLOCK)) {}

// A file that is mounted by itself is written in place. Editors and Kubernetes rename an entry of
// its directory. The agent replaces the whole data directory.
bool FileWatch::add(const std::vector<std::string>& files) {
  constexpr auto events = IN_CLOSE_WRITE | IN_MOVED_TO | IN_DELETE;
  const int before = newest_;
  for (const std::filesystem::path file : files)
    for (const auto& path : {file, file.parent_path(), file.parent_path().parent_path()})
      newest_ = std::max(newest_, ::inotify_add_watch(descriptor(), path.c_str(), events));
  return newest_ != before;
}

bool FileWatch::take_changes() const {
  bool out = false;
  std::array<char, 4096> events{};
  while (::read(descriptor(), events.data(), events.size()) > 0) out = true;
  return out;
}

}  // namespace appliance
