// Watches whether a standby makes progress with its replay.
#pragma once

#include <deque>
#include <utility>

#include "model/node_view.hpp"
#include "observe/standstill.hpp"
#include "pg/wal/history_file.hpp"

namespace spilo::pg {

class ReplayWatch {
 public:
  // Evaluates what a standby has reported, and corrects `view`. `busy`: the standby still replays
  // WAL that it already has. `restores`: it is busy, perhaps only with restore_command, after it has
  // replayed all segments that it has.
  void look(NodeView& view, bool busy, bool restores, TimePoint now);
  // Notes that the WAL up to `received` is intact only up to `intact`. Until the standby gets
  // more WAL, look() counts the rest only once it is replayed.
  void note_damage(Lsn intact, Lsn received) noexcept { damage_ = {intact, received}; }
  // True if the standby has received much more WAL than it has replayed, but does not replay now.
  bool idles() const noexcept { return idles_; }
  // True if the standby has received WAL that it can't replay.
  bool stalled() const noexcept { return stalled_; }

  // True if PostgreSQL has been unable to replay the received WAL for a minute. PostgreSQL then
  // ends the WAL receiver and starts it again, without end. Call this only if the standby needs no
  // more WAL for its next record: see has_next_record().
  bool refuses_log(const NodeView& live, TimePoint now);
  // True if the standby needs WAL that it can't get any more. `refused`: the upstream has removed
  // this WAL. `restores`: the archive might still have it, so the standby gets 10 minutes to find it
  // there. False while the replay is paused, because an operator might need the data as they are.
  bool lacks_wal(const NodeView& live, bool refused, bool restores, TimePoint now);
  // True if the standby got no further between the last two times that lacks_wal() was true.
  bool lacks_wal_again() const noexcept { return lacks_again_; }
  // Where the standby's WAL ended when lacks_wal() was true last.
  Lsn lacked_at() const noexcept { return lacked_at_; }
  // Returns the timeline in `history` at whose end the replay waits for the rest of a record. 0: none.
  TimelineId waits_at_end_of(const NodeView* live, const std::vector<TimelineEnd>& history) const;

 private:
  std::chrono::seconds delay_of(const NodeView& view, TimePoint now);

  // WAL positions that are not replayed yet, each with the time at which the standby first had it.
  std::deque<std::pair<Lsn, TimePoint>> arrivals_;
  bool busy_ = false;
  // The last observed replay position, and the last time when this position moved or the standby
  // had replayed all its WAL.
  Lsn own_log_at_{};
  TimePoint own_log_moved_{};
  // The received and the replayed position, and when the standby has waited there for more WAL.
  std::pair<Lsn, Lsn> waits_at_{};
  TimePoint first_wait_{};
  TimePoint last_wait_{};
  struct {
    Lsn intact{};
    Lsn received{};
  } damage_;
  bool idles_ = false;
  bool stalled_ = false;
  Lsn stalled_at_{};
  TimePoint stalled_since_{};
  Standstill refused_log_;
  Standstill missing_log_;
  Lsn lacked_at_{};
  bool lacks_again_ = false;
};

}  // namespace spilo::pg
