// Helps OwnLog to call pg_waldump and to read its output.
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "pg/datadir/control_file.hpp"
#include "pg/wal/history_file.hpp"

namespace spilo::pg {

// Adds up the records in lines such as "Transaction/COMMIT     700 (100.00) ..." of `pg_waldump
// --stats`.
std::uint64_t counted(std::string_view text, std::string_view mark);

// Returns a function that takes the output of a program in pieces, and calls `read` for each line.
std::function<void(std::string_view)> by_line(std::function<void(std::string_view)> read);

struct WalSpan {  // WAL of one timeline
  TimelineId timeline{};
  Lsn begin{};
  Lsn end{};
};

// The WAL of `own` after `parted`. Only the position counts: the other server's history can name a
// timeline that this other server has never reached.
std::vector<WalSpan> spans_after(const Divergence& parted, WalExtent own);

}  // namespace spilo::pg
