// Fetches the next WAL segments while a recovery replays the present one. get_wal() takes them from
// RecoveryFiles::prefetched. It asks the repository for each segment that is not there, so a failure
// here changes no result.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "common/system/process.hpp"

namespace backup {

class WalPrefetch {
 public:
  // `segments`: in the order of the recovery. `size`: the bytes of each.
  WalPrefetch(std::string config, const std::vector<std::string>& segments, std::uint64_t size);
  // Ends the running downloads, and deletes the segments that the recovery has not taken.
  ~WalPrefetch();
  WalPrefetch(const WalPrefetch&) = delete;
  WalPrefetch& operator=(const WalPrefetch&) = delete;

  // Hands over the finished downloads, and starts the next ones. Never waits.
  void advance();
  // Starts no download of a segment after the one with this position.
  void end_at(std::uint64_t lsn);
  // Waits for a segment among the next ones, and returns its path. The file stays for the recovery.
  // Empty: the caller must fetch the segment itself.
  std::string peek(const std::string& name);

 private:
  void start(const std::string& name);
  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }

  std::string config_;
  std::string directory_;
  std::uint64_t size_;
  std::size_t most_running_;
  std::deque<std::string> waiting_;
  std::map<std::string, pid_t> running_;
  std::vector<std::string> unread_;  // downloads that the recovery has not taken; also `running_`
};

}  // namespace backup
