// Reads the file global/pg_control directly, so that an observation of the server need not start
// the program pg_controldata. The layout is that of PostgreSQL 13 to 19 on a 64-bit little-endian
// machine. A file with another layout is recognized by its version or its checksum.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "spilo/core/error.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

struct ControlData {
  SystemId system_id;
  std::uint32_t catalog_version = 0;  // each tablespace has a directory PG_<major>_<this number>
  std::string state;  // as pg_controldata prints it: "in production", "shut down", …
  Lsn checkpoint{};   // start of the latest checkpoint record
  Lsn redo{};
  TimelineId timeline{};  // of the latest checkpoint
  Lsn min_recovery_point{};
  TimelineId min_recovery_timeline{};
  Lsn backup_start{};  // not zero: the data are a base backup that is not consistent yet
  bool wal_log_hints = false;
  bool checksums = false;
  // PostgreSQL's parameters of the same names, as the primary had them. A standby must have at
  // least these values, or it does not start.
  int max_connections = 0;
  int max_worker_processes = 0;
  int max_wal_senders = 0;
  int max_prepared_xacts = 0;
  int max_locks_per_xact = 0;
  std::uint32_t wal_block_size = 8192;
  std::uint32_t wal_segment_size = 16 * 1024 * 1024;
  bool minimal_wal = false;  // wal_level was `minimal`, as after pg_upgrade
  std::int64_t written = 0;  // when PostgreSQL last wrote the file, in seconds since 1970

  bool shut_down() const noexcept { return state == "shut down"; }
  bool shut_down_in_recovery() const noexcept { return state == "shut down in recovery"; }
  bool clean() const noexcept { return shut_down() || shut_down_in_recovery(); }
  bool was_in_recovery() const noexcept {
    return shut_down_in_recovery() || state == "in archive recovery";
  }
  // The timeline that the data have reached. Its first checkpoint may still be missing.
  TimelineId reached_timeline() const noexcept { return std::max(timeline, min_recovery_timeline); }
  bool operator==(const ControlData&) const = default;
};

// Parses the bytes of the file. A server that was stopped during crash recovery gets the state "in crash recovery".
//   unsupported   the layout of another version
//   protocol      the file is too short, or its checksum is wrong, which also happens during a
//                 write
Result<ControlData> parse_control_file(std::string_view bytes);
// Reads <data_dir>/global/pg_control, and tries again if it was just being written.
//   not_found     there is no such file
Result<ControlData> read_control_file(const std::string& data_dir);

// Returns the end of the checkpoint record that begins at `data.checkpoint`. If the server was shut
// down, this is the end of its log: a replica that has received the log up to this position has
// every commit. The record's size depends on `data.catalog_version`. If it crosses a page boundary,
// the page header inside it is added.
Lsn checkpoint_record_end(const ControlData& data) noexcept;

std::uint32_t crc32c(std::string_view bytes) noexcept;

}  // namespace spilo::pg
