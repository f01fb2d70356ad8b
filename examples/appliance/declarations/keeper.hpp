// Decides when the declarations must be applied, and applies them in a child process. It reads only
// files for that decision, so PostgreSQL gets no query while nothing changes.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <string>
#include <vector>

#include "appliance/declarations/declarations.hpp"
#include "backup/engine/plan.hpp"

namespace appliance {

class DeclarationKeeper {
 public:
  using Clock = std::chrono::steady_clock;

  DeclarationKeeper(DeclarationSource source, backup::Server server, bool json);

  // Starts the child if this node has become a primary, if a file has changed, or if a failed
  // attempt is due again.
  void look();
  // Lets the next look() apply the declarations although no file has changed.
  void forget() { attempted_.clear(); }
  // Returns true if this was the child that applies the declarations.
  bool ended(pid_t child, int status);

  // look() must be called after a change of these files, and at this time.
  const std::vector<std::string>& files() const noexcept { return files_; }
  Clock::time_point retry_at() const noexcept { return retry_at_; }

 private:
  bool is_primary() const;
  void start(const Declarations& declarations);
  void retry_later();

  DeclarationSource source_;
  backup::Server server_;
  bool json_;
  std::string pid_file_;
  std::string stale_pid_file_;  // the version that a killed container has left behind

  std::vector<std::string> files_;
  std::string problem_;    // of the declarations, as last logged
  std::string attempted_;  // the versions of the files at the last attempt
  pid_t child_ = 0;
  int failures_ = 0;
  Clock::time_point retry_at_ = Clock::time_point::max();
};

}  // namespace appliance
