// Measures one process that watches many clusters.
#pragma once

#include <string>

#include "results.hpp"

namespace bench {

// Adds the rows for 100 and 1,000 clusters. They have samples only for etcd, Consul and ZooKeeper.
void measure_watches(const std::string& store, int rounds, Results& results);

}  // namespace bench
