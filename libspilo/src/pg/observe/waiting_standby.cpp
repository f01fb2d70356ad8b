// Recognises a standby that accepts no connections before it gets more WAL from a primary.
//
// Such a server tells nothing about itself. But if its startup process sleeps on the last segment of
// the log, it has replayed all WAL on disk. A process that waits there for a slow or hung archive
// counts as sleeping. The WAL files show where the log ends.
#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/conninfo.hpp"
#include "base/files.hpp"
#include "core/numbers.hpp"
#include "observe/observer.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/log_end.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The name of a WAL segment begins with its timeline.
constexpr std::size_t timeline_digits = 8;
constexpr std::size_t name_length = 24;

// What /proc tells about the startup process while it sleeps: its title and the numbers of its
// context switches. So if the text is the same later, the process has slept all the time.
// Empty: it works, or waits for its disk or for restore_command.
std::string sleep_of_startup_process(pid_t postmaster) {
  const auto process = startup_process_of(postmaster);
  if (process.pid == 0) return {};
  const auto status = read_file(fmt::format("/proc/{}/status", process.pid));
  const bool sleeps = process_state(process.pid) == 'S' && children_of(process.pid).empty();
  if (!sleeps || status.has_error()) return {};
  // Skip the earlier lines: SigQ counts the pending signals of all processes of this user.
  const auto switches = status->find("voluntary_ctxt_switches");
  return process.title + '\n' + status->substr(switches == std::string::npos ? 0 : switches);
}

// Returns the title of the startup process if the process does nothing, else an empty text. Every
// few seconds it wakes for a moment, to look for more WAL, so look up to three times.
boost::asio::awaitable<std::string> sleeping_startup_process(Clock& clock, pid_t postmaster) {
  for (int looks = 0; looks < 3; ++looks) {
    const auto sleep = sleep_of_startup_process(postmaster);
    if (!co_await sleep_until(clock, clock.now() + 50ms)) break;
    if (!sleep.empty() && sleep_of_startup_process(postmaster) == sleep)
      co_return sleep.substr(0, sleep.find('\n'));
  }
  co_return std::string();
}

// Whether the startup process has not reached the last segment of the log yet. It also sleeps while
// recovery_min_apply_delay holds it back, and while another process writes the page that it needs.
// `title` ends with the segment that it replays, unless update_process_title is off.
bool is_on_earlier_segment(std::string_view title, Lsn end, std::uint64_t segment_size) {
  const auto name = title.substr(title.rfind(' ') + 1);
  return name.size() == name_length && end != Lsn{} &&
         name.substr(timeline_digits) < segment_with(Lsn{to_int(end) - 1}, segment_size);
}

// Returns the timeline of the segment that the startup process with this title reads. Zero: unknown.
TimelineId timeline_in_title(std::string_view title) {
  constexpr std::string_view mark = " recovering ";
  const auto at = title.rfind(mark);
  if (at == std::string_view::npos) return {};
  const auto name = title.substr(at + mark.size());
  if (name.size() != name_length) return {};
  return TimelineId{first_number<std::uint32_t>(name.substr(0, timeline_digits), 16)};
}

// Whether a call of restore_command has run for so long that a promotion would end it.
bool waits_for_archive(pid_t startup_process, TimePoint now) {
  const auto shells = children_of(startup_process);
  return !shells.empty() && start_of(shells.front()) < now - 30s;
}

// Whether the postmaster is ending its processes after the crash of one. A startup process that calls
// restore_command at that moment misses its SIGQUIT, and sleeps until the postmaster kills it 5 s later.
bool cleans_up_after_crash(const PostmasterFile& file) {
  return file.status == "ready" && checkpointer_of(file.pid).pid == 0;
}

}  // namespace

Async<void> Observer::look_for_wait(NodeView* view, TimePoint deadline) {
  // The server of recover_restored() needs no primary. It may sleep until a checkpoint is complete.
  if (session_.is_private()) co_return Result<void>{};
  const auto before = read_postmaster_file(options_.data_dir);
  auto title = co_await sleeping_startup_process(clock_, view->postmaster_pid);
  bool call_hangs = false;
  // At the end of a slow archive the process never sleeps between its calls of restore_command.
  if (title.empty()) {
    const auto startup = startup_process_of(view->postmaster_pid);
    if (startup.pid == 0) co_return Result<void>{};
    // Constant WAL also keeps the process awake. The control file may then have an older timeline, and
    // the leader would take this standby for a diverged one.
    if (has_streaming_receiver(view->postmaster_pid))
      view->timeline = std::max(view->timeline, timeline_in_title(startup.title));
    call_hangs = waits_for_archive(startup.pid, clock_.now());
    if (archive_calls_.asks_again(startup.pid) || call_hangs) title = startup.title;
  }

  const auto after = read_postmaster_file(options_.data_dir);
  // The server may have begun to accept connections meanwhile.
  const bool goes_on = before && after && before->status == after->status;
  if (title.empty() || !goes_on || cleans_up_after_crash(*after)) co_return Result<void>{};

  auto control = read_control_file(options_.data_dir);
  if (control.has_error()) co_return control.error();
  // The control file may have an older timeline than the WAL.
  auto& line = control->min_recovery_timeline;
  line = std::max(line, control->timeline);

  auto near = log_end(options_.data_dir, *control);
  // If a timeline ends with its segment, the next one has only the following segment.
  const auto newest = [&] {
    return std::max(timelines_.of_wal(line, near), timelines_.of_wal(line, Lsn{to_int(near) + 1}));
  };
  for (auto next = newest(); next != line; next = newest()) {
    line = next;
    near = log_end(options_.data_dir, *control);
  }

  const auto end = co_await own_log_.last_record_end(*control, near, deadline);
  if (end.has_error()) co_return end.error();
  // If pg_wal has a gap, the server waits there and never reaches the last segment.
  const bool earlier = *end && is_on_earlier_segment(title, **end, control->wal_segment_size);
  if (earlier && !gap_before_start(options_.data_dir)) co_return Result<void>{};

  // Before its data are consistent, PostgreSQL would end instead of being promoted.
  const bool consistent = control->backup_start == Lsn{} && *end >= control->min_recovery_point;
  const bool can_lead = *end && !earlier && consistent;
  // A restored backup may need each segment from a slow archive. The rules must not restart it.
  if (call_hangs && !can_lead) co_return Result<void>{};
  view->waits_for_primary = true;
  conninfo_ = configuration_.last_conninfo();
  view->upstream = host_and_port(conninfo_);
  if (!can_lead) co_return Result<void>{};

  view->received = replay_end_.record_end = **end;
  // A standby that streams can confirm more WAL than `received`, such as a part of the next record.
  // The leader must not take this standby for another server.
  view->streaming = has_streaming_receiver(view->postmaster_pid);
  replay_end_.log_end = near;
  view->timeline = replay_end_.timeline = line;
  view->history = timelines_.history(line);
  timelines_.note(*view);
  co_return Result<void>{};
}

// The replay can hold a lock on a system catalogue, because the primary was running, for example,
// VACUUM FULL of pg_class. Then each new session waits. If the primary is lost, only a promotion ends
// this lock. So a standby without answers can be promoted if its log has not grown since the last
// observation.
Async<void> Observer::look_for_lock(NodeView* view, PostmasterFile file, TimePoint deadline) {
  if (process_state(file.pid) != 'S') co_return Result<void>{};  // the postmaster may be frozen
  session_.wait_for_login(file);
  NodeView waiting = *view;
  const auto looked = co_await look_for_wait(&waiting, deadline);
  if (looked.has_error() || waiting.received == Lsn{}) co_return looked;
  if (std::exchange(end_when_silent_, waiting.received) != waiting.received) co_return looked;

  *view = std::move(waiting);
  view->process = NodeView::Process::starting;
  view->server_version = programs_.major() * 10'000;  // the server has finished its start

  // PostgreSQL connects to its primary again only after the replay. If a query holds up the replay,
  // perhaps for hours, no commit can wait for this standby meanwhile.
  if (!view->streaming && dynamic_.synchronous_mode && !options_.nosync)
    blocked_replay_.end_sessions_unasked(file.pid);
  co_return Result<void>{};
}

}  // namespace spilo::pg
