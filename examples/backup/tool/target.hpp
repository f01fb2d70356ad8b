// The point at which an operator wants a recovery to end.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/engine/restore.hpp"

namespace backup {

struct RecoveryTarget {
  // At most one of these four is set. None: the end of the archive.
  std::string time, lsn, restore_point;
  std::uint64_t xid = 0;
  bool exclusive = false;  // leave out the commit at that time, or of that transaction

  std::string timeline;    // empty: the one that was current at that time, or the newest one
  int major = 0;           // of PostgreSQL; 0: the version of that time, or the present one
  bool until_gap = false;  // accept that the recovery ends at a gap in the archive

  std::vector<std::string> databases;  // empty: all
  bool allow_dropped = false;          // accept a database whose DROP DATABASE had begun
};

// Throws if the target can't be right.
void check_target(const RecoveryTarget& target);

// Sets the target in `options`. For a transaction or a restore point, this function reads the archive
// from its end, and uses the new directory `scratch` meanwhile.
void resolve_target(const RecoveryTarget& target,
                    RestoreOptions& options,
                    const std::string& scratch);

}  // namespace backup
