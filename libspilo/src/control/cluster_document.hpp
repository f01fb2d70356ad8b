// Describes a cluster in the form in which its nodes describe it. A pure function.
#pragma once

#include "spilo/core/json.hpp"
#include "spilo/model/cluster_view.hpp"

namespace spilo::control {

// Makes the JSON document that GET /cluster returns.
json::Value cluster_document(const ClusterView& view, const Scope& scope);

}  // namespace spilo::control
