// The WAL of the local server.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "pg/base/command.hpp"
#include "pg/datadir/control_file.hpp"
#include "pg/part.hpp"
#include "pg/wal/history_file.hpp"

namespace spilo::pg {

class OwnLog : Part {
 public:
  using Part::Part;

  // The local server's timeline with its history, and the end of its WAL. An Error if the server is
  // a standby or did not shut down cleanly.
  Async<WalExtent> position(TimePoint deadline);
  // The application_name of the standby that is connected to this replication slot. Empty if there
  // is none.
  Async<std::string> reader_of(std::string slot, TimePoint deadline);
  // The end of a crashed primary's WAL. Empty if only a recovery can find it.
  Async<std::optional<Lsn>> find_end(ControlData control, TimePoint deadline) const;
  // The end of the last complete record in a standby's WAL. `near`: a position in the last segment,
  // or the end of that segment. Empty: unknown.
  Async<std::optional<Lsn>> last_record_end(ControlData control,
                                            Lsn near,
                                            TimePoint deadline) const;
  // The position of the last intact record before a damaged one, between `start` and `end`. Zero:
  // pg_waldump has found no such record.
  Async<Lsn> find_damage(LogPosition start, Lsn end, TimePoint deadline) const;
  // Whether the WAL of this crashed primary may end with an incomplete record that crosses the end of
  // a segment, or that has more than 1 MB.
  Async<bool> ends_with_split_record(ControlData control, TimePoint deadline) const;
  // Whether a standby on the data of this crashed primary accepts no connections until a primary
  // sends it WAL: no list of open transactions in its WAL is complete.
  Async<bool> needs_primary(ControlData control, TimePoint deadline) const;
  // The number of transactions that this server committed after `parted`, the last position that it
  // has in common with another server. As text: "3 transactions". If some WAL can't be read: "at
  // least 3 transactions", or only "the transactions". Empty: none.
  Async<std::string> commits_after(Divergence parted, WalExtent own) const;
  // Whether a long transaction has got its outcome here after `parted`, if this server was a standby
  // at `checkpoint` or later.
  // A transaction is long if it began before `checkpoint`. The outcome is a commit, or the rollback
  // by a promotion. Also true if that WAL can't be read. The server must be shut down.
  Async<bool> replayed_end_of_long_transaction(Divergence parted, LogPosition checkpoint) const;
  // Whether this former primary has no checksums, and may have run without wal_log_hints after `parted`.
  // The server must be shut down.
  Async<bool> may_have_unlogged_hints(Divergence parted) const;
  // Whether this server was promoted after `checkpoint`, and its indexes may hide rows that a commit
  // after `parted` has deleted or updated. The server must be shut down.
  Async<bool> may_have_dead_index_entries(Divergence parted, LogPosition checkpoint) const;

 private:
  // Whether this part of the WAL has a record of one of `types`, or can't be read. The types are
  // prefixes of the names in `pg_waldump --stats=record`, and belong to one resource manager.
  Async<bool> may_have_records(ControlData control,
                               Lsn begin,
                               Lsn end,
                               std::vector<std::string> types) const;
  // Runs a call of pg_waldump that should find all its WAL. Logs a failure, which can cause a full copy.
  Async<ProgramEnd> read_wal(Command command,
                             Duration limit,
                             std::function<void(std::string_view)> on_output = {}) const;
  // A call of pg_waldump. Without `end`, it reads to the end of the timeline's WAL.
  Command wal_dump(const ControlData& control, LogPosition start, Lsn end = {}) const;
};

}  // namespace spilo::pg
