// Finds the timeline of the local server, which a standby does not always report.
#pragma once

#include <sys/types.h>

#include <optional>
#include <vector>

#include "model/node_view.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class Timelines : Part {
 public:
  using Part::Part;

  // Remembers the timeline in `view`, which the standby has reported.
  void note(const NodeView& view);
  // Finds the timeline of a standby that has no WAL receiver now.
  Async<void> find(NodeView* view, TimePoint deadline);
  // The last timeline that the postmaster with this process id has reported. Empty: none.
  std::optional<TimelineId> told_by(pid_t postmaster) const;
  // The newest timeline that has WAL at the position `end`. If none is newer than `known`: `known`.
  TimelineId of_wal(TimelineId known, Lsn end) const;
  void use_segment_size(std::uint32_t bytes) noexcept { wal_segment_bytes_ = bytes; }
  // The lines of this timeline's history file.
  const std::vector<HistoryLine>& history(TimelineId line);

 private:
  TimelineId replayed_{};  // of a standby, as last known
  Lsn at_{};               // the position at which it was known
  pid_t of_ = 0;           // the postmaster that it belongs to
  std::uint32_t wal_segment_bytes_ = 0;
  TimelineId history_of_{};
  pid_t history_for_ = 0;  // the postmaster for which `history_lines_` was read
  std::vector<HistoryLine> history_lines_;
};

}  // namespace spilo::pg
