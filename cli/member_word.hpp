// What a member says about its latest decision.
#pragma once

#include <string>

#include "cli/cluster.hpp"

namespace spilo::cli {

// The name of the rule that decided, and a sentence for the user. `rule` is empty if the member did
// not answer or runs Patroni.
struct Word {
  std::string rule;
  std::string summary;
  // Whether the member takes no lock because the last leader's server still accepts writes.
  bool primary_lives() const {
    return rule == "race-outlived" || rule == "race-promised" || rule == "race-promoted-by-hand";
  }
};
Word word_of(Cluster& cluster, const Member& member);

// If the lock is free but the last leader's server still accepts writes, returns the sentence of a
// member that says so. Otherwise returns an empty string.
std::string leader_without_lock(Cluster& cluster, const ClusterView& view);

}  // namespace spilo::cli
