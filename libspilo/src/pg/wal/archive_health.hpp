// Notices that a running server does not archive its WAL.
#pragma once

#include <sys/types.h>

#include <string>

#include "base/background.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {

class ArchiveHealth {
 public:
  ArchiveHealth(LocalSession& session, Clock& clock, Background& background, Logger log)
      : session_(session), clock_(clock), background_(background), log_(std::move(log)) {}

  // Returns NodeView::archive_problem for a server whose archive_mode applies to its role. The query
  // runs in the background, because it lists a directory on the disk of the WAL.
  const std::string& problem(pid_t postmaster);

 private:
  Async<void> ask(pid_t postmaster);

  LocalSession& session_;
  Clock& clock_;
  Background& background_;
  Logger log_;
  TimePoint next_query_{};
  std::string problem_;
};

}  // namespace spilo::pg
