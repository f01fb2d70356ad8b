// Finds out from the WAL files of a server how far its log reaches.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "model/cluster_view.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/wal/history_file.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

// For a crashed primary: returns the end of the flushed log, or a higher position if the log ends
// with unflushed or incomplete records. 0: there is no log of the last timeline.
Lsn log_end(const std::string& data_dir, const ControlData& control);
// Returns the end of the switch record in the complete segment that begins at `start`. 0: the segment
// is used up to its last page, or can't be read.
Lsn padding_begin(const std::string& data_dir, const ControlData& control, LogPosition start);
// For a standby: returns the newest timeline that has WAL after the last checkpoint. 0: there is none.
// pg_control can lack that timeline until the next restartpoint.
TimelineId newest_wal_timeline(const std::string& data_dir, const ControlData& control);
// For a standby: whether pg_wal has WAL in the segment that follows the one with `position`.
bool log_goes_on(const std::string& data_dir, const ControlData& control, Lsn position);
// For a standby: returns the beginning of the first segment between `replayed` and `end` that pg_wal
// lacks. Without such a segment, returns `end`. The replay has opened its present segment already.
Lsn end_without_gap(const std::string& data_dir, const ControlData& control, Lsn replayed, Lsn end);
// For a standby: whether the WAL between `replayed` and `received` is enough to read the next record,
// or to see that this record is invalid. False: that WAL is only the beginning of a record, or can't be read.
bool has_next_record(const std::string& data_dir,
                     const ControlData& control,
                     Lsn replayed,
                     Lsn received);
// For a standby that is down: whether pg_wal has WAL of a timeline after the end of that timeline in
// the upstream's `history`. Timelines before the standby's own one do not count. Like log_end(), this
// also finds incomplete records.
bool log_goes_past(const std::string& data_dir,
                   const ControlData& control,
                   const std::vector<TimelineEnd>& history);
// Removes this WAL. If this was interrupted, call it again: PostgreSQL never finds a part of the WAL
// behind a gap.
Result<void> trim_log(const std::string& data_dir,
                      const ControlData& control,
                      const std::vector<TimelineEnd>& history);
// For a running standby: whether a timeline in `history` ends within a segment, although pg_wal has WAL of
// this timeline up to the end of that segment or beyond. A timeline does not count if the replay has
// passed its end on a later `timeline`.
bool has_split_record(const std::string& data_dir,
                      const ControlData& control,
                      const std::vector<TimelineEnd>& history,
                      TimelineId timeline,
                      Lsn replayed);
// Whether the file `path` begins like a segment in which a timeline of `history` ends. Timelines before
// the standby's own one do not count.
bool is_left_segment(const std::string& path,
                     const ControlData& control,
                     const std::vector<TimelineEnd>& history);
// A standby receives the first segment of a new timeline from its beginning, although it has the first
// part on the parent timeline. PostgreSQL reads only the new file from then on. So if the transfer
// ends early, a promotion fails, and a restart loses commits. The returned function copies the missing
// pages from the file of the parent timeline. It is empty if no page is missing. A running WAL receiver
// can only write the same bytes there.
// `may_have_gaps`: check every page, not only the last one. A power failure can lose any page that was not flushed.
std::function<Result<void>()> first_segment_repair(const std::string& data_dir,
                                                   const ControlData& control,
                                                   TimelineId timeline,
                                                   bool may_have_gaps);

}  // namespace spilo::pg
