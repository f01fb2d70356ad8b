// Decides how a server that is down gets back into its cluster: start as a replica with the data as
// they are, pg_rewind, or a full copy. No I/O: the decision depends only on facts such as the
// control file and the timeline histories of this server and its upstream.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/site/give_way.hpp"
#include "pg/wal/history_file.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

struct RejoinFacts {
  ControlData local;
  std::vector<TimelineEnd> local_history;  // of the local timeline; empty for timeline 1
  // After a crash as a primary: the end of the WAL on disk. Absent if it could not be determined.
  std::optional<Lsn> local_wal_end;
  // Set if the upstream did not answer: the reason. Then all facts about the upstream are unknown.
  // Only a server that was a replica can rejoin without them.
  std::string upstream_problem;
  SystemId upstream_system_id;
  TimelineId upstream_timeline{};
  Lsn upstream_flush{};  // read after the local control file, so that it is not too old to compare
  // True if the upstream is a standby. Then its log can temporarily end before ours.
  bool upstream_in_recovery = false;
  // For a standby cluster: how many bytes of our own WAL a repair may remove. Empty: any number.
  // More than a failover there can lose shows that the external server was restored from a backup.
  std::optional<std::int64_t> removable;
  // True if our server is a standby that is down. Its WAL may then go on far after the last position
  // in its control file.
  bool end_unknown = false;
  // True if that WAL goes on after the position at which the upstream left the timeline. A standby
  // replays all its WAL when it starts. After a clean shutdown its data files do not depend on the
  // WAL after the last position in its control file.
  bool surplus = false;
  // True if the upstream leads a standby cluster, and its data count even if its timeline is older
  // than ours: see Task::keeps_newer_timeline.
  bool standby_cluster = false;
  // True if the external server is a primary on our timeline, and has all WAL of the upstream, but not
  // the end of ours. The upstream's data were then replaced.
  bool external_lacks_end = false;
  std::vector<TimelineEnd> upstream_history;
  // True if pg_rewind is installed and enabled, and the data have checksums or wal_log_hints.
  bool rewind_possible = false;
  // Before PostgreSQL 16, pg_rewind knows only the timelines up to that of the last checkpoint.
  bool rewind_needs_checkpoint = false;
  bool copy_configured = false;  // remove_data_directory_on_diverged_timelines, for any upstream
  bool copy_allowed = true;      // a full copy may replace the data if the timelines have diverged
  bool wal_gone = false;         // the upstream has removed WAL that this node needs next
  // True if an earlier pg_rewind was interrupted. The files are then inconsistent.
  bool unfinished_rewind = false;
  bool full_copy_wanted = false;    // an operator requested it
  std::vector<LogPosition> losses;  // see ClusterView::losses
  bool is_backup = false;           // the directory is a copy in which no server has run yet
  // True if the upstream's log contains exactly our latest checkpoint record. This is checked only
  // if needs_proof() is true.
  bool has_our_checkpoint = false;
  // True if this server has, for a long time, received WAL that it can't replay.
  bool cannot_replay = false;
  // True if both servers have begun a timeline with the same number independently of each other.
  // The histories then seem to have this timeline in common, but the logs differ.
  bool begun_twice = false;
  // True if the directory is a backup without any WAL, as pgBackRest restores it. Only a standby can
  // recover it, with WAL from the archive or from the upstream. Also true for a standby with a gap in
  // its WAL. The agent looks for a gap only after a crash, or if the standby's timeline has no checkpoint.
  bool lacks_wal = false;
  bool same_log = false;  // the last common WAL of both servers was compared, and is the same
  bool from_before_loss = false;  // see Task::from_before_loss
  bool was_member = false;        // the notes in the data directory name the origin of a cluster
  TimelineId granted_timeline{};  // see Task::granted_timeline
  // True if this standby has not streamed since a crash. Even after a clean shutdown, its files may
  // then have changes from the WAL after the last position in its control file.
  bool crashed_earlier = false;
};

enum class RejoinStep {
  follow,         // start as a replica; there is nothing to repair
  trim,           // first remove the end of our WAL, which the upstream lacks, then follow
  recover_first,  // after a crash as a primary: single-user recovery, then decide again
  rewind,
  full_copy,
  // Start as a replica that follows no other server, and compare again when it has replayed its own
  // WAL. Until then it is not known how much of that WAL the upstream lacks.
  replay_first,
  refuse,  // no allowed way would help; `why` says what to do
  // Do not replace the data: they might be newer than the upstream's. The server runs as a replica
  // that follows no other server.
  keep,
};
std::string_view to_text(RejoinStep step) noexcept;

struct RejoinDecision {
  RejoinStep step = RejoinStep::refuse;
  std::string why;  // one sentence with the values that the decision is based on
  // For an external server: true if a full copy is allowed after a failed pg_rewind. This is so if
  // our files have no data that would be lost, or if an operator has accepted the loss.
  bool may_copy = false;
  // Where our own WAL stopped to be that of the cluster. Empty: this is not known, or all of it is.
  std::optional<Divergence> parted = std::nullopt;
  bool diverged = false;  // the WAL after `parted` has changes that the upstream lacks
};

// True if the directory belonged to a primary, and the upstream's log continues on the same
// timeline. Either the directory is an older copy, which can follow the upstream, or it is a
// replica that was opened for writes, which can't. Only a comparison of the logs shows which.
bool needs_proof(const RejoinFacts& facts);

// The position up to which both servers should have the same log, according to their timeline
// histories. The caller must compare the logs just before this position: two promotions might have
// begun different timelines with the same number. Returns nothing if the end of our log is unknown, or
// if our data are a backup. Also returns nothing for a replica on timeline 1, unless its upstream is an
// external primary or the store was lost on that timeline.
std::optional<Divergence> common_log(const RejoinFacts& facts);

RejoinDecision decide_rejoin(const RejoinFacts& facts);

// The same facts, for an upstream that is an external server.
GiveWayFacts give_way_facts(const RejoinFacts& facts);

}  // namespace spilo::pg
