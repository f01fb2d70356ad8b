// Reads and compares the timeline histories of servers.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "spilo/core/ids.hpp"

namespace spilo::pg {

// One line of a timeline history file: the timeline ended at `end`, where the next one began.
struct TimelineEnd {
  TimelineId timeline{};
  Lsn end{};
  bool operator==(const TimelineEnd&) const = default;
};

// Reads a .history file. Returns nothing if a line can't be read, because an incomplete history
// would look like a different one.
std::vector<TimelineEnd> parse_timeline_history(std::string_view text);
// Reads a .history file into the form of the key `history`. The lines have reasons, but no times
// and no names of leaders.
std::vector<HistoryLine> parse_history_lines(std::string_view text);

// The WAL of one server.
struct WalExtent {
  TimelineId timeline{};
  std::vector<TimelineEnd> history;
  Lsn end{};
};

inline constexpr Lsn no_end{std::numeric_limits<std::uint64_t>::max()};

// The point at which two histories branched off from each other: the last common timeline, and the
// last common position on it. If both servers are still on that timeline, `at` is `no_end`.
struct Divergence {
  TimelineId timeline{};
  Lsn at{};
};

// Returns a position on a timeline as text, such as "2@0/5000148". StandbyCluster::discard has the
// same form.
std::string to_text(const Divergence& place);

// Returns nothing if the histories have no timeline in common. If the beginning of one history is
// missing, the comparison starts with the first timeline that is in both histories. That is enough,
// because a cluster uses each timeline number only once.
std::optional<Divergence> find_divergence(TimelineId local,
                                          const std::vector<TimelineEnd>& local_history,
                                          TimelineId upstream,
                                          const std::vector<TimelineEnd>& upstream_history);

}  // namespace spilo::pg
