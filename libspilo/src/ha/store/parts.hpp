// What the files of store/ share with each other. Other folders use store.hpp.
#pragma once

#include "store/store.hpp"

namespace spilo::ha::store {

// ---- believed_view.cpp
// Whether the leader key names another node that runs Patroni. Patroni's member keys have no
// `home`. Those of libspilo's first release have none either. But its leaders write `term`, without
// a ttl.
bool led_by_patroni(const Update& u, const ClusterView& view);
// Returns the configuration from before a restore. If this agent has started on the empty store,
// only its data directory has it, unless an operator has written one into the empty store.
std::optional<DynamicConfig> config_before_restore(const Update& u);

// ---- configuration.cpp
// A restored store shows an older configuration, perhaps from before this cluster became the
// standby of another site. With that configuration it would have a primary again, beside the other
// site's. So the last configuration that this node has read stays in force, and is written into the
// store again.
void keep_configuration(Update& u, ClusterView& view, bool restored_now);
// Like keep_configuration(), for the configuration `last` of the agent's previous run. The store's
// `standby_cluster` stays: an operator may have set it since the restore. If this site was promoted
// since the backup, the setting is only an order, and the external server is asked: see
// yield_to_outside().
void recall_configuration(Update& u, const DynamicConfig& last);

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
// nothing newer than the backup. So it has no configuration to write back.
void hear_of_restore(Update& u, const ClusterView& view);

// ---- request.cpp
void note_request(Update& u, const FailoverRequest& request);

}  // namespace spilo::ha::store
