// Removes the WAL of a dropped logical slot from a disk that is nearly full.
//
// PostgreSQL removes WAL only at a checkpoint or restartpoint. After a slot was dropped, a standby
// needs new WAL for that, and a promotion needs room for a segment. With a full disk neither comes.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "model/node_view.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

// Removes the segments before `first`, on any timeline, unless they wait for the archive. Returns their
// number. `archives`: a segment must be marked as archived.
int remove_segments_before(const std::string& directory, const std::string& first, bool archives);

class UnneededWal : Part {
 public:
  using Part::Part;

  // Call this for each answer of the server, to find out that a logical slot was dropped.
  void note(const NodeView& view);
  // Call this between tasks, after note(). Removes, in the background, only the segments that the
  // server's next checkpoint would remove.
  void look(const NodeView& view);

 private:
  Async<void> remove(int version);

  TimePoint next_look_{};
  std::set<std::string> logical_slots_;  // of the last answer
  std::optional<Lsn> dropped_at_;        // NodeView::redo when one of them was gone
};

}  // namespace spilo::pg
