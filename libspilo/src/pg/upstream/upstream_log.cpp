#include "upstream/upstream_log.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/hex.hpp>
#include <chrono>
#include <cstring>
#include <fstream>
#include <optional>
#include <utility>

#include "base/answer_due.hpp"
#include "base/background.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

std::string to_hex(std::string_view bytes) {
  return boost::algorithm::hex_lower(std::string(bytes));
}

// Returns a part of a file as hexadecimal text. Empty if it can't be read.
std::string hex_of(std::istream& file, std::uint64_t offset, std::uint64_t length) {
  std::string bytes(length, '\0');
  file.seekg(static_cast<std::streamoff>(offset));
  if (!file.read(bytes.data(), static_cast<std::streamsize>(length))) return {};
  return to_hex(bytes);
}

std::string hex_of(const std::string& path, std::uint64_t offset, std::uint64_t length) {
  std::ifstream file(path, std::ios::binary);
  return hex_of(file, offset, length);
}

// True if PostgreSQL has written all pages in this part of the WAL, which begins with a whole page.
// In a recycled segment file, an unwritten page still has the address from its earlier use. In a
// new file it has no address.
bool is_written(const std::string& hex, std::uint64_t begin, std::uint64_t page_size) {
  constexpr std::size_t address = 8;  // its place in XLogPageHeaderData
  for (std::uint64_t page = 0; 2 * (page + 2 * address) <= hex.size(); page += page_size) {
    const auto expected = begin + page;
    std::string bytes(sizeof expected, '\0');
    std::memcpy(bytes.data(), &expected, sizeof expected);
    if (hex.compare(2 * (page + address), 2 * bytes.size(), to_hex(bytes)) != 0) return false;
  }
  return !hex.empty();
}

struct WalPages {
  std::uint64_t begin = 0;
  std::uint64_t length = 0;
  std::string hex;
};

// Returns the last page or two before `end` in our WAL. Empty: pg_wal lacks these pages.
std::optional<WalPages> pages_before(const std::string& data_dir,
                                     const ControlData& control,
                                     Lsn end) {
  const std::uint64_t size = control.wal_segment_size;
  const std::uint64_t page = control.wal_block_size;
  if (size == 0 || page == 0 || end == Lsn{}) return std::nullopt;
  auto last = to_int(end) - 1;
  const auto segment = segment_with(Lsn{last}, size);
  // Several timelines can have this segment. Read the newest file: it begins with a copy of the
  // older timeline's segment.
  std::string newest;
  for (const auto& name : names_in(data_dir + "/pg_wal"))
    if (name.size() == 24 && name.ends_with(segment)) newest = std::max(newest, name);
  if (newest.empty()) return std::nullopt;
  const auto path = data_dir + "/pg_wal/" + newest;
  // A segment that was switched early ends with empty pages. Compare the pages before them.
  const auto is_empty = [&](std::uint64_t at) {
    return !is_written(hex_of(path, at % size, 16), at, page);
  };
  if (to_int(end) % size == 0)
    while (last % size >= page && is_empty(last + 1 - page)) last -= page;
  const auto last_page = last / page * page;
  const auto begin = last_page % size == 0 ? last_page : last_page - page;
  const auto length = last + 1 - begin;
  const auto ours = hex_of(path, begin % size, length);
  if (!is_written(ours, begin, page)) return std::nullopt;
  return WalPages{begin, length, ours};
}

}  // namespace

// Reads a part of a file in the upstream's pg_wal, as hexadecimal text. `file` is an SQL expression
// for the name of the file. The text is empty if the file does not exist, or if the account is not
// allowed to read it. Such an account can't be used for pg_rewind either.
Async<std::string> UpstreamLog::read_there(ha::Upstream upstream,
                                           std::string file,
                                           std::uint64_t offset,
                                           std::uint64_t length) {
  const auto params = others_.params_for(upstream, others_.rewind_account());
  auto opened = co_await Connection::open(clock_, params, answer_due(clock_, options_, 5s));
  if (opened.has_error()) co_return opened.error().in("comparing logs");
  const auto connection = std::move(*opened);
  const auto statement =
      fmt::format("SELECT encode(pg_read_binary_file('pg_wal/' || {}, {}, {}, true), 'hex')",
                  file,
                  offset,
                  length);
  const auto answer = co_await connection->query(statement, answer_due(clock_, options_, 5s));
  if (answer.has_error() && !connection->usable()) co_return answer.error().in("comparing logs");
  if (answer.has_error())
    log_.info("comparing logs with {}: {}", upstream.name.str(), answer.error().text());
  std::string out;
  if (answer.has_value()) out = answer->text(0, 0);
  co_return out;
}

Async<bool> UpstreamLog::has_our_checkpoint(ha::Upstream upstream, ControlData control) {
  const std::uint64_t size = control.wal_segment_size;
  const auto begin = to_int(control.checkpoint);
  const auto length =
      std::min(to_int(checkpoint_record_end(control)), (begin / size + 1) * size) - begin;
  const auto name = segment_name(control.timeline, control.checkpoint, size);
  const auto ours = hex_of(places_.data_dir() + "/pg_wal/" + name, begin % size, length);
  if (ours.empty()) co_return false;
  const auto theirs = co_await read_there(upstream, "'" + name + "'", begin % size, length);
  if (theirs.has_error()) co_return theirs.error();
  co_return *theirs == ours;
}

Async<bool> UpstreamLog::is_same(ha::Upstream upstream, Divergence end, bool* compared) {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  const std::uint64_t size = control->wal_segment_size;
  const std::uint64_t page = control->wal_block_size;
  const auto pages = pages_before(places_.data_dir(), *control, end.at);
  if (!pages) co_return true;
  const auto begin = pages->begin;
  const auto segment = segment_with(Lsn{begin}, size);
  const auto file = fmt::format(
      "(SELECT max(f COLLATE \"C\") FROM pg_ls_dir('pg_wal', true, false) AS f "
      "WHERE f ~ '^[0-9A-F]{{8}}{}$')",
      segment);
  const auto theirs = co_await read_there(upstream, file, begin % size, pages->length);
  // The account can't log in to the upstream, so the WAL can't be compared. Continue as if it were
  // the same: pg_rewind would fail with this account, too, and a full copy uses another one.
  if (theirs.has_error() && theirs.error().is(errc::denied)) co_return true;
  if (theirs.has_error()) co_return theirs.error();
  if (compared != nullptr) *compared = is_written(*theirs, begin, page);
  if (theirs->empty()) co_return true;
  if (is_written(*theirs, begin, page)) co_return *theirs == pages->hex;
  // If a primary has this segment, but not these pages, it has switched segments earlier. So its WAL differs.
  // A standby may still be receiving these pages.
  const auto on_primary = fmt::format("(CASE WHEN NOT pg_is_in_recovery() THEN {} END)", file);
  const auto first_page = co_await read_there(upstream, on_primary, 0, 16);
  if (first_page.has_error()) co_return first_page.error();
  co_return !is_written(*first_page, begin / size * size, page);
}

bool UpstreamLog::differs_from(std::istream& segment, const ControlData& control, Lsn end) const {
  const auto pages = pages_before(places_.data_dir(), control, end);
  const std::streamoff size = segment.seekg(0, std::ios::end).tellg();
  if (!pages || size != control.wal_segment_size) return false;
  const auto theirs = hex_of(segment, pages->begin % control.wal_segment_size, pages->length);
  return is_written(theirs, pages->begin, control.wal_block_size) && theirs != pages->hex;
}

Async<bool> UpstreamLog::has_our_end(ha::Upstream upstream, Divergence end) {
  bool compared = false;
  const auto same = co_await is_same(upstream, end, &compared);
  if (same.has_error()) co_return same.error();
  const bool has_it = *same && compared;
  co_return has_it;
}

Async<bool> UpstreamLog::has_removed(ha::Upstream upstream, Lsn position) {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  const auto state = co_await others_.ask(upstream, answer_due(clock_, options_, 5s));
  if (state.has_error()) co_return state.error();
  const std::uint64_t size = control->wal_segment_size;
  // Use the upstream's position from before the list of files. A primary creates a segment only when it
  // writes to that segment, and it may do so at any moment.
  if (to_int(state->flush) <= to_int(position) / size * size) co_return false;
  // The file is missing although the upstream has a later one, or is a primary. A person may have
  // deleted even the newest files.
  const auto statement = fmt::format(
      "SELECT NOT coalesce(bool_or(f LIKE '%{}'), false) AND "
      "(coalesce(bool_or(right(f, 16) COLLATE \"C\" > '{}'), false) OR NOT pg_is_in_recovery()) "
      "FROM pg_ls_dir('pg_wal', true, false) AS f WHERE f ~ '^[0-9A-F]{{24}}$'",
      sent_file(position, size, state->history),
      segment_with(position, size));
  const auto params = others_.params_for(upstream, others_.rewind_account());
  auto opened = co_await Connection::open(clock_, params, answer_due(clock_, options_, 5s));
  if (opened.has_value()) {
    const auto answer = co_await (*opened)->query(statement, answer_due(clock_, options_, 5s));
    if (answer.has_value()) co_return answer->is_true(0, 0);
  }
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "ask " + upstream.name.str());
  // The upstream may refuse this account, or the account may lack the right to list files.
  const auto line = std::ranges::find_if(
      state->history, [position](const TimelineEnd& one) { return position < one.end; });
  const LogPosition segment{line != state->history.end() ? line->timeline : state->timeline,
                            Lsn{to_int(position) / size * size}};
  co_return co_await cannot_send(std::move(upstream), segment);
}

// Asks for a segment as a WAL receiver does. The upstream logs an error if it lacks the segment.
Async<bool> UpstreamLog::cannot_send(ha::Upstream upstream, LogPosition segment) {
  auto params = others_.params_for(upstream, options_.replication);
  params.set("replication", "true");
  auto opened = co_await Connection::open(clock_, params, answer_due(clock_, options_, 5s));
  if (opened.has_error()) co_return opened.error();
  const auto connection = std::move(*opened);
  const auto request = fmt::format(
      "START_REPLICATION {} TIMELINE {}", to_text(segment.lsn), to_int(segment.timeline));
  const auto answer = co_await connection->query(request, answer_due(clock_, options_, 5s));
  const bool missing = connection->sqlstate() == "58P01";  // undefined_file
  if (answer.has_error() && !missing) co_return answer.error();
  co_return missing;
}

// pg_rewind requires WAL up to the position of the source's next record. If the last record ends with
// its page, as after archive_timeout, that position is after the next page's header. Only another
// record reaches it, and an idle primary writes none. So write a commit without changes.
Async<void> UpstreamLog::commit_until_flushed(ha::Upstream upstream) {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  auto params = others_.params_for(upstream, others_.rewind_account());
  params.set("options", *params.find("options") + " -c synchronous_commit=local");
  const auto deadline = answer_due(clock_, options_, 5s);
  auto opened = co_await Connection::open(clock_, params, deadline);
  if (opened.has_error()) co_return opened.error();
  const auto connection = std::move(*opened);
  const auto statement = fmt::format(
      "SELECT txid_current() WHERE CASE WHEN pg_is_in_recovery() THEN false ELSE "
      "pg_current_wal_flush_lsn() < '{}' END",
      to_text(control->min_recovery_point));
  for (;;) {
    const auto written = co_await connection->query(statement, deadline);
    if (written.has_error()) co_return written.error();
    if (written->empty()) co_return Result<void>{};
    // PostgreSQL flushes such a commit in the background.
    const bool slept = co_await sleep_until(clock_, clock_.now() + 50ms);
    if (!slept) co_return Error(errc::cancelled, "pg_rewind");
    if (clock_.now() >= deadline)
      co_return Error(errc::timed_out, upstream.name.str() + " does not flush its WAL");
  }
}

boost::asio::awaitable<void> UpstreamLog::flush_needed(ha::Upstream upstream) {
  const auto flushed = co_await commit_until_flushed(std::move(upstream));
  if (flushed.has_error()) log_.warning("after pg_rewind: {}", flushed.error().text());
}

Async<void> UpstreamLog::fetch_since(ha::Upstream upstream, Lsn begin) {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  const auto params = others_.params_for(upstream, others_.rewind_account());
  auto opened = co_await Connection::open(clock_, params, answer_due(clock_, options_, 5s));
  if (opened.has_error()) co_return opened.error().in("the rest of the log");
  const auto connection = std::move(*opened);
  const std::uint64_t size = control->wal_segment_size;
  constexpr std::uint64_t piece = 1 << 20;
  for (auto at = to_int(begin) / size * size; at < to_int(control->min_recovery_point);
       at += size) {
    const auto name = fmt::format(
        "pg_wal/{:08X}{}", to_int(control->min_recovery_timeline), segment_with(Lsn{at}, size));
    std::string bytes;
    while (bytes.size() < size) {
      const auto statement =
          fmt::format("SELECT encode(pg_read_binary_file('{}', {}, {}, true), 'hex')",
                      name,
                      bytes.size(),
                      piece);
      const auto answer = co_await connection->query(statement, answer_due(clock_, options_, 30s));
      if (answer.has_error()) co_return answer.error().in("the rest of the log");
      const auto hex = answer->text(0, 0);
      if (hex.size() < 2) co_return Error(errc::protocol, name + " of the source is too short");
      for (std::size_t i = 0; i + 1 < hex.size(); i += 2)
        bytes.push_back(static_cast<char>(first_number<unsigned>(hex.substr(i, 2), 16)));
    }
    const auto written = write_file(places_.data_dir() + "/" + name, bytes, 0600);
    if (written.has_error()) co_return written.error();
  }
  co_return Result<void>{};
}

}  // namespace spilo::pg
