// Reads the records of archived WAL, as far as the search for a recovery target needs them.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/archive.hpp"

namespace backup {

using CommitTime = std::chrono::sys_time<std::chrono::microseconds>;
// Returns the path of a copy of the segment with this name.
using FetchSegment = std::function<std::string(const std::string&)>;

struct WalRecord {
  std::uint64_t start = 0;
  std::string_view bytes;  // only the first ones, unless the record belongs to a transaction's end

  // Returns the time of a record that ends or prepares a transaction, or that promotes a standby.
  std::optional<CommitTime> time() const;
  // True if it commits or aborts this transaction or subtransaction. `major` is PostgreSQL's version.
  bool ends_transaction(std::uint32_t xid, int major) const;
  bool is_restore_point(std::string_view name) const;
};

// Calls `visit` for each record of consecutive segments, until it returns false or the WAL is damaged.
// Returns true if it has read all segments.
bool read_records(std::span<const std::string> segments,
                  const FetchSegment& fetch,
                  const std::function<bool(const WalRecord&)>& visit);

// Returns the segments that a recovery reads, up to the first missing one. `size` is that of each.
// `missing` gets the name of that one.
std::vector<std::string> segments_on(const Archive& archive,
                                     const Route& route,
                                     std::uint64_t size,
                                     std::string* missing = nullptr);

}  // namespace backup
