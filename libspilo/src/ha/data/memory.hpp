// The state that this folder keeps about the WAL of the last leader.
#pragma once

#include "model/cluster_view.hpp"
#include "model/wal_padding.hpp"

namespace spilo::ha {

// The padding before Memory::optime_heard.
struct HeardPadding {
  WalPadding ranges;
  bool operator==(const HeardPadding&) const = default;
};

struct ReleasedLog {
  std::uint64_t grant = 0;  // Term::number of that leader; zero: none is known
  LogPosition end = {};
  bool operator==(const ReleasedLog&) const = default;
};

}  // namespace spilo::ha
