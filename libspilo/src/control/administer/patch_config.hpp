// Checks and makes changes of the cluster's configuration.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "control/base/cluster.hpp"

namespace spilo::control {

// Throws Stop with all errors that the change causes, so that the user can correct them together.
void require_valid(const json::Value& before, const json::Value& after);
// Throws Stop if the store can't hold the document.
void require_room(Cluster& cluster, const json::Value& document);
// Returns the values of a valid change that the nodes adjust, and what the change puts at risk.
std::vector<std::string> warnings_of_change(const json::Value& before, const json::Value& after);

// Writes the whole configuration to the store. Throws Stop if that fails, or if the configuration
// has changed since `picture` was read.
void replace_config(Cluster& cluster, const Picture& picture, const json::Value& after);

// Merges `patch` into the cluster's configuration. To do so, it asks one member after the other,
// the leader first. If no member answers, it writes to the store directly, and throws Stop if that
// fails. It merges again if another client writes first. Returns the answer of a member that refused
// the change, or nullopt on success.
std::optional<Answer> patch_config(Cluster& cluster,
                                   const Picture& picture,
                                   const json::Value& patch);

// A sentence for each changed setting that a member's file or ALTER SYSTEM overrides.
std::vector<std::string> overridden_changes(Cluster& cluster,
                                            const ClusterView& view,
                                            const json::Value& before,
                                            const json::Value& after);

}  // namespace spilo::control
