// The state that sync/ writes: the standbys for which commits wait.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/sync_names.hpp"

namespace spilo::ha {

// How far a standby has confirmed the log of this primary.
struct Confirmation {
  Lsn end{};  // NodeView::confirmed_by()
  // Since when the standby has confirmed nothing more, although there was WAL to confirm.
  TimePoint since{};
  bool operator==(const Confirmation&) const = default;
};

struct SyncMemory {
  // ---- the key `sync`, and synchronous_standby_names
  std::optional<SyncState> sync_before;  // the value of `sync` that our last grant replaced
  // Version of the key `sync` after our last write. Earlier writes that got no answer can't take
  // effect any more, because they required an older version.
  dcs::Version sync_written;
  // The voters in this version of `sync` may lack commits, and must be removed.
  dcs::Version sync_outdated;
  // Commits before this position might not have waited for the current synchronous standbys. So a
  // standby counts as complete only if it has the WAL up to this position.
  Lsn sync_floor{};
  bool sync_floor_due = true;    // the next observation sets sync_floor
  TimePoint sync_floor_after{};  // the observation that sets sync_floor must begin after this time
  // The highest position that a synchronous standby has confirmed before this server had written
  // it. PostgreSQL keeps this position until its restart. No commit before it waits for any
  // standby.
  Lsn confirmed_ahead{};
  // For each member, the copy of the data (Member::home) that is known to have reached sync_floor.
  // The name of the member is not enough: its data might have been replaced, while a WAL sender for
  // the old data still exists.
  std::map<NodeName, std::string> sync_homes;
  // True until this agent has successfully set synchronous_standby_names. Before that, some commits
  // might not have waited for the standbys that the parameter names.
  bool sync_names_unsure = true;
  // The standbys for which commits on this primary wait, as last observed or set. The value is kept
  // after the server has gone down.
  SyncNames sync_in_force;
  bool sync_alone = false;      // commits wait, but there is no synchronous standby
  bool sync_unsettled = false;  // synchronous standbys have yet to connect or to catch up
  // The latest request to change synchronous_standby_names. It is repeated only after a while.
  SyncNames sync_asked;
  TimePoint sync_asked_at{};
  // This agent has closed the gate, and has not asked to open it since. A server starts with a
  // closed gate, so this stays true through a restart.
  bool gate_closed = false;
  TimePoint gate_set_at{};         // when the last request about the gate has ended
  bool sync_names_failed = false;  // the last request that has ended was not successful
  // If this node is a synchronous standby and is about to stop: since when it has been asking the
  // leader to remove it from the synchronous standbys. Otherwise commits would wait for it.
  TimePoint leaving_sync_since{};

  // ---- signs that a synchronous standby can't be relied on
  std::map<std::string, Confirmation> confirmations;  // by application_name, on a primary
  // Members whose names are also used by another server that streams from here. Such a member does
  // not count as a synchronous standby until the given time.
  std::map<NodeName, TimePoint> shared_names;
  // Members that had more WAL than this primary on the primary's timeline, with their `home`. These
  // data lack commits even after the primary's WAL has become longer.
  std::map<NodeName, std::string> other_wal;
  // True once a member has streamed from here through its slot, while `use_slots` is on.
  bool slots_used = false;
  // One ttl after `use_slots` was last off. Until then a member may stream without its slot.
  TimePoint slots_optional_until{};
  std::string sync_problem;      // as Member::sync_problem
  bool unconfirmed = false;      // as Member::unconfirmed
  TimePoint no_standby_since{};  // since when commits wait, and no synchronous standby is connected
  TimePoint too_few_standbys_since{};  // the same, but some standbys may be connected
  TimePoint unconfirmed_left_at{};     // our last release for `unconfirmed`, until we stream
  std::vector<NodeName> reaches;       // as Member::reaches

  bool operator==(const SyncMemory&) const = default;
};

}  // namespace spilo::ha
