#include "archive/archive.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>

#include "base/answer_due.hpp"
#include "base/background.hpp"
#include "base/warn_of.hpp"
#include "pg/base/command.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/restore_calls.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

TimelineId after(TimelineId timeline) {
  return TimelineId{to_int(timeline) + 1};
}

}  // namespace

// Opens a copy of a file in the WAL archive. Read only the part that you need, because a segment can
// have 1 GB. errc::timed_out: the archive does not answer within `limit`. errc::not_found: any other
// failure, because restore_command does not tell it from a missing file.
Async<std::unique_ptr<std::istream>> Archive::open(std::string file, Duration limit) {
  const auto place = "pg_wal/spilo." + file;
  const auto path = options_.data_dir + "/" + place;
  ::unlink(path.c_str());

  Command command("/bin/sh");
  command.arg("-c").arg(archive_command_for(configuration_.restore_command(), file, place));
  command.working_directory = options_.data_dir;
  command.is_server = true;

  const auto outcome = co_await run_program(clock_, command, clock_.now() + limit);
  hangs_ = outcome.has_error() && outcome.error().is(errc::timed_out);
  std::unique_ptr<std::istream> found = std::make_unique<std::ifstream>(path, std::ios::binary);
  ::unlink(path.c_str());
  if (hangs_) co_return script_failure(log_, "restore_command for " + file, outcome);
  if (outcome.has_error() || !outcome->ok() || found->fail())
    co_return Error(errc::not_found, file);
  co_return std::move(found);
}

Async<std::string> Archive::history_of(TimelineId timeline, Duration limit) {
  const auto name = fmt::format("{:08X}.history", to_int(timeline));
  const auto file = co_await open(name, limit);
  if (file.has_error()) co_return file.error();
  std::string history = (std::ostringstream() << (*file)->rdbuf()).str();
  co_return history;
}

boost::asio::awaitable<bool> Archive::has_timeline(TimelineId timeline, Duration limit) {
  const auto history = co_await history_of(timeline, limit);
  co_return history.has_value();
}

// Asks for the history of `timeline`. True: the archive has answered, with or without that file.
boost::asio::awaitable<bool> Archive::answers_for(TimelineId timeline) {
  const auto history = co_await history_of(timeline, question_limit);
  co_return history.has_value() || history.error().is(errc::not_found);
}

// Returns the number and the history of the archive's newest timeline. Like PostgreSQL, looks only up
// to the first missing number. Empty: the archive lacks `first`. An error: it does not answer.
Async<std::string> Archive::newest_history(TimelineId first) {
  std::string newest;
  for (auto line = first;; line = after(line)) {
    const auto history = co_await history_of(line, question_limit);
    if (history.has_error() && history.error().is(errc::not_found)) co_return newest;
    if (history.has_error()) co_return history.error();
    newest = fmt::format("{:08X}\n{}", to_int(line), *history);
  }
}

// Ends the limit of limited_restore_command() if the archive's newest timeline is no longer the foreign
// one. A running standby refuses a timeline that does not continue its WAL. True: the limit has ended.
boost::asio::awaitable<bool> Archive::unhide_timelines(TimelineId hidden, TimelineId own) {
  const auto path = fmt::format("{}/{}", options_.data_dir, foreign_history_file);
  const auto foreign = read_file(path);
  if (foreign.has_error()) co_return foreign.error().is(errc::not_found);
  if (foreign->empty()) co_return false;

  const auto newest = co_await newest_history(std::max(hidden, own));
  if (co_await is_cancelled()) co_return false;
  if (newest.has_error()) co_return false;

  // The timeline is not foreign if this server has since streamed it.
  const auto ours = read_file(history_path(options_.data_dir, own));
  const bool is_ours = ours.has_value() && *newest == fmt::format("{:08X}\n{}", to_int(own), *ours);
  const bool is_foreign = *newest == *foreign && !is_ours;
  // If the limit hides this server's own timeline, the server needs no history file from the archive.
  // An operator may have removed that file together with the foreign ones.
  if (is_foreign || (newest->empty() && own < hidden)) co_return false;
  co_return ::unlink(path.c_str()) == 0;
}

// Returns the first timeline in the WAL archive that this cluster has not begun. Zero: none is known.
boost::asio::awaitable<TimelineId> Archive::foreign_timeline(ha::Task task) {
  if (task.newest_timeline != TimelineId{} && !co_await has_timeline(after(task.newest_timeline)))
    co_return TimelineId{};
  // The upstream may have begun a timeline that the agent has not seen in the store.
  std::vector<ha::Upstream> sources{task.upstream};
  // The leader of a standby cluster may not have reached the external server's timeline yet. But if the
  // store shows a newest timeline, this site is not demoted yet. The external server's timeline may then
  // lack commits of this server.
  const auto& outside = dynamic_.standby_cluster;
  const bool demoted = outside && task.newest_timeline == TimelineId{};
  if (demoted && !outside->host.empty() && !task.upstream.remote && !task.upstream.conn_url.empty())
    sources.push_back(
        {.name = NodeName(outside->host), .conn_url = outside->conninfo(), .remote = true});
  for (const auto& source : sources) {
    if (source.conn_url.empty()) continue;
    const auto state = co_await others_.ask(source, answer_due(clock_, options_), false);
    if (state.has_value() && state->timeline > task.newest_timeline) {
      task.newest_timeline = state->timeline;
      if (!co_await has_timeline(after(task.newest_timeline))) co_return TimelineId{};
    }
  }
  co_return task.newest_timeline == TimelineId{} ? TimelineId{} : after(task.newest_timeline);
}

// Lets this standby find the newest timeline of its cluster in the WAL archive, but no newer one: see
// restore_command_for_standby(). Also writes the upstream's history for without_left_segments(), because
// PostgreSQL reads the archive before it fetches this history.
boost::asio::awaitable<void> Archive::hide_new_timelines(ha::Task task) {
  if (!configuration_.restores()) co_return;
  const auto control = read_control_file(options_.data_dir);
  const auto own = control.has_value() ? control->reached_timeline() : TimelineId{};
  auto newest = task.newest_timeline;
  std::vector<TimelineEnd> history;
  bool silent = false;
  if (newest != own && !task.upstream.conn_url.empty()) {
    // The store also counts a number that is only reserved. Another cluster may use that number.
    const auto state = co_await others_.ask(task.upstream, answer_due(clock_, options_));
    silent = state.has_error();
    if (!silent) {
      newest = state->timeline;
      history = state->history;
    }
  }

  // PostgreSQL looks for history files only up to the first missing number, and chooses the timeline before
  // that number. That timeline might be another cluster's. A new primary archives its marks only after its own history.
  if (newest != TimelineId{} && (newest < own || hangs_)) newest = own;
  // Timeline 1 has no history file.
  auto line = after(std::max(own, TimelineId{1}));
  // Without an upstream nothing tells which timelines before a gap are ours. So check only the newest one.
  if (task.upstream.conn_url.empty() || task.upstream.remote) line = std::max(line, newest);
  for (; line <= newest; line = after(line)) {
    const bool archived = co_await has_timeline(line);
    if (co_await is_cancelled()) co_return;
    if (archived) continue;
    newest = own;
    // Follow the upstream's history up to the gap. The archive may have WAL of our timeline that the upstream has given up.
    for (const auto& earlier : history)
      if (earlier.timeline < line) newest = std::max(newest, earlier.timeline);
    break;
  }

  std::vector<NewFile> files;
  auto& next = files.emplace_back();
  next.path = fmt::format("{}/{}", options_.data_dir, next_timeline_file);
  next.content = fmt::format("{:08X}", to_int(after(newest)));

  // An external server may go on in the archive while this cluster can't reach it. So hide nothing.
  next.removed = newest == TimelineId{} || task.upstream.remote;
  if (task.upstream.remote) history.clear();
  // Keep the history of a member that does not answer: PostgreSQL may connect to that member at any time.
  if (!silent || task.upstream.remote) files.push_back(upstream_history_file(history));

  const auto written = co_await writer_.write(std::move(files), clock_.now() + 5s);
  warn_of(log_, written);
}

// Returns the lowest number from `first` on that a new timeline can have. PostgreSQL also skips the
// numbers that it finds in the archive, but not if they are hidden from this standby.
boost::asio::awaitable<TimelineId> Archive::free_timeline(TimelineId first,
                                                          std::optional<NodeView> last) {
  const bool hidden =
      configuration_.restores() &&
      (!last || first_hidden_by(last->restore_command) != TimelineId{} || puts_own_wal_first() ||
       !last->restore_command.ends_with(checked_restore_command(configuration_.restore_command())));
  // PostgreSQL asks the archive less often if timelines are hidden. So this question does not make a
  // promotion slower. If the archive hangs, the promotion must not wait for long.
  if (!hidden || first == TimelineId{}) co_return first;

  // The other site has often used this number, and its archive may be slow.
  const Duration limit = configuration_.keeps_site_restore_command() && !hangs_ ? 10s : 3s;
  while (co_await has_timeline(first, limit)) first = after(first);
  co_return first;
}

// Hides the archive's newer timelines if the task asks for that, and shows them otherwise. PostgreSQL
// chooses the newest timeline at its start, and again after the crash of a backend. It then drops the WAL
// that this timeline lacks. A standby that streams gets the history files from its upstream instead.
Result<void> Archive::put_own_wal_first(const ha::Task& task) {
  // A backup may need the newer timelines for its start.
  if (!task.own_wal_first || exists(options_.data_dir + "/backup_label")) {
    show_timelines();
    return {};
  }
  return write_unsynced(own_wal_first_path(), fmt::format("{:08X}", to_int(marks_.newest())));
}

std::string Archive::own_wal_first_path() const {
  return fmt::format("{}/{}", options_.data_dir, own_wal_first_file);
}

bool Archive::puts_own_wal_first() const {
  return exists(own_wal_first_path());
}

void Archive::show_timelines() {
  ::unlink(own_wal_first_path().c_str());
}

// Returns the position at which the archive's newest timeline has left the timeline `own`. Zero: it does
// not descend from `own`. No value: the archive has no newer timeline, or does not answer.
boost::asio::awaitable<std::optional<Lsn>> Archive::end_of(TimelineId own) {
  const auto newest = co_await newest_history(after(own));
  if (newest.has_error()) co_return std::nullopt;
  const auto history = parse_timeline_history(newest->substr(newest->find('\n') + 1));
  // The mark of a skipped number has the position 0/1. If it is the last file, the next call has failed.
  if (history.empty() || history.back().end == Lsn{1}) co_return std::nullopt;
  const auto line = std::ranges::find(history, own, &TimelineEnd::timeline);
  co_return line == history.end() ? Lsn{} : line->end;
}

// For the leader of a demoted site that can't follow the external server. Lets this leader restore the
// archive's newest timeline only if that timeline has all WAL of this leader.
boost::asio::awaitable<void> Archive::keep_site_commits(ha::Task task, NodeView view) {
  // pg_wal may already have the history file. After a checkpoint, PostgreSQL refuses that timeline.
  checkpoints_.start("checkpoint for the commits of this site");
  if (!view.problem.empty()) co_return;
  const auto end = co_await end_of(view.timeline);
  if (end && *end >= view.replayed) {
    if (!view.replays) show_timelines();
  } else if (const auto hidden = put_own_wal_first(task); hidden.has_error()) {
    log_.warning("{}", hidden.error().text());
  }
}

// An earlier power failure may have lost status files of earlier timelines, so marks their segments, too.
boost::asio::awaitable<void> Archive::mark_segments(LogPosition end, std::uint64_t segment_size) {
  std::vector<LogPosition> ends{end};
  for (const auto& line : read_history(options_.data_dir, end.timeline))
    ends.push_back(LogPosition{line.timeline, line.end});
  for (const auto& one : ends) {
    const auto marked = co_await unarchived_wal_.restore_status_files(one, segment_size);
    if (marked.has_error())
      log_.warning(
          "some WAL of this server's time as the primary may be missing in the archive: {}",
          marked.error().text());
  }
}

// Ends the effect of put_own_wal_first() if the server has left that timeline, or needs more WAL to start.
void Archive::end_own_wal_first(const NodeView& view) {
  if (!view.running() && !view.waits_for_primary) return;
  const auto kept = read_file(own_wal_first_path());
  if (kept.has_value() &&
      (view.waits_for_primary || *kept < fmt::format("{:08X}", to_int(view.timeline))))
    show_timelines();
}

// Returns the file in which without_left_segments() finds the upstream's history.
NewFile Archive::upstream_history_file(const std::vector<TimelineEnd>& history) const {
  NewFile file;
  file.path = options_.data_dir + "/" + upstream_history_path;
  for (const auto& earlier : history)
    file.content += fmt::format("{}\t{}\n", to_int(earlier.timeline), spilo::to_text(earlier.end));
  file.removed = history.empty();
  return file;
}

// Ends a call of restore_command that takes longer than `limit`.
bool Archive::end_slow_restore(pid_t startup, Duration limit) {
  const bool ended = end_long_restore(startup, limit, clock_.now());
  if (ended) log_.warning("the WAL archive does not answer: ending restore_command");
  return ended;
}

void Archive::warn_of_unchecked_restore(const NodeView& view) {
  const bool unchecked = !view.restore_command.empty() && !configuration_.restores() &&
                         !is_checked(view.restore_command);
  if (unchecked && !std::exchange(told_unchecked_restore_, true))
    log_.warning(
        "restore_command is set outside the agent's configuration, so the agent can't check the "
        "files that it returns. An incomplete WAL segment can then lose commits in a failover. "
        "Move the setting to postgresql.recovery_conf");
}

}  // namespace spilo::pg
