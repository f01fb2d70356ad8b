// Copies the logical slots of the primary to a replica. The replica can't create such slots itself,
// but PostgreSQL loads them from its files when it starts.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "pg/part.hpp"
#include "settings/settings.hpp"
#include "upstream/other_servers.hpp"

namespace spilo::pg {

// The files of a logical slot.
struct SlotCopy {
  std::string name;
  std::string state;
  Lsn confirmed{};  // the reader's position
  // Lists the transactions that were running at the position where the slot's reader resumes.
  // Without this file, the reader would miss the first transactions. Empty: the primary has no such
  // file either.
  std::string snapshot_file;
  std::string snapshot;
};

// Returns the OID of the slot's database.
std::uint32_t database_of(const SlotCopy& copy);

// Makes each logical slot refuse its consumer. The server must be down.
Result<void> invalidate_logical_slots(const std::string& data_dir);

// Returns `oldest`, or the earlier position from which a logical slot needs WAL after a crash.
// Zero: the file of a slot can't be read.
Lsn with_saved_slots(const std::string& data_dir, Lsn oldest);

class SlotFiles : Part {
 public:
  // `settings`: the settings with which the server will start.
  SlotFiles(const Context& context, const Settings& settings, const OtherServers& others)
      : Part(context), settings_(settings), others_(others) {}

  // Reads the files of these slots from the upstream. Leaves out slots whose reader could not
  // continue on this server.
  Async<std::vector<SlotCopy>> read(ha::Upstream upstream, std::vector<std::string> names) const;
  // Copies the upstream's pg_logical/mappings. Decoding needs these files after a rewrite of a
  // catalogue, for example by VACUUM FULL. Each restartpoint removes those that no slot needs.
  Async<void> copy_mappings(ha::Upstream upstream) const;
  // Fails with `not_found` if this replica lacks the slot's WAL.
  Result<void> write_snapshot(const SlotCopy& copy) const;
  // Calls copy_mappings() and write(). The server must be down.
  Async<void> install(ha::Upstream upstream, std::vector<SlotCopy> copies) const;
  // Writes the slots to the data directory. The server must be down.
  Result<void> write(const std::vector<SlotCopy>& copies) const;
  // Returns those of these slots that sync_replication_slots has copied to this server.
  std::vector<std::string> synced_among(std::vector<std::string> names) const;
  // Makes such slots ordinary copies that the agent can advance. The server must be down.
  Result<void> take_over(const std::vector<std::string>& names) const;
  void remove(const std::vector<SlotCopy>& copies) const;
  // Call this before the server starts as a replica. If wal_level is not logical, it removes the
  // logical slots, because PostgreSQL would not start with them. The `permanent` slots stay: the
  // primary keeps them too, and raised_parameters() then raises wal_level.
  void remove_without_logical_wal(const std::vector<LogicalSlot>& permanent) const;
  // The values that the next start must raise: PostgreSQL refuses to start with more slots than
  // max_replication_slots, or with a logical slot and a lower wal_level than logical.
  std::vector<Assignment> raised_parameters() const;

 private:
  const Settings& settings_;
  const OtherServers& others_;
};

}  // namespace spilo::pg
