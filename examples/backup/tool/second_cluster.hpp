// Restores a backup as a second cluster of one node. Its data, store, configuration and logs are all in
// one new directory. It only reads the first cluster's repository, and does not need the first one's store.
#pragma once

#include <string>

#include "backup/tool/recovery.hpp"

namespace backup {

struct SecondCluster {
  std::string directory;
  RecoveryTarget target;
  int port = 5433;
  // For a rehearsal: the next major version. The copy then has the first cluster's parameters, and
  // can open no connection.
  int upgrade_to = 0;
};

// Returns when the second cluster accepts writes. Its agent keeps running. The result has the full
// path of the directory.
SecondCluster start_second_cluster(const NodeBackups& node, SecondCluster second);
// Returns the lines that tell how to use and remove it.
std::string second_cluster_commands(const NodeBackups& node, const SecondCluster& second);

// Stops a cluster that start_second_cluster() has made, and deletes its directory.
void discard_second_cluster(const std::string& directory);

}  // namespace backup
