// Finds the work that a planned stop would terminate, and calls the stop off for its sake.
#pragma once

#include "model/long_jobs.hpp"
#include "model/running_work.hpp"
#include "routers/hold.hpp"

namespace spilo::pg {

class WorkCheck {
 public:
  explicit WorkCheck(const Hold::Server& server) : server_(server) {}

  Async<RunningWork> running_work(TimePoint deadline);
  // The oldest comes first.
  Async<std::vector<LongJob>> long_jobs(TimePoint deadline);
  // See PgController::check_work().
  Async<std::string> check(Spares spares);
  // The last step before the signal of a stop. After an error the server must keep running.
  Async<void> drain(Hold* hold, ha::HoldMode mode, PostmasterFile file);

  PlannedStops stops;

 private:
  // On a primary, it lies before the end of the lease.
  TimePoint deadline_in(Duration limit) const;
  Duration long_after() const;

  const Hold::Server& server_;
};

}  // namespace spilo::pg
