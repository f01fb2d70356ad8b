// The work of clients that a planned stop of PostgreSQL would terminate.
#pragma once

#include <cstdint>
#include <string>

namespace spilo {

// The work for which a stop is called off.
enum class Spares {
  nothing,
  ddl,  // schema changes and index builds
  all,  // also long transactions
};

// Each text names its backends. Empty: there is no such work.
struct RunningWork {
  std::string ddl;
  std::string all;

  std::string spared_by(Spares spares) const {
    return spares == Spares::all ? all : spares == Spares::ddl ? ddl : std::string();
  }
};

// The planned stops since the start of an agent. A command compares the numbers before and after
// its own stop.
struct PlannedStops {
  std::int64_t called_off = 0;  // because of running work
  std::int64_t done = 0;
  std::string terminated;  // by the last one that was done; empty: nothing
};

}  // namespace spilo
