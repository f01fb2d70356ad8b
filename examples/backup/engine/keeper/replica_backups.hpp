// Lets a replica make the backups. pgBackRest on a replica must connect to pgBackRest's server on
// the leader, because a backup starts and ends there.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "backup/engine/background.hpp"
#include "backup/engine/keeper/reporter.hpp"

namespace backup {

// Returns the name of the replica that makes the backups. All nodes choose the same replica. The
// name is empty if no replica streams, apart from those with `nofailover`: then the leader makes the backups. Returns nothing if
// the members cannot be read.
std::optional<std::string> chosen_replica(const Server& server);

// Returns the options with which pgBackRest on this replica reaches the leader.
spilo::Result<common::Words> leader_options(const Server& server);

class BackupServer {
 public:
  BackupServer(const Server& server, const Reporter& log) : server_(server), log_(log) {}

  // Starts or stops pgBackRest's server.
  void keep_running(bool is_needed);

 private:
  const Server& server_;
  const Reporter& log_;
  std::optional<BackgroundCommand> command_;
  std::chrono::steady_clock::time_point start_at_{};
};

}  // namespace backup
