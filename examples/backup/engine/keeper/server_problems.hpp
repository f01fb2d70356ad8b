// Notices problems of the server that count only after they have lasted for some minutes.
#pragma once

#include <chrono>
#include <string>

#include "backup/engine/keeper/reporter.hpp"
#include "backup/engine/server_state.hpp"

namespace backup {

class ServerProblems {
 public:
  explicit ServerProblems(const Backups& plan) : plan_(plan) {}

  // This node leads, and its server accepts connections, but not the keeper's.
  Problem refused_login(const spilo::Result<ServerState>& state);
  // WAL files wait too long for the repository.
  Problem late_wal();

 private:
  using Clock = std::chrono::steady_clock;

  const Backups& plan_;
  Problem refusal_;
  Clock::time_point refused_since_ = Clock::now();
  std::string first_waiting_;  // the oldest WAL file that is not archived yet
  Clock::time_point waiting_since_{};
};

}  // namespace backup
