#include "own_log.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <functional>
#include <string_view>
#include <vector>

#include "background.hpp"
#include "files.hpp"
#include "log_end.hpp"
#include "spilo/pg/command.hpp"
#include "wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Adds up the records in lines such as "Transaction/COMMIT     700 (100.00) ..." of `pg_waldump
// --stats`.
std::uint64_t counted(std::string_view text, std::string_view mark) {
  std::uint64_t all = 0;
  for (auto at = text.find(mark); at != std::string_view::npos; at = text.find(mark, at + 1)) {
    const auto word = text.find(' ', at);
    const auto number = text.find_first_not_of(' ', word);
    if (word == std::string_view::npos || number == std::string_view::npos) break;
    std::uint64_t count = 0;
    std::from_chars(text.data() + number, text.data() + text.size(), count);
    all += count;
  }
  return all;
}

// Returns a function that takes the output of a program in pieces, and calls `read` for each line.
std::function<void(std::string_view)> by_line(std::function<void(std::string_view)> read) {
  return [read = std::move(read), rest = std::string()](std::string_view piece) mutable {
    rest += piece;
    std::size_t begin = 0;
    for (auto end = rest.find('\n'); end != std::string::npos; end = rest.find('\n', begin)) {
      read(std::string_view(rest).substr(begin, end - begin));
      begin = end + 1;
    }
    rest.erase(0, begin);
  };
}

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
  if (record.find("desc: COMMIT ") != std::string_view::npos) return number_after(record, " tx:");
  const auto committed = number_after(record, "desc: COMMIT_PREPARED ");
  return committed ? committed : number_after(record, "desc: ABORT_PREPARED ");
}

TimelineId timeline_of(const ControlData& control) {
  return std::max(control.timeline, control.min_recovery_timeline);
}

struct WalSpan {  // WAL of one timeline
  TimelineId timeline{};
  Lsn begin{};
  Lsn end{};
};

// The WAL of `own` after `parted`. Only the position counts: the other server's history can name a
// timeline that this other server has never reached.
std::vector<WalSpan> spans_after(const Divergence& parted, GiveWayFacts own) {
  std::vector<WalSpan> spans;
  Lsn begin{};
  own.history.push_back(TimelineEnd{own.timeline, own.end});
  for (const auto& line : own.history) {
    const WalSpan span{line.timeline, std::max(begin, parted.at), line.end};
    begin = line.end;
    if (span.begin < span.end) spans.push_back(span);
  }
  return spans;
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

Command OwnLog::wal_dump(const ControlData& control, LogPosition start, Lsn end) const {
  const auto directory = places_.data_dir() + "/pg_wal";
  const auto prefix = fmt::format("{:08X}", to_int(start.timeline));
  const auto first = prefix + segment_with(start.lsn, control.wal_segment_size);
  auto last = first;
  Command command(programs_.path("pg_waldump"));
  command.arg("--path=" + directory).arg("--start=" + to_text(start.lsn)).env("LC_ALL", "C");
  if (end != Lsn{}) {
    command.arg("--end=" + to_text(end));
    last = prefix + segment_with(Lsn{to_int(end) - 1}, control.wal_segment_size);
  } else {
    for (const auto& name : names_in(directory))
      if (name.size() == first.size() && name.starts_with(prefix)) last = std::max(last, name);
  }
  // Without these names pg_waldump reads the segment size from any file in pg_wal. It fails if that
  // file is preallocated, and has only zeros.
  command.arg(first).arg(last);
  return command;
}

std::vector<TimelineEnd> OwnLog::history_of(TimelineId timeline) const {
  const auto text =
      read_file(fmt::format("{}/pg_wal/{:08X}.history", places_.data_dir(), to_int(timeline)));
  return text.has_value() ? parse_timeline_history(*text) : std::vector<TimelineEnd>();
}

Async<GiveWayFacts> OwnLog::position(TimePoint deadline) {
  GiveWayFacts out;
  if (postmaster_.live()) {
    const auto here = co_await session_.ask(
        "SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int, "
        "pg_current_wal_lsn()",
        deadline);
    if (here.has_error()) co_return here.error();
    std::uint32_t timeline = 0;
    const auto text = here->text(0, 0);
    std::from_chars(text.data(), text.data() + text.size(), timeline);
    out.timeline = TimelineId{timeline};
    out.end = parse_lsn(here->text(0, 1)).value_or(Lsn{});
  } else {
    const auto control = read_control_file(places_.data_dir());
    if (control.has_error()) co_return control.error();
    if (!control->shut_down())
      co_return Error(errc::command_failed, "PostgreSQL did not shut down in order");
    out.timeline = control->timeline;
    out.end = checkpoint_record_end(*control);
  }
  out.history = history_of(out.timeline);
  co_return out;
}

Async<std::string> OwnLog::reader_of(std::string slot, TimePoint deadline) {
  const auto found = co_await session_.ask(
      fmt::format("SELECT r.application_name FROM pg_replication_slots s JOIN pg_stat_replication "
                  "r ON r.pid = s.active_pid WHERE s.slot_name = {}",
                  sql_literal(slot)),
      deadline);
  std::string out;
  if (found.has_value() && !found->empty()) out = found->text(0, 0);
  co_return out;
}

Async<std::optional<Lsn>> OwnLog::find_end(ControlData control, TimePoint deadline) const {
  std::optional<Lsn> out;
  if (programs_.major() < 14)
    co_return out;  // without --quiet pg_waldump would print all records of the WAL
  auto command = wal_dump(control, {timeline_of(control), control.redo});
  command.arg("--quiet");
  const auto outcome = co_await run_program(clock_, command, deadline);
  if (outcome.has_error()) co_return outcome.error();
  // "error in WAL record at A: invalid record length at B: wanted 24, got 0" means that the WAL
  // ends at B. After any other message, only a real recovery can find the end of the WAL.
  const std::string_view text = outcome->output;
  constexpr std::string_view mark = ": invalid record length at ";
  const auto at = text.rfind(mark);
  if (at == std::string_view::npos) co_return out;
  const auto rest = text.substr(at + mark.size());
  out = parse_lsn(rest.substr(0, rest.find_first_of(": \n")));
  co_return out;
}

Async<std::optional<Lsn>> OwnLog::last_record_end(ControlData control,
                                                  Lsn near,
                                                  TimePoint deadline) const {
  std::optional<Lsn> out;
  const std::uint64_t size = control.wal_segment_size;
  if (to_int(near) <= size) co_return out;
  const auto timeline = to_int(timeline_of(control));
  // Begin one segment earlier if possible, because the last one may only have a part of a record.
  auto begin = (to_int(near) - 1) / size * size;
  const auto before = segment_with(Lsn{begin - size}, size);
  if (exists(fmt::format("{}/pg_wal/{:08X}{}", places_.data_dir(), timeline, before)))
    begin -= size;
  // The last record may continue in a segment that was never received. Without a limit pg_waldump
  // would look for this segment for 5 s, and then fail.
  const Lsn limit{(to_int(near) - 1) / size * size + size};
  auto command = wal_dump(control, {TimelineId{timeline}, Lsn{begin}}, limit);
  command.arg("--stats");
  const auto outcome = co_await run_program(clock_, command, deadline);
  if (outcome.has_error()) co_return outcome.error();
  // PostgreSQL 15 and later: "WAL statistics between A and B:". B is the end of the last record that
  // is complete and has the right checksum.
  const std::string_view text = outcome->output;
  const auto line = text.find("WAL statistics between ");
  const auto at = line == std::string_view::npos ? line : text.find(" and ", line);
  if (at == std::string_view::npos) co_return out;
  const auto rest = text.substr(at + 5);
  out = parse_lsn(rest.substr(0, rest.find(':')));
  co_return out;
}

Async<bool> OwnLog::ends_with_split_record(ControlData control, TimePoint deadline) const {
  const std::uint64_t size = control.wal_segment_size;
  const auto end = log_end(places_.data_dir(), control);
  if (end == Lsn{}) co_return false;
  // PostgreSQL writes whole pages, so an incomplete record fills its last page. Use this weaker sign if
  // pg_waldump can't tell where the last record ends.
  const bool fills_page = to_int(end) % control.wal_block_size == 0;
  if (programs_.major() < 15) co_return fills_page;
  const auto complete = co_await last_record_end(control, end, deadline);
  if (complete.has_error()) co_return fills_page;
  // pg_waldump finds no record if the incomplete one fills the last two segments.
  co_return !complete->has_value() || to_int(**complete) / size < to_int(end) / size;
}

Async<bool> OwnLog::needs_primary(ControlData control, TimePoint deadline) const {
  // A shutdown checkpoint has a complete list. Its record is at its own redo position.
  if (control.redo == control.checkpoint) co_return false;
  auto command = wal_dump(control, {timeline_of(control), control.redo});
  command.arg("--rmgr=Standby");
  bool listed = false;
  bool complete = false;
  const auto read_lines = by_line([&](std::string_view line) {
    if (line.find("RUNNING_XACTS") == std::string_view::npos) return;
    listed = true;
    // "subxid ovf" or "subxid overflowed", depending on the version
    complete = complete || line.find("subxid ov") == std::string_view::npos;
  });
  // The first list is usually complete. Then do not read the rest of the WAL, which can be large.
  const auto more_time = [&](pid_t) {
    return complete ? clock_.now() : std::min<TimePoint>(deadline, clock_.now() + 1s);
  };
  // pg_waldump reports an error at the end of the WAL, so ignore its exit status.
  const auto outcome =
      co_await run_program(clock_, command, clock_.now() + 1s, read_lines, more_time);
  if (complete) co_return false;
  // A recovery that is not needed does less harm than a standby that waits for a primary.
  if (outcome.has_error() && outcome.error().is(errc::timed_out)) co_return true;
  if (outcome.has_error()) co_return outcome.error();
  co_return listed;
}

Async<std::string> OwnLog::commits_after(Divergence parted, GiveWayFacts own) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  const auto spans = spans_after(parted, std::move(own));
  // The last commits of an old timeline can be in the first WAL file of the next timeline.
  // pg_waldump does not count them there, so with several timelines the count can be too low.
  bool complete = spans.size() <= 1;
  std::uint64_t commits = 0;
  for (const auto& span : spans) {
    auto command = wal_dump(*control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=Transaction").arg("--stats=record");
    const auto outcome = co_await run_program(clock_, command, clock_.now() + 30s);
    if (co_await cancelled()) co_return Error(errc::cancelled, "counting commits");
    complete = complete && outcome.has_value() && outcome->ok();
    // A prepared transaction was promised to its client, too. It has two records once it is committed.
    if (outcome.has_value())
      commits += counted(outcome->output, "Transaction/COMMIT ") +
                 std::max(counted(outcome->output, "Transaction/PREPARE "),
                          counted(outcome->output, "Transaction/COMMIT_PREPARED "));
  }
  if (commits > 0)
    co_return fmt::format(
        "{}{} transaction{}", complete ? "" : "at least ", commits, commits == 1 ? "" : "s");
  co_return std::string(complete ? "" : "the transactions");
}

Async<bool> OwnLog::replayed_end_of_long_transaction(Divergence parted,
                                                     LogPosition checkpoint) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  GiveWayFacts replayed;
  replayed.timeline = timeline_of(*control);
  replayed.history = history_of(replayed.timeline);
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
  const auto record = co_await run_program(clock_, first, clock_.now() + 30s);
  if (record.has_error()) co_return record.error();
  // A checkpoint record has "; xid EPOCH:NUMBER;". NUMBER is the next unused transaction id.
  const std::string_view text = record->output;
  const auto next = number_after(text.substr(std::min(text.find("; xid "), text.size())), ":");

  const auto is_long = [&](std::optional<std::uint32_t> id) {
    // Zero is no transaction. The other ids wrap around.
    return id.value_or(0) != 0 && (!next || static_cast<std::int32_t>(*id - *next) < 0);
  };

  // Our history has a promotion at `parted`. The upstream may have committed what was open then.
  bool late = spans.front().timeline > parted.timeline &&
              (!next || is_long(number_after(text, "oldest running xid ")));
  if (late) {
    auto lists = wal_dump(*control, checkpoint, parted.at);
    lists.arg("--rmgr=Standby");
    const auto read_lists = by_line([&](std::string_view line) {
      if (const auto oldest = number_after(line, " oldestRunningXid ")) late = is_long(oldest);
    });
    const auto outcome = co_await run_program(clock_, lists, clock_.now() + 1h, read_lists);
    if (outcome.has_error()) co_return outcome.error();
    if (late) co_return true;
  }
  const auto read_lines =
      by_line([&](std::string_view line) { late = late || is_long(decided_transaction(line)); });
  const auto readable = joined(spans, control->wal_segment_size);
  for (const auto& span : readable) {
    auto command = wal_dump(*control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=Transaction");
    const auto outcome = co_await run_program(clock_, command, clock_.now() + 1h, read_lines);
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
  GiveWayFacts own;
  own.timeline = timeline_of(*control);
  if (own.timeline <= checkpoint.timeline) co_return false;
  own.history = history_of(own.timeline);
  own.end =
      control->was_in_recovery() ? control->min_recovery_point : checkpoint_record_end(*control);
  auto redo = checkpoint.lsn;
  auto end = own.end;
  const auto read_lines = by_line([&](std::string_view line) {
    if (line.find("desc: CHECKPOINT_") == std::string_view::npos) return;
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
  GiveWayFacts own;
  own.timeline = timeline_of(control);
  own.history = history_of(own.timeline);
  own.end = end;
  const auto spans = joined(spans_after({own.timeline, begin}, own), control.wal_segment_size);
  for (const auto& span : spans) {
    auto command = wal_dump(control, {span.timeline, span.begin}, span.end);
    command.arg("--rmgr=" + types.front().substr(0, types.front().find('/'))).arg("--stats=record");
    const auto outcome = co_await run_program(clock_, command, clock_.now() + 1h);
    if (outcome.has_error()) co_return outcome.error();
    if (!outcome->ok()) co_return true;
    for (const auto& type : types)
      if (counted(outcome->output, type) > 0) co_return true;
  }
  co_return false;
}

}  // namespace spilo::pg
