// How a standby calls restore_command.
#pragma once

#include <sys/types.h>

#include <map>
#include <set>
#include <string>

#include "model/node_view.hpp"
#include "spilo/core/time.hpp"

namespace spilo::pg {

// The file with the number of the first timeline that a standby does not look for in the WAL
// archive. The path is relative to the data directory.
constexpr const char* next_timeline_file = "pg_wal/spilo.next_timeline";
// The file with the newest history that the archive had when a standby was started with
// limited_restore_command(). The path is relative to the data directory.
constexpr const char* foreign_history_file = "pg_wal/spilo.foreign_history";
// While this file exists, a standby finds no history files in the WAL archive. The agent removes the file
// once the standby runs on a newer timeline than the file names. The path is relative to the data directory.
constexpr const char* own_wal_first_file = "pg_wal/spilo.own_wal_first";
// The file with the history of a standby's upstream. The path is relative to the data directory.
constexpr const char* upstream_history_path = "pg_wal/spilo.upstream.history";

// Returns the restore_command for any standby. A file also counts as missing in these cases:
// - A program of the command was killed. PostgreSQL would end instead.
// - The file is an incomplete segment, and the standby's own segment has more WAL. PostgreSQL would replace
//   the standby's segment, and the commits at its end would be lost.
// - The standby has a history file with this name. PostgreSQL would replace it, although the archive may
//   have a discarded timeline with the same number. This check also saves a promotion two calls to
//   the archive for each skipped timeline number.
// - The file is a history file, and own_wal_first_file exists.
// - The archive has just lacked this segment, and the leader changes: see archive_misses.hpp.
std::string checked_restore_command(const std::string& restore_command);

// Whether `restore_command` makes these checks.
bool is_checked(std::string_view restore_command);

// Returns the restore_command for a standby with an upstream. It makes the checks above, and finds no
// history files of newer timelines. Whenever a standby loses its stream, PostgreSQL looks for a newer
// timeline in the archive, and follows it. But another cluster may have begun that timeline. The standby
// gets the history of its own cluster's next timeline from the server that it streams from.
std::string restore_command_for_standby(const std::string& restore_command);

// Returns a command that does not find the segment in which a timeline was left, if the standby has the
// history of the next timeline. An old primary can archive this segment with WAL that the new primary
// lacks. PostgreSQL would replay all of it, and then report its end as a position of the new timeline.
// The standby gets the right part from its upstream.
std::string without_left_segments(const std::string& restore_command, std::uint32_t segment_bytes);

// Returns a checked command that finds no file of the timeline `first_hidden` or of a later one.
// This limit ends when foreign_history_file is removed.
std::string limited_restore_command(const std::string& restore_command, TimelineId first_hidden);
// Returns `first_hidden` of such a command. Zero: it is another command.
TimelineId first_hidden_by(std::string_view restore_command);

// Ends the program that restore_command runs now, if it has run for longer than `limit`. While the
// archive does not answer, a standby can neither stream nor be promoted. Returns true if it has ended
// a program.
bool end_long_restore(pid_t startup_process, Duration limit, TimePoint now);

// Recognises that a standby has reached the end of a slow archive. Such a standby is never idle: it
// asks for the next segment and for newer timelines in turn.
class RepeatedCalls {
 public:
  // Notes the call that runs now. True: this is at least the fourth call for its segment.
  // During a call for a history file, the result for the last segment applies.
  bool asks_again(pid_t startup_process);
  // The number of different segments and history files in the noted calls.
  std::size_t files() const noexcept { return shells_.size(); }

 private:
  pid_t startup_process_ = 0;
  bool repeats_ = false;
  std::map<std::string, std::set<pid_t>> shells_;  // by command line
};

// Recognises that a standby finds no more WAL in the archive. Begin with a new object whenever the
// replay has moved.
class ArchiveEnd {
 public:
  static constexpr Duration step = std::chrono::milliseconds(100);

  explicit ArchiveEnd(TimePoint now) : moved_at_(now) {}
  // Call this once in each `step`. True: the standby was idle for a second, or repeats its calls of
  // a slow archive. `replays`: the standby works on WAL that it already has.
  bool is_reached(pid_t startup_process, bool replays, TimePoint now);
  // Something has held up the replay until now.
  void expect_replay();
  // True if the standby has neither replayed WAL nor asked for another file for 30 s.
  bool stands_still(TimePoint now) const noexcept;

 private:
  TimePoint moved_at_;
  // An idle standby asks the archive twice a second. So the idle times between these calls are added up.
  Duration idle_needed_ = std::chrono::seconds(1);
  RepeatedCalls calls_;
};

}  // namespace spilo::pg
