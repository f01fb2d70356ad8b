#include "wal/own_log.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string_view>

#include "base/background.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "pg/base/command.hpp"
#include "wal/log_end.hpp"
#include "wal/wal_dump.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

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

Async<ProgramEnd> OwnLog::read_wal(Command command,
                                   Duration limit,
                                   std::function<void(std::string_view)> on_output) const {
  auto outcome = co_await run_program(clock_, command, clock_.now() + limit, on_output);
  if (outcome.has_error() || outcome->ok()) co_return outcome;
  // pg_waldump buffers the records, so its error message can be followed by records.
  auto message = *outcome;
  if (const auto at = message.output.rfind("pg_waldump: "); at != std::string::npos)
    message.output = message.output.substr(at, message.output.find('\n', at) - at);
  log_.warning("could not read this server's WAL ({}): {}", message.how(), message.last_words());
  co_return outcome;
}

Async<WalExtent> OwnLog::position(TimePoint deadline) {
  WalExtent out;
  if (postmaster_.live()) {
    const auto here = co_await session_.ask(
        "SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int, "
        "pg_current_wal_lsn()",
        deadline);
    if (here.has_error()) co_return here.error();
    out.timeline = TimelineId{first_number<std::uint32_t>(here->text(0, 0))};
    out.end = parse_lsn(here->text(0, 1)).value_or(Lsn{});
  } else {
    const auto control = read_control_file(places_.data_dir());
    if (control.has_error()) co_return control.error();
    if (!control->shut_down())
      co_return Error(errc::command_failed, "PostgreSQL did not shut down in order");
    out.timeline = control->timeline;
    out.end = checkpoint_record_end(*control);
  }
  out.history = read_history(places_.data_dir(), out.timeline);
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
  auto command = wal_dump(control, {control.reached_timeline(), control.redo});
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
  const auto timeline = to_int(control.reached_timeline());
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

Async<Lsn> OwnLog::find_damage(LogPosition start, Lsn end, TimePoint deadline) const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  auto command = wal_dump(*control, start, end);
  command.arg("--quiet");
  const auto outcome = co_await run_program(clock_, command, deadline);
  if (outcome.has_error()) co_return outcome.error();
  // pg_waldump reports a damaged first record like an incomplete one, which ends with a full page.
  if (outcome->output.contains("could not find a valid record"))
    co_return to_int(end) % control->wal_block_size == 0 ? Lsn{} : start.lsn;
  constexpr std::string_view mark = "error in WAL record at ";
  const auto found = outcome->output.find(mark);
  if (found == std::string::npos) co_return Lsn{};
  const auto rest = outcome->output.substr(found + mark.size());
  co_return std::max(start.lsn, parse_lsn(rest.substr(0, rest.find(':'))).value_or(Lsn{}));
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
  if (!complete->has_value()) co_return true;
  // A standby's position does not include the record. If it is large, is_older() would take the data
  // for a backup.
  constexpr std::uint64_t large = 1024 * 1024;
  const auto begin = to_int(**complete);
  co_return begin / size < to_int(end) / size || begin + large < to_int(end);
}

Async<bool> OwnLog::needs_primary(ControlData control, TimePoint deadline) const {
  // A shutdown checkpoint has a complete list. Its record is at its own redo position.
  if (control.redo == control.checkpoint) co_return false;
  auto command = wal_dump(control, {control.reached_timeline(), control.redo});
  command.arg("--rmgr=Standby");
  bool listed = false;
  bool complete = false;
  const auto read_lines = by_line([&](std::string_view line) {
    if (!line.contains("RUNNING_XACTS")) return;
    listed = true;
    // "subxid ovf" or "subxid overflowed", depending on the version
    complete = complete || !line.contains("subxid ov");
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

Async<std::string> OwnLog::commits_after(Divergence parted, WalExtent own) const {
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
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "counting commits");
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

}  // namespace spilo::pg
