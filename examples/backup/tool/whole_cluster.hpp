// `spilo-backup restore-cluster`: makes this node the first one of the cluster, with restored data.
#pragma once

#include "backup/tool/recovery.hpp"

namespace backup {

// Recovers a backup beside the data directory. Only after a complete recovery, it deletes the cluster's
// keys from the store, and exchanges the data. `force`: do not ask before old data or keys are replaced.
void restore_whole_cluster(const NodeBackups& node, const RecoveryTarget& target, bool force);

}  // namespace backup
