// The keys of the node's cluster in the store. `spiloctl` prints only a part of them.
#pragma once

#include "backup/tool/node_backups.hpp"
#include "model/cluster_view.hpp"

namespace backup {

// The view is empty if the store does not know the cluster. Throws if the store does not answer.
spilo::ClusterView read_cluster(const NodeBackups& node);
spilo::ClusterView read_cluster(const std::string& node_file);

// Deletes all keys, as `spiloctl remove` does. Throws if that fails, or if a member runs.
void erase_stopped_cluster(const NodeBackups& node);

// Throws if a member runs.
void require_no_member(const spilo::ClusterView& view);

}  // namespace backup
