// Compares the WAL of two simulated data directories.
#pragma once

#include <algorithm>
#include <string_view>

#include "testing/world/sim_server.hpp"

namespace spilo::testing {

// The beginning of the name under which a standby fetches WAL: see SimServer::fetch_wal().
inline constexpr std::string_view fetch_prefix = "agent/";

// The last WAL position up to which both directories have the same history, as pg_rewind determines
// it.
inline Lsn common_ancestor(const SimDataDir& a, const SimDataDir& b) {
  const auto end_of = [](const SimDataDir& dir, std::size_t i) {
    return i + 1 < dir.history.size() ? dir.history[i + 1].begin : dir.end();
  };
  Lsn shared{};
  for (std::size_t i = 0; i < a.history.size() && i < b.history.size(); ++i) {
    if (a.history[i] != b.history[i]) break;
    shared = std::min(end_of(a, i), end_of(b, i));
  }
  return shared;
}

// Whether the WAL of `other` begins with all records of `dir`. Real PostgreSQL can't check this: it
// compares only timelines and positions.
inline bool is_prefix(const SimDataDir& dir, const SimDataDir& other) {
  if (dir.wal.size() > other.wal.size()) return false;
  return dir.wal.empty() || other.wal[dir.wal.size() - 1].id == dir.wal.back().id;
}

}  // namespace spilo::testing
