// What the members say about themselves and their latest decisions.
#pragma once

#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Sends GET `path` to all members at once. The answers are in the order of the members.
std::vector<Result<Answer>> ask_all(Cluster& cluster,
                                    const std::vector<Member>& members,
                                    const std::string& path,
                                    Duration limit);
// The same for a path that only libspilo 0.5 and later knows. Returns the JSON object of each member
// that has answered, by its name.
std::map<NodeName, json::Value> ask_current_agents(Cluster& cluster,
                                                   std::vector<Member> members,
                                                   const std::string& path,
                                                   Duration limit);
// The JSON object in an answer. Null if there is none.
json::Value status_in(const Result<Answer>& answer);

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

// If the cluster has no leader because it does not exist yet, says so, with the sentence of each
// member. Otherwise returns an empty string.
std::string progress_of_creation(Cluster& cluster, const ClusterView& view);

// If the lock is free but the last leader's server still accepts writes, returns the sentence of a
// member that says so. Otherwise returns an empty string.
std::string leader_without_lock(Cluster& cluster, const ClusterView& view);

}  // namespace spilo::control
