// The steps of a major upgrade on one node. src/node/upgrade decides when each step runs.
#pragma once

#include <string>
#include <vector>

#include "model/dynamic_config.hpp"
#include "model/upgrade.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"
#include "workspace.hpp"

namespace spilo::pg {

// What all steps need. It must outlive the step.
struct UpgradeWork {
  Clock& clock;
  Logger log;
  PgOptions options;  // with the cluster's configuration
  DynamicConfig dynamic;
  upgrade::Record record;
  Workspace space;

  bool leads() const { return record.leader == options.name; }
};

// ---- check.cpp
struct Findings {
  upgrade::Report report;
  int major = 0;                   // of the data
  std::vector<std::string> slots;  // the physical ones
};
// Examines the running server, and tries the new version beside it. If the leader may go on, its
// workspace then has an empty new cluster. Fails only if it is cancelled.
Async<Findings> examine(const UpgradeWork& work);

// ---- convert.cpp
struct Converted {
  SystemId id;
  LogPosition checkpoint;
  std::string secret;
  std::uint64_t parts = 0;
  bool relations_changed = false;
  std::vector<std::string> warnings;  // of pg_upgrade
};
// Fills the new cluster from the leader's stopped server, lets it begin `timeline`, and offers its
// files to the replicas. The old data stay usable, whatever the result is. The new cluster still
// needs Workspace::flush().
Async<Converted> convert(const UpgradeWork& work, TimelineId timeline);

// ---- aftercare.cpp
// Updates the extensions of the running primary, and rebuilds its statistics. Returns what has failed.
Async<std::vector<std::string>> look_after_new_primary(const UpgradeWork& work);

// ---- way_back.cpp
// On the kept member: fails if the old version's programs are missing.
Async<void> prepare_rollback(const UpgradeWork& work);

}  // namespace spilo::pg
