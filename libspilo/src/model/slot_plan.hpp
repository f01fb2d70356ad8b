// The replication slots that a node should have (libspilo/manual/replication.md, "Slots").
#pragma once

#include <string>
#include <vector>

#include "spilo/core/ids.hpp"

namespace spilo {

struct WantedSlot {
  std::string name;
  // True if the reader of this slot streams from this node, or is expected to do so again. Then the
  // slot is not moved: it keeps all WAL that its reader still needs.
  bool read_here = true;
  // The last known position of the reader. If the reader streams from another node, the slot here
  // is moved to this position, so that it keeps no more WAL than needed.
  Lsn position{};
  bool operator==(const WantedSlot&) const = default;
};

// A slot for logical decoding that outlives a failover: the primary has the slot, and the replicas
// keep copies of it.
struct LogicalSlot {
  std::string name;
  std::string database;
  std::string plugin;
  // The latest position that the reader is known to have confirmed on the primary. The copies on
  // the replicas are moved to this position.
  Lsn confirmed{};
  bool synced = false;     // PostgreSQL (17 or later) keeps this copy up to date by itself
  bool lost = false;       // invalidated: its reader cannot continue
  Lsn restart{};           // the slot keeps the WAL from here on; an open transaction holds it back
  bool two_phase = false;  // the reader gets a prepared transaction before its commit
  bool failover = false;   // its consumer waits for the slots in synchronized_standby_slots
  // A user has created the slot, and `slots` does not list it. The replicas copy it, but the agent
  // never creates, replaces or drops it on a primary.
  bool unlisted = false;
  bool is_new = false;  // the server module holds its first data back: see NewSlotPlan
  bool operator==(const LogicalSlot&) const = default;
};

// What ends the wait of a new logical slot's first data.
struct NewSlotPlan {
  std::vector<std::string> released;  // these slots need no copy
  std::vector<LogicalSlot> copied;    // these slots need a copy on each of the `replicas`
  std::vector<std::string> replicas;  // each conn_url; empty: the slots go on waiting
  bool operator==(const NewSlotPlan&) const = default;
};

struct SlotPlan {
  std::vector<WantedSlot> wanted;   // sorted by name
  bool drop_others = true;          // drop the physical slots that are neither wanted nor spared
  std::vector<std::string> spared;  // physical slots that are never dropped
  // The logical slots that the node must have (`logical`), and the ones that it must drop
  // (`retired`). Any other logical slot stays.
  std::vector<LogicalSlot> logical;
  std::vector<std::string> retired;
  bool drop_retired = true;
  std::vector<std::string> unused;  // physical slots to drop even without `drop_others`
  NewSlotPlan new_slots = {};
  bool operator==(const SlotPlan&) const = default;
};

}  // namespace spilo
