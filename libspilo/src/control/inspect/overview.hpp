// Reads a cluster for the commands that an operator needs most while the store is away: list, topology
// and why. If the store does not answer at once, the node that the configuration describes is asked.
#pragma once

#include <memory>
#include <string>

#include "control/base/cluster.hpp"

namespace spilo::control {

class Overview {
 public:
  // An empty `scope` means the cluster that the configuration names.
  Overview(Caller& caller, Settings settings, std::string scope);

  // Throws Stop if neither the store nor the node answers.
  Picture load();
  // The source of the last load(). One load() must have succeeded.
  Cluster& cluster() noexcept { return through_node_ || !store_ ? *node_ : *store_; }
  // Lines that say why the last load() is not from the store, and whether writes go on. Empty if the
  // store has answered.
  const std::string& outage() const noexcept { return outage_; }

 private:
  Result<Picture> read_node();
  Picture from_node(Picture picture, const std::string& own_problem);

  Caller& caller_;
  Settings settings_;
  std::string scope_;
  std::unique_ptr<Cluster> store_;  // null until it could be opened
  std::unique_ptr<Cluster> node_;   // null: there is no node to ask
  bool through_node_ = false;
  std::string outage_;
};

}  // namespace spilo::control
