// Notices that WAL of a running server does not reach the archive.
#pragma once

#include <sys/types.h>

#include <string>

#include "base/background.hpp"
#include "model/node_view.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {

class ArchiveHealth {
 public:
  ArchiveHealth(LocalSession& session, Clock& clock, Background& background, Logger log)
      : session_(session), clock_(clock), background_(background), log_(std::move(log)) {}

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

  LocalSession& session_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  TimePoint next_query_{};
  std::string problem_;
  TimelineId checked_{};  // by end_shared_segment()
};

}  // namespace spilo::pg
