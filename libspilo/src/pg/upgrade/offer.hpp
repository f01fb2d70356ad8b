// What a replica needs of the leader's new cluster: the files that pg_upgrade has written, and the
// new name of each table and index. The replica links its own files to these names. So it does what
// `rsync --hard-links` does in PostgreSQL's manual, and the users' data do not cross the network.
//
// The offer consists of numbered parts. They are encrypted, because the catalogs contain passwords.
// These functions wait for the disk, so call them on another thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "workspace.hpp"

namespace spilo::pg {

// Returns the secret of the parts. The right to read the store must not give access to the catalogs.
std::string offer_secret(const std::string& in_store, const PgOptions& options);
// For a leader without a replication password: mixes in the random bytes that initdb has written to
// pg_control, which only the members have. take_part() accepts a secret with and without them.
std::string with_secret_of_data(const std::string& secret, const Workspace& space);

// The size and the time of the last write, in nanoseconds, by the file's device and inode.
using FileStamps = std::map<std::pair<dev_t, ino_t>, std::pair<off_t, std::int64_t>>;
// Call this on the leader before pg_upgrade, while its tables are equal to the replicas' ones.
Result<FileStamps> stamp_relations(const Workspace& space);

struct Offer {
  std::uint64_t parts = 0;
  // A user's table or index was written since stamp_relations(). The replicas never get the WAL of
  // that write, so take_part() refuses this offer.
  bool relations_changed = false;
};
// Writes the parts into the leader's workspace.
Result<Offer> write_offer(const Workspace& space,
                          const std::string& secret,
                          const FileStamps& before,
                          const std::atomic<bool>& called_off);

// Adds one part to the new cluster in a replica's workspace. Call it for each part in order, after
// the old server has stopped at the leader's last checkpoint.
Result<void> take_part(const Workspace& space,
                       const std::string& secret,
                       std::uint64_t number,
                       const std::string& sealed);

}  // namespace spilo::pg
