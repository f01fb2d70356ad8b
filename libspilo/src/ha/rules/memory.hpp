// The state that the rules keep during an election.
#pragma once

#include "model/cluster_view.hpp"

namespace spilo::ha {

struct HeadStart {
  TimePoint since{};  // zero: it has not begun
  // The end of the last primary's WAL. A grant whose promotion fails does not change it, so members
  // that fail in turns get no new head start.
  LogPosition after{};
  bool operator==(const HeadStart&) const = default;
};

}  // namespace spilo::ha
