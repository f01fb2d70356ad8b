#include "server/checkpoints.hpp"

#include <algorithm>
#include <chrono>

namespace spilo::pg {
using namespace std::chrono_literals;

Async<void> Checkpoints::run(TimePoint deadline, bool unlogged, Repeat repeat) {
  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "CHECKPOINT: PostgreSQL is not running");
  const auto params = session_.params(*file, false);
  const auto attempt = std::min(deadline, clock_.now() + 5s);
  auto connection = co_await Connection::open(clock_, params, attempt);
  if (connection.has_error()) co_return connection.error().in("CHECKPOINT");

  const char* statement = unlogged ? "CHECKPOINT (FLUSH_UNLOGGED)" : "CHECKPOINT";
  for (Duration previous = Duration::max();;) {
    const auto began = clock_.now();
    auto done = co_await (*connection)->query(statement, deadline);
    if (done.has_error()) co_return done.error().in("CHECKPOINT");

    const Duration took = clock_.now() - began;
    const bool gains = took > 200ms && took < previous / 2 && clock_.now() + took < deadline;
    if (repeat == Repeat::never || !gains) co_return Result<void>{};
    previous = took;
  }
}

Async<void> Checkpoints::run_in_background(std::string why) {
  running_ = true;
  auto done = co_await run(clock_.now() + checkpoint_limit);
  running_ = false;
  if (done.has_error()) log_.warning("{}: {}", why, done.error().text());
  background_.changed();
  co_return done;
}

void Checkpoints::start(std::string why) {
  if (!running_) background_.spawn(run_in_background(why), why);
}

}  // namespace spilo::pg
