// Finds out whether a server's pages may have hint bits that pg_rewind would not undo. PostgreSQL can set
// hint bits without writing WAL, and pg_rewind copies only the pages that the WAL names.
#include <algorithm>
#include <charconv>

#include "pg/base/command.hpp"
#include "wal/own_log.hpp"
#include "wal/wal_dump.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The first number after `mark` in a line of pg_waldump.
std::optional<std::uint32_t> number_after(std::string_view text, std::string_view mark) {
  const auto at = text.find(mark);
  if (at == std::string_view::npos) return std::nullopt;
  text.remove_prefix(std::min(text.find_first_not_of(' ', at + mark.size()), text.size()));
  std::uint32_t number = 0;
  const auto read = std::from_chars(text.data(), text.data() + text.size(), number);
  return read.ec == std::errc{} ? std::optional(number) : std::nullopt;
}

// The first WAL position after `mark` in a line of pg_waldump.
std::optional<Lsn> lsn_after(std::string_view text, std::string_view mark) {
  const auto at = text.find(mark);
  if (at == std::string_view::npos) return std::nullopt;
  text.remove_prefix(at + mark.size());
  return parse_lsn(text.substr(0, text.find_first_of(",;")));
}

// The transaction whose outcome this record of pg_waldump decides. A normal rollback decides
// nothing, because the upstream's promotion has ended the transaction in the same way.
std::optional<std::uint32_t> decided_transaction(std::string_view record) {
  if (record.contains("desc: COMMIT ")) return number_after(record, " tx:");
  const auto committed = number_after(record, "desc: COMMIT_PREPARED ");
  return committed ? committed : number_after(record, "desc: ABORT_PREPARED ");
}

// With archive_mode, a promotion renames the last file of the old timeline to NAME.partial, and pg_waldump
// does not find that file. The first file of the next timeline begins with the same WAL. So a span that
// lies within this segment becomes a part of the next span.
std::vector<WalSpan> joined(const std::vector<WalSpan>& spans, std::uint64_t segment_size) {
  std::vector<WalSpan> out;
  for (const auto& span : spans) {
    if (!out.empty() &&
        segment_with(out.back().begin, segment_size) == segment_with(span.begin, segment_size))
      out.back() = {span.timeline, out.back().begin, span.end};
    else
      out.push_back(span);
  }
  return out;
}

}  // namespace

Async<bool> OwnLog::replayed_end_of_long_transaction(Divergence parted,
                                                     LogPosition checkpoint) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  WalExtent replayed;
  replayed.timeline = control->reached_timeline();
  replayed.history = read_history(places_.data_dir(), replayed.timeline);
  // A primary writes no WAL for hint bits on a page that is already dirty. After a promotion, pages can
  // be dirty since before `checkpoint`, until the first checkpoint of the new timeline is complete.
  if (control->was_in_recovery())
    replayed.end = control->min_recovery_point;
  else if (checkpoint.timeline < replayed.timeline)
    replayed.end = checkpoint_record_end(*control);
  const auto spans = spans_after(parted, replayed);
  if (spans.empty()) co_return false;

  // The checkpoint can be in a renamed file, too: see joined().
  const auto all = joined(spans_after({checkpoint.timeline, checkpoint.lsn}, replayed),
                          control->wal_segment_size);
  if (!all.empty()) checkpoint.timeline = all.front().timeline;
  auto first = wal_dump(*control, checkpoint);
  first.arg("--limit=1");
  const auto record = co_await read_wal(first, 30s);
  if (record.has_error()) co_return record.error();
  // A checkpoint record has "; xid EPOCH:NUMBER;". NUMBER is the next unused transaction id.
  const std::string_view text = record->output;
  const auto next = number_after(text.substr(std::min(text.find("; xid "), text.size())), ":");

  const auto is_long = [&](std::optional<std::uint32_t> id) {
    // Zero is no transaction. The other ids wrap around.
    return id.value_or(0) != 0 && (!next || static_cast<std::int32_t>(*id - *next) < 0);
  };

  const auto readable = joined(spans, control->wal_segment_size);
  // Our history has a promotion at `parted`. The upstream may have committed what was open then.
  bool late = spans.front().timeline > parted.timeline &&
              (!next || is_long(number_after(text, "oldest running xid ")));
  if (late) {
    const auto read_lists = by_line([&](std::string_view line) {
      if (const auto oldest = number_after(line, " oldestRunningXid ")) late = is_long(oldest);
    });
    // Read the last segment from the next timeline's file: see joined(). This skips a list that
    // crosses into this segment, which can only cause a needless copy.
    const std::uint64_t size = control->wal_segment_size;
    const auto last = std::max(checkpoint.lsn, Lsn{to_int(parted.at) / size * size});
    const std::vector<WalSpan> common{{checkpoint.timeline, checkpoint.lsn, last},
                                      {readable.front().timeline, last, parted.at}};
    for (const auto& span : common) {
      if (span.begin == span.end) continue;
      auto lists = wal_dump(*control, {span.timeline, span.begin}, span.end);
      lists.arg("--rmgr=Standby");
      const auto outcome = co_await read_wal(lists, 1h, read_lists);
      if (outcome.has_error()) co_return outcome.error();
    }
    if (late) co_return true;
  }
  const auto read_lines =
      by_line([&](std::string_view line) { late = late || is_long(decided_transaction(line)); });
  for (const auto& span : readable) {
    auto command = wal_dump(*control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=Transaction");
    const auto outcome = co_await read_wal(command, 1h, read_lines);
    if (outcome.has_error()) co_return outcome.error();
    if (late || !outcome->ok()) co_return true;
  }
  co_return false;
}

// pg_control has only the wal_log_hints of the last start. A start that changes this value writes a record
// PARAMETER_CHANGE. The record does not have the old values, so each such record counts.
Async<bool> OwnLog::may_have_unlogged_hints(Divergence parted) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  if (control->checksums || control->was_in_recovery()) co_return false;
  // pg_waldump fails if --end is right after a page's header, where the checkpoint can begin.
  const auto end = checkpoint_record_end(*control);
  const std::vector<std::string> changes{"XLOG/PARAMETER_CHANGE "};
  co_return co_await may_have_records(*control, parted.at, end, changes);
}

// An index scan on a primary marks the entries of deleted or updated rows as dead. PostgreSQL writes no
// WAL for this if the index page is still dirty from the replay. The first checkpoint after the promotion
// writes all such pages.
Async<bool> OwnLog::may_have_dead_index_entries(Divergence parted, LogPosition checkpoint) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  WalExtent own;
  own.timeline = control->reached_timeline();
  if (own.timeline <= checkpoint.timeline) co_return false;
  own.history = read_history(places_.data_dir(), own.timeline);
  own.end =
      control->was_in_recovery() ? control->min_recovery_point : checkpoint_record_end(*control);
  auto redo = checkpoint.lsn;
  auto end = own.end;
  const auto read_lines = by_line([&](std::string_view line) {
    if (!line.contains("desc: CHECKPOINT_")) return;
    redo = std::min(redo, lsn_after(line, " redo ").value_or(redo));
    if (number_after(line, "; tli ") != to_int(own.timeline)) return;
    auto found = *control;
    found.checkpoint = lsn_after(line, " lsn: ").value_or(end);
    end = std::min(end, checkpoint_record_end(found));
  });
  const auto spans =
      joined(spans_after({checkpoint.timeline, checkpoint.lsn}, own), control->wal_segment_size);
  for (const auto& span : spans) {
    auto command = wal_dump(*control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=XLOG");
    const auto outcome = co_await run_program(clock_, command, clock_.now() + 1h, read_lines);
    if (outcome.has_error()) co_return outcome.error();
  }
  const std::vector<std::string> commits{"Transaction/COMMIT"};
  const auto lost = co_await may_have_records(*control, parted.at, end, commits);
  if (lost.has_error()) co_return lost.error();
  if (!*lost) co_return false;
  // A transaction that began before `redo` is a long one: see replayed_end_of_long_transaction().
  const std::vector<std::string> removals{"Heap/DELETE", "Heap/UPDATE"};
  co_return co_await may_have_records(*control, redo, end, removals);
}

Async<bool> OwnLog::may_have_records(ControlData control,
                                     Lsn begin,
                                     Lsn end,
                                     std::vector<std::string> types) const {
  WalExtent own;
  own.timeline = control.reached_timeline();
  own.history = read_history(places_.data_dir(), own.timeline);
  own.end = end;
  const auto spans = joined(spans_after({own.timeline, begin}, own), control.wal_segment_size);
  for (const auto& span : spans) {
    auto command = wal_dump(control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=" + types.front().substr(0, types.front().find('/'))).arg("--stats=record");
    const auto outcome = co_await read_wal(command, 1h);
    if (outcome.has_error()) co_return outcome.error();
    if (!outcome->ok()) co_return true;
    for (const auto& type : types)
      if (counted(outcome->output, type) > 0) co_return true;
  }
  co_return false;
}

}  // namespace spilo::pg
