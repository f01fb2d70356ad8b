// Checks whether the volumes of all tablespaces are mounted.
#pragma once

#include "base/background.hpp"
#include "base/disk_work.hpp"
#include "datadir/places.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

class Tablespaces {
 public:
  Tablespaces(const Places& places, Clock& clock, const Background& background)
      : places_(places), clock_(clock), background_(background) {}

  // Fails if a tablespace lies outside of the data directory, and its files are not there. If its
  // volume hangs, fails at the deadline, and the next call first waits for this check.
  Async<void> are_there(TimePoint deadline);

 private:
  const Places& places_;
  Clock& clock_;
  const Background& background_;
  DiskWork looking_;  // null: no check is running
};

}  // namespace spilo::pg
