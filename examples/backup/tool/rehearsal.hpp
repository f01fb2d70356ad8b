// `spilo-backup rehearse-upgrade`: upgrades a restored copy in the way in which `spiloctl upgrade`
// would upgrade the cluster.
#pragma once

#include "backup/tool/second_cluster.hpp"

namespace backup {

// Returns when the copy runs `second.upgrade_to`. Its agent keeps running, also after a failed upgrade.
void rehearse_upgrade(const NodeBackups& node, const SecondCluster& second);

}  // namespace backup
