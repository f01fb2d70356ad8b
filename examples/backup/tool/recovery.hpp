// Restores a backup into a directory of its own, and replays the WAL there on a server that no client
// can reach. That server writes nothing to the repository.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/tool/backup_contents.hpp"
#include "backup/tool/node_backups.hpp"
#include "backup/tool/recovery_libraries.hpp"
#include "backup/tool/target.hpp"
#include "backup/tool/wal_prefetch.hpp"
#include "config/node_options.hpp"

namespace backup {

class Recovery {
 public:
  enum class Use {
    copy,      // the data and their tablespaces stay in the directory
    test,      // the same, and the copy is only checked
    in_place,  // the data will replace those of the node, and continue its archive
  };

  // Chooses the backup and the timeline. `directory` must exist, and only this user may enter it.
  Recovery(const NodeBackups& node, std::string directory, const RecoveryTarget& target, Use use);
  // Kills what still runs.
  ~Recovery();
  Recovery(const Recovery&) = delete;
  Recovery& operator=(const Recovery&) = delete;

  // Is called several times a second during each long step. It can throw to end the recovery.
  std::function<void()> watch = [] {};

  const RestorePlan& plan() const { return plan_; }
  const std::string& data_dir() const { return options_.datadir; }
  std::string log_file() const { return directory_ + "/recovery.log"; }

  // Whether the recovery in `directory` has found `place` vacant, and has chosen it for a tablespace or
  // for WAL. A replayed CREATE TABLESPACE uses its original location, which can have other data.
  static bool has_claimed(const std::string& directory, const std::string& place);

  void copy_backup();
  // Returns when the server has reached the target, and runs as a primary. The result tells the
  // operator the timeline and the time of the last commit.
  std::string replay();
  // Returns when the server has shut down cleanly. The data are then on disk, except for a test.
  void stop();

  // Returns the path of a program of the data's PostgreSQL version.
  std::string program(const std::string& name) const;
  // Runs a program of the data's PostgreSQL version to its end.
  common::Outcome run_program(const std::string& name, common::Words arguments);
  // The same for a client, which gets the arguments for the superuser's login.
  common::Outcome run_client(const std::string& name, common::Words arguments);
  std::string ask(const std::string& query);

 private:
  void compare_repository() const;
  common::Outcome run_watched(const common::Words& command, bool skips_fsync = false);
  void write_to_disk();
  void protect_tablespaces() const;
  std::string claim(std::string place) const;
  common::Words tablespace_arguments() const;
  void start_prefetch();
  void find_end();
  void prepare_server();
  common::Words server_command() const;
  bool raise_limits();
  bool adapt_libraries(const std::string& cause);
  std::vector<spilo::json::Value> parameters_of_cluster() const;
  void start_server();
  void wait_for_promotion();
  void check_invalid_databases();
  common::Words database_arguments();
  void keep_named_databases();
  std::string advice() const;

  const NodeBackups& node_;
  std::string directory_;
  Use use_;
  RecoveryTarget target_;
  RestoreOptions options_;
  RestorePlan plan_;
  BackupContents contents_;
  std::set<std::string> left_out_;       // the OIDs of the databases that have empty files
  std::map<std::string, int> limits_;    // parameters that must be as high as on the primary
  std::optional<WalPrefetch> prefetch_;  // from the copy to the promotion
  RecoveryLibraries libraries_;
  std::string bin_dir_;
  pid_t server_ = 0;
  pid_t tool_ = 0;
};

// Returns the server's binary for this major version, or throws.
std::string postgres_of(const spilo::pg::PgOptions& options, int major);

}  // namespace backup
