// Measures WAL without its padding. A switch to the next segment leaves the rest of the present one
// unused. PostgreSQL switches for archive_timeout, for a backup, and at a shutdown with archiving.
#pragma once

#include <map>

#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"

namespace spilo {

using WalPadding = std::map<Lsn, Lsn>;  // begin and end of ranges that do not overlap

// The bytes of WAL that a log which ends at `from` lacks up to `to`.
std::uint64_t wal_between(Lsn from, Lsn to, const WalPadding& padding) noexcept;
// The lowest position that lacks at most `bytes` of WAL up to `end`.
Lsn wal_before(Lsn end, std::uint64_t bytes, const WalPadding& padding) noexcept;

// The field `padding` of the key `status` and of POST /failsafe. Invalid ranges count as absent.
WalPadding padding_in(const json::Value& object);
void add_padding(json::Value& object, const WalPadding& padding);

}  // namespace spilo
