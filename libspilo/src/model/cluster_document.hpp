// Describes a cluster as JSON, for GET /cluster, `spiloctl list` and `Client`. A pure function.
#pragma once

#include "model/cluster_view.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

enum class DocumentForm {
  // GET /cluster, which follows Patroni. Roles come from the configuration and the key `sync`, `lsn`
  // is the member's `xlog_location`, and all members are sorted by name.
  rest,
  // `spiloctl` and `Client`. A standby leader keeps its role until it is promoted, a standby cluster
  // has no synchronous standby, `lsn` is the member's highest position, and former members come last.
  listing,
};

json::Value cluster_document(const ClusterView& view,
                             const Scope& scope,
                             DocumentForm form = DocumentForm::listing);

}  // namespace spilo
