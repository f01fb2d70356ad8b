// A store that can watch a single key also derives from this class. An election then wakes only the
// waiter whose turn has come.
#pragma once

#include "spilo/ports/dcs.hpp"

namespace spilo::dcs {

class KeyWatch {
 public:
  virtual ~KeyWatch() = default;

  // A linearizable Store::read() that sets no watches.
  virtual Async<Snapshot> read_unwatched(TimePoint deadline) = 0;
  // Returns when the key of `entry` might no longer have that version, and fails with
  // errc::timed_out at the deadline. `seen` is the index of the snapshot that has the entry.
  virtual Async<void> key_changed(Entry entry, Index seen, TimePoint deadline) = 0;
};

}  // namespace spilo::dcs
