// Finds out whether a cluster that had a primary of its own can begin to follow an external server
// without losing commits. Commits that the external server lacks would be lost. No I/O: the
// decision depends only on the timelines and log positions of both servers.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "pg/wal/history_file.hpp"

namespace spilo::pg {

// The base describes the WAL of the cluster's own primary.
struct GiveWayFacts : WalExtent {
  TimelineId outside_timeline{};
  std::vector<TimelineEnd> outside_history;
  Lsn outside_flush{};
  bool outside_in_recovery = false;
  // Set if both sites have begun a timeline with the same number independently of each other. Then
  // the timeline numbers do not show where the histories branched off. The value is the end of the
  // last timeline that both sites really have in common.
  std::optional<Divergence> begun_twice;
  bool in_recovery = false;  // our server is a standby
  bool demotes = false;      // our primary runs, or was just stopped for the demotion
};

enum class GiveWay {
  follow,     // the external server is a primary that continued from the end of our log
  stands_by,  // the external server is a standby on our timeline, and has our whole log
  lags,       // the external server is a standby on our timeline, and lacks the end of our log
  parted,     // the external server is a primary, and lacks our log after `parted`
  same,  // the external server is a primary on our timeline: one directory is a copy of the other
  never,
};

struct GiveWayDecision {
  GiveWay answer = GiveWay::never;
  Divergence parted;
  std::string why;  // empty for `follow`
};

// `name`: the name of the external server, for the text in `why`.
GiveWayDecision decide_give_way(const GiveWayFacts& facts, const std::string& name);

}  // namespace spilo::pg
