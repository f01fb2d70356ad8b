#include "backup/tool/wal_prefetch.hpp"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "backup/engine/archive.hpp"
#include "backup/engine/tools.hpp"
#include "backup/engine/wal.hpp"
#include "common/system/resources.hpp"
#include "os/file_descriptor.hpp"
#include "pg/base/files.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
namespace fs = std::filesystem;

constexpr std::uint64_t most_unread_bytes = 128 << 20;  // but at least one segment

}  // namespace

WalPrefetch::WalPrefetch(std::string config,
                         const std::vector<std::string>& segments,
                         std::uint64_t size)
    : config_(std::move(config)),
      directory_(RecoveryFiles(config_).prefetched),
      size_(size),
      most_running_(static_cast<std::size_t>(std::clamp(processors(), 2, 8))),
      waiting_(segments.begin(), segments.end()) {
  fs::create_directory(directory_);
}

WalPrefetch::~WalPrefetch() {
  for (const auto& [name, pid] : running_)
    if (::kill(pid, SIGKILL) == 0) wait_for(pid, 1s);
  std::error_code ignored;
  fs::remove_all(directory_, ignored);
}

// pgBackRest writes its output in place. So a file gets its segment's name only after a success.
void WalPrefetch::advance() {
  std::erase_if(running_, [&](const auto& download) {
    const auto status = wait_for(download.second, 0ms);
    if (!status) return false;
    const auto path = path_of(download.first), unfinished = path + RecoveryFiles::unfinished;
    if (*status != 0 || ::rename(unfinished.c_str(), path.c_str()) != 0)
      ::unlink(unfinished.c_str());
    return true;
  });
  std::erase_if(unread_, [&](const std::string& name) {
    return !running_.contains(name) && !spilo::pg::exists(path_of(name));
  });
  while (!waiting_.empty() && running_.size() < most_running_ &&
         unread_.size() * size_ < most_unread_bytes) {
    start(waiting_.front());
    waiting_.pop_front();
  }
}

void WalPrefetch::start(const std::string& name) {
  const auto file = path_of(name) + RecoveryFiles::unfinished;
  const spilo::FileDescriptor created(::open(file.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  const spilo::FileDescriptor nowhere(::open("/dev/null", O_WRONLY | O_CLOEXEC));
  const pid_t pid = start_process(pgbackrest(config_, {"archive-get", name, file}),
                                  {.output = nowhere.get(), .ends_with_parent = true});
  if (pid < 0) return void(::unlink(file.c_str()));
  running_[name] = pid;
  unread_.push_back(name);
}

void WalPrefetch::end_at(std::uint64_t lsn) {
  std::erase_if(waiting_, [&](const std::string& name) {
    return number_of_segment(name, size_) > lsn / size_;
  });
}

std::string WalPrefetch::peek(const std::string& name) {
  const auto deadline = std::chrono::steady_clock::now() + WalLimits().prefetch;
  for (advance(); running_.contains(name) && std::chrono::steady_clock::now() < deadline; advance())
    ::poll(nullptr, 0, 2);
  // The caller now downloads the segment itself, and must not wait for this download again.
  ::unlink((path_of(name) + RecoveryFiles::unfinished).c_str());
  return spilo::pg::exists(path_of(name)) ? path_of(name) : "";
}

}  // namespace backup
