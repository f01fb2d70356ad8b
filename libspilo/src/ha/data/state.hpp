// The state that data/ writes: what is known about this copy and the last leader's WAL.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "model/cluster_view.hpp"
#include "model/node_view.hpp"
#include "model/wal_padding.hpp"

namespace spilo::ha {

// Data on this server that the leader's history does not contain. They might be newer than the
// leader's data.
struct OwnHistory {
  std::string what;         // the data, as the comparison with the leader described them
  std::uint64_t term{};     // term of the leader that the data were compared with
  TimePoint compared_at{};  // zero: not yet, because a person has just promoted the server
  bool outside = false;     // it was compared with the external server of a standby cluster
  bool promoted_by_hand() const noexcept { return compared_at == TimePoint{}; }
  bool operator==(const OwnHistory&) const = default;
};

// The padding before DataMemory::optime_heard.
struct HeardPadding {
  WalPadding ranges;
  bool operator==(const HeardPadding&) const = default;
};

struct ReleasedLog {
  std::uint64_t grant = 0;  // Term::number of that leader; zero: none is known
  LogPosition end = {};
  bool operator==(const ReleasedLog&) const = default;
};

struct DataMemory {
  // ---- the last leader's WAL
  // The highest position in the last leader's requests for a failsafe promise, or in a key `status`
  // that the store has lost since. Zero: `status` is newer.
  Lsn optime_heard{};
  std::uint64_t optime_heard_in = 0;  // the grant under which the leader sent that position
  HeardPadding padding_heard{};
  ReleasedLog released_log{};

  // ---- data that were replaced by older data
  LogPosition led_until;   // end of this server's log when it was last seen to lead; zero: unknown
  std::string led_home;    // NodeView::home at that time
  std::string older_data;  // what shows that the present data are older; empty: nothing does

  // ---- what this node remembers, in case the store loses all data
  std::optional<OwnHistory> own_history;
  // True if this node has led, has streamed from the leader or was copied while a node led, since
  // its data directory was empty.
  bool shared_history = false;
  // True if this run of the agent has seen a primary's data here, even if they now run as a
  // replica.
  bool had_primary_data = false;
  ClusterMemory remembered;                    // what the data directory should store
  std::map<NodeName, TimePoint> members_seen;  // when each member in `remembered` was last seen
  // The data were copied from a member, and `remembered` does not know it yet.
  bool just_copied = false;

  bool operator==(const DataMemory&) const = default;
};

}  // namespace spilo::ha
