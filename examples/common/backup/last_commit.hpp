// Finds the end of a point-in-time recovery in the WAL.
//
// With recovery_target_time, PostgreSQL stops before the first commit after the target. By then it has
// replayed that transaction's changes, and no rollback undoes DROP DATABASE or setval().
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "common/backup/archive.hpp"

namespace appliance {

using CommitTime = std::chrono::sys_time<std::chrono::microseconds>;

// Returns a position right after the last commit up to `target`, or the end of the backup if that is
// later. A recovery must stop before the first record from there on. Returns nothing unless the WAL
// continues without a gap beyond the target. `fetch` returns the path of a copy of a segment.
std::optional<std::uint64_t> position_after_last_commit(
    const Archive& archive,
    const Route& route,
    CommitTime target,
    const std::function<std::string(const std::string&)>& fetch);

}  // namespace appliance
