// Names of WAL files, and what pg_wal has of them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "pg/datadir/control_file.hpp"
#include "pg/wal/history_file.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

// The name of the segment with this position, without the 8 digits of the timeline.
std::string segment_with(Lsn position, std::uint64_t segment_size);
std::string segment_name(TimelineId timeline, Lsn position, std::uint64_t segment_size);
std::string history_path(const std::string& data_dir, TimelineId timeline);
// The history of this timeline in pg_wal. Empty if its file is missing or can't be read.
std::vector<TimelineEnd> read_history(const std::string& data_dir, TimelineId timeline);
// Returns the end of the name of the file from which a server with this history sends the WAL at `position`.
// The result includes the timeline if the server may lack that file although it has the segment on other timelines.
std::string sent_file(Lsn position,
                      std::uint64_t segment_size,
                      const std::vector<TimelineEnd>& history);
// True if there is a segment with this position, on any timeline.
bool has_wal(const std::string& data_dir, Lsn from);
// Looks for a gap in the WAL between `begin`, where the recovery starts, and the minimum recovery
// point. Returns the position of the first missing segment. Empty: there is no gap.
std::optional<Lsn> gap_in_wal(const std::string& data_dir, Lsn begin, const ControlData& control);
// Calls gap_in_wal() for the recovery that must follow pg_rewind.
std::optional<Lsn> gap_after_rewind(const std::string& data_dir);
// Returns the first position that a standby or a backup needs to become consistent, and that pg_wal
// lacks. Empty: no such position is known.
std::optional<Lsn> gap_before_start(const std::string& data_dir);

// Replaces the placeholders in archive_command or restore_command as PostgreSQL does. %f is the name
// of the file in the archive, and %p its path, relative to the data directory.
std::string archive_command_for(std::string_view pattern,
                                const std::string& file,
                                std::string_view path);

}  // namespace spilo::pg
