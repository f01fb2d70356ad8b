// Runs CHECKPOINT on the local server.
#pragma once

#include "pg/part.hpp"

namespace spilo::pg {

// Time limit for a checkpoint. It is long, because a checkpoint only slows down the disk.
constexpr Duration checkpoint_limit = std::chrono::minutes(10);

class Checkpoints : Part {
 public:
  using Part::Part;

  // Clients change pages during a long checkpoint. `while_shorter` writes these pages, too: it repeats
  // the checkpoint for as long as each one takes less than half the time of the previous one.
  enum class Repeat { never, while_shorter };
  // `unlogged`: also write the unlogged tables, as a shutdown must. This needs PostgreSQL 19.
  Async<void> run(TimePoint deadline, bool unlogged = false, Repeat repeat = Repeat::never);
  // Starts a checkpoint in the background, unless an earlier one that was started here still runs.
  // `why`: a text for the log.
  void start(std::string why);

 private:
  Async<void> run_in_background(std::string why);

  bool running_ = false;
};

}  // namespace spilo::pg
