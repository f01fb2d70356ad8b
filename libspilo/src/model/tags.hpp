// The `tags` of a member (libspilo/manual/replication.md, "Tags").
#pragma once

#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

struct Tags {
  bool nofailover = false;    // also true if it is absent and failover_priority <= 0
  int failover_priority = 1;  // among equal WAL positions the higher priority wins
  bool nosync = false;
  int sync_priority = 1;
  bool clonefrom = false;
  bool noloadbalance = false;
  bool nostream = false;
  NodeName replicatefrom;  // empty: follow the leader
  json::Value all;         // as written, with order and types; published and shown
  bool operator==(const Tags&) const = default;
};

Tags parse_tags(const json::Value& object);
// The tags as the member publishes them. clonefrom, nofailover, noloadbalance, nosync and nostream
// are left out if they are false or empty. There are two exceptions: a false nofailover is kept if
// there is a failover_priority, and a false nosync if there is a sync_priority.
json::Value published_tags(const Tags& tags);

}  // namespace spilo
