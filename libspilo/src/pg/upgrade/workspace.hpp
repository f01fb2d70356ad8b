// The files of a major upgrade on one node. They are in one directory, on the disk of the data:
//
//   spilo.run  the id of the upgrade
//   new/       the new version's cluster, until it has taken the old one's place
//   old/       the old version's cluster after that
//   aside/     all that was in the data directory, if the node needs a full copy
//   offer/     on the leader: what the replicas need of the new cluster
//   vacant     no tablespace had a folder of the new version when pg_upgrade began
//   archived   on the leader: the archive has all commits of the old version
//   converts   exists while pg_upgrade may work in the data directory
//   jobs       on the leader: the option --jobs of pg_upgrade
//   linked     new/ is complete, and on the disk
//   moves      names the move that has begun; the next agent completes it
//
// Only PostgreSQL's own entries move. So the data directory stays the same directory, and keeps the
// configuration, certificates and logs that users have there.
//
// Servers of different versions can share the location of a tablespace. A folder there belongs to the
// new cluster only if that cluster has a link to the location. Neither PostgreSQL nor take_part()
// creates this link for a folder that existed before.
//
// An object has only paths, so another thread can use a copy of it.
#pragma once

#include <sys/types.h>

#include <array>
#include <string>
#include <string_view>

#include "pg/base/options.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/time.hpp"

namespace spilo::pg {

// The entries of a data directory that make up a cluster in PostgreSQL 13 to 19.
inline constexpr std::array<std::string_view, 18> cluster_entries = {"base",
                                                                     "pg_commit_ts",
                                                                     "pg_dynshmem",
                                                                     "pg_logical",
                                                                     "pg_multixact",
                                                                     "pg_notify",
                                                                     "pg_replslot",
                                                                     "pg_serial",
                                                                     "pg_snapshots",
                                                                     "pg_stat",
                                                                     "pg_stat_tmp",
                                                                     "pg_subtrans",
                                                                     "pg_tblspc",
                                                                     "pg_twophase",
                                                                     "pg_wal",
                                                                     "pg_xact",
                                                                     "PG_VERSION",
                                                                     "global"};

class Workspace {
 public:
  enum class Move { to_new, to_old, aside };

  Workspace(const PgOptions& options, WallTime now);

  const std::string& data() const noexcept { return data_; }
  const std::string& passfile() const noexcept { return passfile_; }
  const std::string& root() const noexcept { return root_; }
  std::string path(std::string_view name) const { return root_ + "/" + std::string(name); }
  std::string fresh() const { return path("new"); }
  std::string part(std::uint64_t number) const { return path("offer/" + std::to_string(number)); }
  // An unused directory for the new cluster's WAL, on the volume of the old one's. Empty: the WAL is
  // in the data directory.
  const std::string& wal_place() const noexcept { return wal_place_; }
  // Places::unarchived_dir().
  const std::string& unarchived() const noexcept { return unarchived_; }
  // discard() puts the WAL here that a replaced cluster has not archived. The agent never removes it.
  std::string rescued_wal() const { return unarchived_ + "-before-upgrade"; }
  // The mode of new directories: 0750 if the group may read the data, else 0700.
  mode_t directory_mode() const;

  bool belongs_to(const std::string& run) const;
  // Removes what an earlier run has left, and creates the directory.
  Result<void> create(const std::string& run) const;
  Result<void> mark(std::string_view name) const;
  // Fails if a tablespace of the data has the folder that the new cluster needs.
  Result<void> check_tablespaces() const;
  Result<void> check_tablespace(const std::string& location) const;
  // Ends the programs of an interrupted step, makes the old data usable again, and completes a move.
  // Does nothing if there is no workspace.
  Result<void> recover() const;
  // No server may run. A second call with the same argument changes nothing.
  Result<void> move(Move where) const;
  // Waits until the new cluster is on the disk.
  Result<void> flush() const;
  // Removes a cluster in the workspace, with its files in tablespaces and on the volume of the WAL.
  Result<void> remove_cluster(const std::string& directory) const;
  Result<void> discard() const;

 private:
  Result<void> exchange(const std::string& coming, const std::string& leaving) const;
  Result<void> empty_data_directory() const;
  Result<void> rescue_wal(const std::string& cluster) const;

  std::string data_;
  std::string root_;
  std::string passfile_;
  std::string unarchived_;
  std::string wal_place_;
};

}  // namespace spilo::pg
