// Finds the end of a point-in-time recovery in the WAL.
//
// With recovery_target_time, PostgreSQL stops before the first commit after the target. By then it has
// replayed that transaction's changes, and no rollback undoes DROP DATABASE or setval().
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "backup/engine/wal_records.hpp"

namespace backup {

// A recovery includes the commits up to this time, or those whose records start before this position.
struct CommitLimit {
  CommitTime time = CommitTime::max();
  std::uint64_t lsn = UINT64_MAX;
  bool is_within_archive = false;  // the archive is known to have all these commits
};

// Returns a position right after the last commit within `limit`, or the end of the backup if that is
// later. A recovery must stop before the first record from there on. Returns nothing unless the WAL
// continues without a gap beyond the limit.
std::optional<std::uint64_t> position_after_last_commit(const Archive& archive,
                                                        const Route& route,
                                                        const CommitLimit& limit,
                                                        const FetchSegment& fetch);

}  // namespace backup
