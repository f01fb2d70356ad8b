#include "rejoin/rewinder.hpp"

#include <fmt/format.h>

#include <chrono>
#include <cstdio>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/answer_due.hpp"
#include "base/files.hpp"
#include "base/warn_of.hpp"
#include "copy/copier.hpp"
#include "core/numbers.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/writers.hpp"
#include "rejoin/rewind_source.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration rewind_limit = std::chrono::hours(6);

// True for options that users can't set. With them pg_rewind would not repair this data directory,
// or not completely, and the agent would still consider it complete.
bool rewind_refuses(std::string_view name) {
  for (const char* taken : {"target-pgdata",
                            "source-pgdata",
                            "source-server",
                            "dry-run",
                            "no-sync",
                            "no-ensure-shutdown",
                            "restore-target-wal",
                            "config-file",
                            "write-recovery-conf",
                            "version",
                            "help"})
    if (name == taken) return true;
  return false;
}

// pg_rewind also copies the source's list of files that wait for the archive. The source archives them
// itself. An archive that refuses a second copy would block this server's archiver for ever.
void mark_archived(const std::string& data_dir) {
  constexpr std::string_view ready = ".ready";
  const auto status = data_dir + "/pg_wal/archive_status/";
  for (const auto& name : names_in(status)) {
    if (!name.ends_with(ready)) continue;
    const auto path = status + name.substr(0, name.size() - ready.size());
    std::rename((path + ".ready").c_str(), (path + ".done").c_str());
  }
  // The source archives its marks one at a time, so the later ones have no status file yet.
  for (const auto& name : names_in(data_dir + "/pg_wal"))
    if (name.size() == 16 && name.ends_with(".history"))
      std::ignore = write_unsynced(status + name + ".done", "");
}

// Reads "0/3000060 on timeline 1" after `mark` in the output of pg_rewind.
std::optional<LogPosition> position_after(std::string_view output, std::string_view mark) {
  constexpr std::string_view middle = " on timeline ";
  const auto begin = output.find(mark);
  if (begin == std::string_view::npos) return std::nullopt;
  output.remove_prefix(begin + mark.size());
  const auto end = output.find(middle);
  const auto lsn = parse_lsn(output.substr(0, end));
  if (end == std::string_view::npos || !lsn) return std::nullopt;
  const auto timeline = first_number<std::uint32_t>(output.substr(end + middle.size()));
  return LogPosition{TimelineId{timeline}, *lsn};
}

}  // namespace

Async<void> Rewinder::rewind(ha::Task task, bool* needs_copy) {
  const auto& upstream = task.upstream;
  const auto possible = data_.may_rewind();
  if (possible.has_error()) co_return possible.error();
  const auto readable = co_await others_.has_no_sockets(upstream);
  if (readable.has_error()) co_return readable.error();
  say_("waiting for the first checkpoint of " + upstream.name.str());
  auto ready = co_await others_.wait_for_checkpoint_on(upstream, clock_.now() + 60s);
  if (ready.has_error()) co_return ready.error();
  // Write the configuration first, because pg_rewind reads restore_command from it.
  std::optional<Following> none;
  auto written = co_await configuration_.write_beside(none, TimePoint::max());
  if (written.has_error()) co_return written.error();

  // This task may have begun right after the failover, before the other standbys streamed again.
  if (task.only_copy && !upstream.remote) {
    const auto source = others_.params_for(upstream, options_.superuser);
    auto members = read_cluster_memory(options_).members;
    members.erase(upstream.name);
    if (!members.empty() && co_await has_complete_standby(clock_, source, members))
      task.only_copy = false;
  }

  const auto mode_of_check = task.only_copy ? Mode::list_files : Mode::dry;
  auto listed = co_await run(upstream, mode_of_check);
  if (listed.has_error()) co_return listed.error().in("pg_rewind would fail");
  const auto leaves = co_await why_hints_may_remain(*listed);
  if (leaves.has_error())
    co_return leaves.error().in("reading the WAL that pg_rewind would remove");
  if (needs_copy != nullptr) *needs_copy = !leaves->empty();
  if (!leaves->empty())
    co_return Error(
        errc::command_failed,
        fmt::format(
            "this node needs a new copy (`spiloctl reinit`): {}, and pg_rewind can't undo that",
            *leaves));
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "pg_rewind");
  // An earlier agent might have kept copies of files before its own pg_rewind. Remove them now. If
  // they were put back later, they would undo the new pg_rewind.
  end_writers_of(places_.data_dir());
  const auto cleared = co_await rewind_undo_.remove();
  if (cleared.has_error()) co_return cleared.error();
  bool kept = false;
  Lsn begin{};
  if (task.only_copy) {
    const auto state = co_await others_.ask(upstream, answer_due(clock_, options_, 5s), false);
    if (state.has_error()) co_return state.error();
    begin = state->flush;
    const auto done = co_await rewind_undo_.keep(std::move(*listed));
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "pg_rewind");
    kept = done.has_value() && *done;
  }
  auto marked = data_.mark_rewinding(true);
  if (marked.has_error()) co_return marked.error();
  auto done = co_await run(upstream, Mode::real);
  const auto remade = places_.make();  // pg_rewind removes what its source does not have
  if (done.has_error()) co_return done.error();
  if (remade.has_error()) co_return remade.error();
  // pg_rewind removes WAL that its source does not have. If that includes the WAL with which
  // recovery begins, the server would wait for it for ever.
  const auto gap = gap_after_rewind(places_.data_dir());
  if (gap && !configuration_.restores()) {
    const auto removed = co_await upstream_log_.has_removed(upstream, *gap);
    if (removed.has_value() && *removed)
      co_return Error(
          errc::command_failed,
          fmt::format("{} has removed the WAL from {} on, which recovery needs after pg_rewind",
                      upstream.name.str(),
                      to_text(*gap)));
  }
  if (kept) {
    co_await upstream_log_.flush_needed(upstream);
    const auto fetched = co_await upstream_log_.fetch_since(upstream, begin);
    if (fetched.has_error()) co_return fetched.error();
  }
  // With `always` a standby archives all its WAL itself.
  const auto mode = co_await configuration_.in_files("archive_mode");
  if (mode.has_value() && *mode == "on") mark_archived(places_.data_dir());
  auto unmarked = data_.mark_rewinding(false);
  if (unmarked.has_error()) co_return unmarked;
  if (!kept) {
    co_await upstream_log_.flush_needed(upstream);
    co_return unmarked;
  }
  const auto removed = co_await rewind_undo_.remove();
  warn_of(log_, removed);
  co_return unmarked;
}

// A query marks each row that it reads with the outcome of the row's transaction (hint bits). A standby
// writes no WAL for this. So pg_rewind restores such a page only if it was also changed after the last
// common checkpoint. On older pages the rows of a lost commit would stay visible. The same applies to a
// primary that has run without checksums and without wal_log_hints.
Async<std::string> Rewinder::why_hints_may_remain(std::string_view dry_run) {
  const auto parted = position_after(dry_run, "servers diverged at WAL location ");
  const auto checkpoint = position_after(dry_run, "rewinding from last common checkpoint at ");
  if (!parted || !checkpoint) co_return std::string();  // there is nothing to rewind
  const Divergence divergence{parted->timeline, parted->lsn};
  const auto unlogged = co_await own_log_.may_have_unlogged_hints(divergence);
  if (unlogged.has_error()) co_return unlogged.error();
  if (*unlogged)
    co_return std::string("this server may have changed pages while wal_log_hints was off");
  const auto late = co_await own_log_.replayed_end_of_long_transaction(divergence, *checkpoint);
  if (late.has_error()) co_return late.error();
  if (*late)
    co_return std::string("a long transaction may have another outcome here than on the upstream");
  const auto dead = co_await own_log_.may_have_dead_index_entries(divergence, *checkpoint);
  if (dead.has_error()) co_return dead.error();
  co_return std::string(*dead ? "its indexes may hide rows that a lost commit has changed" : "");
}

Async<std::string> Rewinder::run(ha::Upstream upstream, Mode mode) {
  const bool dry = mode != Mode::real;
  Command command(programs_.path("pg_rewind"));
  command.arg("-D").arg(places_.data_dir()).arg("--progress");
  auto source = others_.params_for(upstream, others_.rewind_account());
  // The planner overestimates pg_rewind's query for the list of files. To compile that query would
  // take a third of a second.
  source.set("options", *source.find("options") + " -c jit=off");
  const auto conninfo = others_.conninfo_for(command, source);
  if (conninfo.has_error()) co_return conninfo.error();
  command.arg("--source-server=" + *conninfo);
  if (dry) command.arg("--dry-run");
  if (mode == Mode::list_files) command.arg("--debug");
  if (configuration_.restores() &&
      (programs_.major() >= 15 ||
       without_links(configuration_.directory()) == places_.data_dir())) {
    command.arg("--restore-target-wal");
    // Paths in restore_command are relative to the data directory, but pg_rewind does not go there.
    // A program that uses the library may have configured paths relative to its own directory.
    const auto& program = command.argv[0];
    if (options_.data_dir.starts_with('/') && (program.starts_with('/') || !program.contains('/')))
      command.working_directory = places_.data_dir();
    if (programs_.major() >= 15) command.arg("--config-file=" + configuration_.path());
  }
  for (const auto& [name, value] : options_.rewind_options) {
    if (rewind_refuses(name)) {
      if (dry)
        log_.warning("postgresql.rewind.{} is not used: libspilo sets this option itself", name);
      continue;
    }
    command.arg(value.empty() ? "--" + name : fmt::format("--{}={}", name, value));
  }
  command.env("LC_ALL", "C");
  const std::string what = dry ? "checking whether pg_rewind can work" : "pg_rewind";
  say_(what);
  Patience patience(clock_, stall_limit, stall_limit, rewind_limit);
  std::string output;
  bool copies = false;
  const auto show = [this, &what, &patience, &output, &copies](std::string_view piece) {
    patience.heard(piece);
    output.append(piece);
    copies = copies || piece.contains("%) copied");
    // The output has lines like "123456/654321 kB (18%) copied".
    const auto percent = piece.rfind("%)");
    const auto open = percent == std::string_view::npos ? percent : piece.rfind('(', percent);
    if (open != std::string_view::npos)
      say_(fmt::format("{}: {}", what, piece.substr(open + 1, percent - open)));
  };
  const std::function<void(std::string_view)> on_output = show;

  // After its plan, a dry run fetches all data that the real run fetches, including all WAL of the
  // source. That shows only whether the files can be read, which one query tells sooner.
  bool plan_suffices = false;
  if (dry) plan_suffices = co_await has_only_readable_files(clock_, source);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "pg_rewind");
  const auto is_enough = [&] { return plan_suffices && copies; };
  const auto next_look = [&] {
    return plan_suffices ? std::min<TimePoint>(patience.deadline(), clock_.now() + 50ms)
                         : patience.deadline();
  };
  const auto ask = [&](pid_t program) {
    if (is_enough()) return clock_.now();
    return clock_.now() < patience.deadline() ? next_look() : patience.more_time(program);
  };
  const std::function<TimePoint(pid_t)> more_time = ask;
  const auto limit = next_look();
  const auto outcome = co_await run_program(clock_, command, limit, on_output, more_time);
  if (outcome.has_error() && outcome.error().is(errc::timed_out) && is_enough()) co_return output;
  if (outcome.has_error()) co_return outcome.error();
  if (!outcome->ok())
    co_return Error(errc::command_failed,
                    fmt::format("pg_rewind from {}{} ended with {}: {}{}",
                                upstream.name.str(),
                                dry ? " (dry run)" : "",
                                outcome->how(),
                                outcome->last_words(),
                                unreadable_file_cure(outcome->output, upstream)));
  co_return output;
}

}  // namespace spilo::pg
