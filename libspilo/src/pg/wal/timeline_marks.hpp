// Gives each new timeline a number that no other timeline has.
//
// At a promotion, PostgreSQL takes the first number above its own that has no history file. If
// another server was promoted unnoticed, it has used the same number. If both timelines also begin
// at the same position, nothing can tell them apart, and a server on one of them would continue
// with the WAL of the other. So the cluster reserves each number only once (Term::reserved). Before
// pg_promote(), the agent writes a history file for each lower number, so that PostgreSQL skips
// that number. Such a file is called a mark.
//
// A primary keeps its marks, because a standby fetches the history file of every number up to its
// primary's. If the primary archives its WAL, it also archives the marks, because a restore looks
// for history files only up to the first missing number.
//
// A running standby never follows a mark: according to the mark, that timeline began before any WAL
// was written. But a standby that starts chooses the highest number as its target, even if it is a
// mark. An interrupted promotion, or an interrupted fetch of the history files, can leave a mark
// there. So the agent removes it before the start. It also removes an empty history file there,
// which no server can follow. All of this is the same in PostgreSQL 13 to 17.
#pragma once

#include <functional>

#include "base/disk_writer.hpp"
#include "pg/part.hpp"
#include "pg/wal/history_file.hpp"
#include "wal/timelines.hpp"

namespace spilo::pg {

// The text of a mark. It must name a parent timeline: if one history file names none, Barman
// refuses every restore.
inline constexpr std::string_view timeline_mark_text = "1\t0/1\ttaken: spilo\n";

class TimelineMarks : Part {
 public:
  TimelineMarks(const Context& context, const Timelines& timelines, DiskWriter& writer)
      : Part(context), timelines_(timelines), writer_(writer) {}

  // Writes a mark for each unused number below `first_free`.
  Async<void> take_lower(TimelineId first_free, TimePoint deadline);
  // Removes these marks if the promotion does not begin. First waits for a late write of them.
  Async<void> give_back(TimePoint deadline);
  // Removes the marks that a cancelled promotion has left on a running standby, because the disk
  // did not answer in time or the agent has ended. Does so once for each server and promotion.
  void clean(pid_t standby);
  void remove_topmost();
  // Removes the history files of newer timelines of which this standby has no WAL. If it can follow
  // such a timeline, it fetches the file again.
  void remove_unused() { remove_above(newest()); }
  // Returns the newest timeline of which this server has WAL.
  TimelineId newest() const;
  // Whether pg_wal has only the history of a timeline below `first_free`, and this timeline does not begin at `end`.
  bool knows_unreached(TimelineId first_free, Lsn end) const;
  // Whether pg_wal has the history of an unreached timeline that the upstream's history skips.
  bool knows_abandoned(const std::vector<TimelineEnd>& upstream_history,
                       TimelineId upstream_timeline) const;
  // Completes the first segment of that timeline: see first_segment_repair().
  Async<void> complete_newest(TimePoint deadline, bool may_have_gaps = false);
  // Removes the WAL files of timelines above `newest`. Keeps those that the control file names.
  void remove_above(TimelineId newest);
  // Returns the lowest number that the promotion of this standby can begin. Zero: it is unknown, or
  // the server is a primary.
  TimelineId above_standby() const;
  // Returns an Error if the new timeline has a lower number than `first_free`, which was reserved
  // for it.
  Async<void> check_new(TimelineId first_free) const;
  // Archives the marks, once for each start of the primary. `is_archived`: whether the archive
  // already has a history file with this number.
  using IsArchived = std::function<boost::asio::awaitable<bool>(TimelineId)>;
  void offer_to_archive(pid_t primary, IsArchived is_archived);
  // Remembers the primary's history file, and writes the file again if it is
  // missing. A person who deletes old WAL often deletes this file, too. Without it, no replica can
  // compare its history with the primary's, and pg_basebackup fails.
  void keep_history(TimelineId line);

  // Writes a note about the promotion to a file. A promotion can't be cancelled after the request.
  // If this agent ends before it has checked the new timeline, the next agent finds the note and
  // checks it.
  void note_promotion(TimelineId first_free);
  void forget_promotion();
  // Checks a promotion about which an earlier agent has left a note. If it is not complete, or the
  // new timeline's number is too low, ends the server.
  Async<void> end_unseen_promotion();

 private:
  Result<std::vector<NewFile>> marks_below(TimelineId first_free) const;
  Async<void> archive(IsArchived is_archived);

  const Timelines& timelines_;
  DiskWriter& writer_;
  NewFile history_{};     // the history file that keep_history() has read last
  pid_t offered_by_ = 0;  // the primary that has offered its marks to the archive
  pid_t clean_ = 0;       // the standby that has no marks of a cancelled promotion
  int promotions_ = 0;    // how often this agent has written marks
};

}  // namespace spilo::pg
