// Notices that WAL of a running server does not reach the archive.
#pragma once

#include <sys/types.h>

#include <string>

#include "model/node_view.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class ArchiveHealth : Part {
 public:
  using Part::Part;

  // Returns NodeView::archive_problem for a server whose archive_mode applies to its role. The query
  // runs in the background, because it lists a directory on the disk of the WAL.
  const std::string& problem(pid_t postmaster);
  // For a primary. If two timelines have ended in its current segment, it can't send that
  // segment to a standby on the older one: see sent_file(). So this ends the segment, and such a standby
  // gets it from the archive without waiting for archive_timeout.
  void end_shared_segment(const NodeView& view);

 private:
  Async<void> ask(pid_t postmaster);
  Async<void> switch_if_at(Lsn position);

  TimePoint next_query_{};
  std::string problem_;
  TimelineId checked_{};  // by end_shared_segment()
};

}  // namespace spilo::pg
