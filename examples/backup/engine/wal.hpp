// The commands for PostgreSQL's restore_command and archive_command. They get a WAL file from the
// repository, or put one into it.
#pragma once

#include <chrono>
#include <string>

namespace backup {

struct WalRequest {
  std::string config;     // of pgBackRest, or the file with the variables of wal-g
  std::string name;       // a segment, or a history file such as 00000002.history
  std::string target;     // path for the file, beside the server's own WAL
  std::string promotion;  // a file that exists while the server is promoted; empty: a new cluster
  std::string data_dir = {};  // if it is not the one in `config`
};

struct WalLimits {
  using Time = std::chrono::milliseconds;
  // How long a promotion waits for the repository. The first limit is for files that the server can
  // do without, the second for all other files.
  Time dispensable = std::chrono::seconds(1), needed = std::chrono::seconds(5);
  Time memory = std::chrono::seconds(10);  // how long an answer is used again
  // In the recovery of a new cluster: the time for all attempts to get a file, and the pause
  // between two attempts.
  Time attempts = std::chrono::minutes(10), pause = std::chrono::seconds(5);
  // How long such a recovery waits for a download in RecoveryFiles::prefetched.
  Time prefetch = std::chrono::minutes(1);
  // In a new or upgraded cluster: how long archive_command waits until the stanza fits the data.
  Time preparation = std::chrono::seconds(30);
  // How long a new leader waits for the next file from the former one, before it archives the rest.
  Time former_leader = std::chrono::seconds(5);
  // The pause between two attempts of archive_command, and of a promotion that needs a file.
  Time retry = std::chrono::milliseconds(500);
};

// A program that runs a recovery itself can create these files beside pgBackRest's configuration.
struct RecoveryFiles {
  explicit RecoveryFiles(const std::string& config);
  std::string last;         // names a segment; later ones count as missing
  std::string ends_at_gap;  // if it exists, a gap counts as the end of the archive
  std::string complete;     // get_wal() creates it when the server has read all WAL that it can get
  // A directory with segments from the repository, which get_wal() takes. While a segment is being
  // downloaded, its name ends with `unfinished`.
  std::string prefetched;
  static constexpr const char* unfinished = ".unfinished";
};

// Gets a WAL file for PostgreSQL. Returns the exit status: 0 if the file is there, 1 if the
// repository has no such file.
//
// If the repository does not answer or fails, a replica is promoted without the file after some
// seconds, and the log says so. In the recovery of a new cluster, the server ends with an error
// instead, and also at a gap in the archive. Otherwise the new cluster would silently lack changes.
int get_wal(const WalRequest& request, const WalLimits& limits = {});

// The same with wal-g, which is only used in the recovery of a new cluster.
int get_walg_wal(const WalRequest& request, const WalLimits& limits = {});

// Archives a WAL file, and returns the exit status for PostgreSQL. A new or upgraded cluster has WAL
// to archive before the keeper has prepared the stanza. So this function waits for the stanza
// while the server runs. If it failed instead, PostgreSQL would log errors and pause for a minute.
// It fails if the repository is not the cluster's own one (repository_id.hpp).
//
// A history file is the first file that a promoted server archives. With it, this function also lets
// the server archive the WAL that its predecessors have not archived (inherited_wal.hpp).
int put_wal(const std::string& config, const std::string& path, const WalLimits& limits = {});

// Returns PostgreSQL's restore_command for wal-g. config/archiving.hpp has those for pgBackRest.
std::string walg_restore_command(const std::string& variables);

}  // namespace backup
