// Makes a data directory from a backup, for a replica or a new cluster.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "backup/engine/archive.hpp"
#include "backup/engine/plan.hpp"
#include "backup/engine/wal_records.hpp"
#include "common/system/process.hpp"

namespace backup {

struct RestoreOptions {
  enum class Role {
    clone,
    replica,
    empty_cluster,  // restores nothing, and only checks `own`
  };
  Role role = Role::clone;
  std::string config;   // of pgBackRest, for the repository that is read
  std::string datadir;  // gets the backup
  std::string waldir;   // empty: pg_wal is inside of `datadir`

  // A replica is not restored if the leader has written more WAL than this since the backup.
  std::string connstring;  // of the leader; empty: no node leads
  std::int64_t megabytes = 102400;
  std::int64_t percent = 30;  // of the backup's size

  std::string program = "spilo-appliance";  // has the command get-wal
  std::string address;                      // names the repository in messages
  std::string own;        // pgBackRest's file for the new cluster's repository, which must be empty
  bool in_place = false;  // the new cluster archives into the repository that is read
  std::string walg;       // file with the variables of wal-g, which may have older backups
  std::string majors;     // that the agent can run, separated by spaces; empty: not known
  bool unclear = false;   // the settings do not tell the source's suffix
  std::string time;       // the recovery target; empty: the end of the archive
  bool exclusive = false;  // a commit at exactly that time is not recovered
  std::string timeline;    // a number, "latest" or "current"; empty: see choose_route()
  std::uint64_t lsn = 0;   // in place of `time`: the first position that is not recovered
  int major = 0;           // only the backups of this version of PostgreSQL count; 0: see `time`

  bool has_target() const { return !time.empty() || lsn != 0; }

  FieldNames names;  // for messages
};

// Reads the arguments --NAME=VALUE, which the agent makes from the keys of a method's section. These
// functions throw std::runtime_error with a message for the operator.
RestoreOptions parse_restore_options(const common::Words& arguments);

struct RestorePlan {
  Route route;
  Archive archive;
  Catalog catalog;
  std::vector<Backup> backups;  // of the same data as the chosen one; the oldest first
  std::string broken;  // tells why the newest backup is left out; empty: it has all its files

  // True if the repository has continued with another major version.
  bool is_before_upgrade() const { return route.backup.system_id != catalog.system_id; }
};
RestorePlan plan_restore(const RestoreOptions& options);

// Tells the operator which backup and which timeline are used.
std::string restore_sentence(const RestoreOptions& options, const Route& route);

// Returns the options with which `pgbackrest restore` copies the backup and prepares its recovery.
common::Words restore_arguments(const RestoreOptions& options, const Route& route);

// Returns a function that gets each segment into the restored data in `datadir`, or throws. The next
// call overwrites the copy.
FetchSegment segment_fetcher(const std::string& config, const std::string& datadir);

// Call this after that restore. Replaces the target by the position of the last commit before it, and
// returns that position. Returns nothing without a target, or if the archive ends before the target.
std::optional<std::uint64_t> pin_recovery_target(const RestoreOptions& options,
                                                 const RestorePlan& plan,
                                                 const FetchSegment& fetch);

// Returns pgBackRest's option for a restore_command that lets the recovery fail at an error or a gap.
std::string strict_recovery_option(const std::string& program, const std::string& config);

// `spilo-appliance restore --NAME=VALUE…`, which the agent runs. Returns the exit status.
int restore(int count, char** arguments, const FieldNames& names);

}  // namespace backup
