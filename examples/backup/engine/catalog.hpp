// Reads the list of the backups in a repository, and decides which backup is due. Pure
// functions.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/plan.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/time.hpp"

namespace backup {

struct Backup {
  std::string label;                 // its name in the repository
  std::string type;                  // "full", "diff" or "incr"
  std::int64_t start = 0, stop = 0;  // seconds since 1970
  std::string stop_lsn;
  std::int64_t size = 0;         // bytes of the database
  std::string first_wal;         // the segment in which it begins
  std::string version;           // of PostgreSQL
  bool has_page_errors = false;  // pgBackRest has found wrong checksums in the data
  std::string missing_file;      // if not empty, the backup can't be restored; see inspection.hpp
  std::string system_id;
  std::int64_t data_id = 0;  // each upgrade of the repository raises it, also a return to old data
  bool operator==(const Backup&) const = default;
};

// The annotation of a backup that has `missing_file`.
inline constexpr std::string_view missing_file_key = "spilo-missing-file";

struct Catalog {
  std::string system_id;        // of the cluster whose backups these are; empty: there is no stanza
  std::vector<Backup> backups;  // of the data with this identifier; the newest one is the last
  std::string archive;          // directory of its WAL in the repository, such as 15-1
  bool has_wal = false;
  std::vector<Backup> earlier;  // from before the last change of the version, in the same order
  std::map<std::int64_t, std::string> system_ids;  // by Backup::data_id

  std::vector<Backup> all() const;  // `earlier`, and then `backups`
  bool has_backups() const { return !backups.empty() || !earlier.empty(); }
};

// These functions read the output of `pgbackrest info --output=json` and of `wal-g backup-list
// --detail --json`, which can also have log lines. The catalog is empty only if the tool says that
// the repository is empty. For wal-g, a backup has only `label` and `stop`. The error is
// errc::denied if the repository can't be decrypted.
spilo::Result<Catalog> parse_catalog(std::string_view text);
spilo::Result<Catalog> parse_walg_catalog(std::string_view text);

// Returns the newest backup that was complete at `time`, or null. It can be from before an upgrade.
// The times in the repository come from the clock of the node that made the backup. They are
// rounded down, so a backup does not count in its last second.
const Backup* backup_before(const Catalog& catalog, spilo::WallTime time);

// Returns the last full backup of the present data, and the later backups.
std::span<const Backup> newest_backups(const Catalog& catalog);

// Leaves out each incomplete backup, and the later backups that can depend on it.
std::vector<Backup> whole_backups(std::vector<Backup> backups);

// Extends `configured` so that the last backup without errors does not expire.
Retention safe_retention(Retention configured, const Catalog& catalog, spilo::WallTime now);

// Returns the type of the backup that is due, or an empty text. A backup is due if none was made
// since the latest time of its schedule. This depends only on the repository, so a new leader
// continues the schedule of the earlier one.
std::string due_backup(const Backups& plan, const Catalog& catalog, spilo::WallTime now);

// Returns true if the first backup of a new cluster must wait. The replicas copy the leader's data
// soon after it starts, and a backup at the same time would slow them down. `leads_for`: how long
// this node has been the leader. `gives_copy`: a replica is now copying this node's data.
bool first_backup_waits(const Catalog& catalog, std::chrono::seconds leads_for, bool gives_copy);

// Returns the complete WAL segments of the earlier leaders since `backup` began. `history` is the
// history file of the current timeline. If the archive lacks one of them, no backup from before the
// failover can be restored to a time after the failover.
std::vector<std::string> wal_of_earlier_leaders(const Backup& backup,
                                                std::string_view history,
                                                std::uint64_t segment_size);

// Returns true if the cluster has left the timeline of `backup` before the backup ended, by a
// failover or a rollback. `timeline` begins the names of the present WAL files, and `history` is its
// history file.
bool is_on_abandoned_timeline(const Backup& backup,
                              std::string_view timeline,
                              std::string_view history);

// Returns true if the last two scheduled backups are missing.
bool backups_are_late(const Backups& plan, const Catalog& catalog, spilo::WallTime now);

// Reads a recovery target. Returns nothing if the text has no time zone.
std::optional<spilo::WallTime> time_with_zone(const std::string& text);
inline constexpr std::string_view needs_time_zone =
    "must be a time with its zone, such as 2026-05-06 07:08:09+00 (the zone is UTC, GMT or a "
    "numeric offset)";
// Writes seconds since 1970 in a form that time_with_zone() reads.
std::string utc_text(std::int64_t seconds);

}  // namespace backup
