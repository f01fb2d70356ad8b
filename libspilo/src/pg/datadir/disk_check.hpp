// Checks whether the file system of the data directory answers.
//
// A read from an unreachable NFS server or from a failing disk does not return. So another thread
// reads the files first. The agent reads them only after that thread has finished.
#pragma once

#include "base/background.hpp"
#include "base/disk_work.hpp"
#include "datadir/places.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

class DiskCheck {
 public:
  DiskCheck(const Places& places, Clock& clock, Background& background)
      : places_(places), clock_(clock), background_(background) {}

  // Fails with timed_out if a read from the data directory would block. When the disk answers
  // again, the supervisor is told to observe PostgreSQL.
  Async<void> answers(TimePoint deadline);
  // Fails unless the disk of the WAL flushes a small write by the deadline.
  Async<void> flushes(TimePoint deadline);
  // Stops waiting for the running check. Otherwise, if the disk never answers, the executor would
  // never run out of work.
  void stop();

 private:
  const Places& places_;
  Clock& clock_;
  Background& background_;
  DiskWork looking_;  // null: no check is running
  bool late_look_awaited_ = false;
  std::weak_ptr<void> flushing_;  // expires when the thread of the last write has ended
};

}  // namespace spilo::pg
