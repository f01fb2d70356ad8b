// What the files of store/ share with each other. Other folders use store.hpp.
#pragma once

#include "store/store.hpp"

namespace spilo::ha::store {

// ---- configuration.cpp
// For a `view` whose configuration may be from a backup. If that configuration would change the
// role of this site, or weaken the synchronous mode, `known` stays in force until an operator has
// corrected the store. Memory::restored_config is set for so long. No agent writes `known` back:
// it may be outdated, too.
void refuse_old_config(Update& u, ClusterView& view, const std::optional<DynamicConfig>& known);

// ---- continuity.cpp
// The grants of a new cluster begin with 1. A node without data must not take them for a restore,
// so it forgets the old grants. An empty store or a claim does not show a new cluster: the creation
// can fail, and the store may still get its backup.
void forget_removed_cluster(Update& u, const ClusterView& view);
// Ends the restore, and returns true, if the store names the right leader again.
bool ends_restore(Update& u, const ClusterView& view);
// Returns true if the store was restored from a backup since the previous read. It has then
// forgotten grants of the lock, and everything that was written since the backup.
bool note_restored(Update& u, const ClusterView& view);
// Another member has found that the store was restored: see tell_restored(). This node has seen
// nothing newer than the backup.
void hear_of_restore(Update& u, const ClusterView& view);

// ---- request.cpp
void note_request(Update& u, const FailoverRequest& request);

}  // namespace spilo::ha::store
