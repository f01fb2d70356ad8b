#include "wal/timeline_marks.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <set>
#include <tuple>

#include "base/files.hpp"
#include "core/numbers.hpp"
#include "datadir/data_directory.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/log_end.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration archive_patience = 180s;  // PostgreSQL tries again every minute

struct WalFile {
  std::string path;
  std::uint32_t timeline = 0;
  bool history = false;
};

// Lists the segments ("000000010000000000000003") and the history files ("00000002.history").
std::vector<WalFile> list_wal(const std::string& directory) {
  std::vector<WalFile> out;
  for (const auto& name : names_in(directory)) {
    const bool history = name.size() == 16 && name.ends_with(".history");
    if (!history && name.size() != 24) continue;
    if (const auto timeline = exact_number<std::uint32_t>(name.substr(0, 8), 16))
      out.push_back({directory + "/" + name, *timeline, history});
  }
  return out;
}

bool is_mark(const WalFile& file) {
  if (!file.history) return false;
  const auto text = read_file(file.path);
  return text.has_value() && *text == timeline_mark_text;
}

// True for a history file that is empty or has only comments. PostgreSQL deals with all other
// contents itself.
bool says_nothing(const WalFile& file) {
  const auto text = read_file(file.path);
  if (text.has_error()) return false;
  std::size_t at = 0;
  while ((at = text->find_first_not_of(" \t\r\n", at)) != std::string::npos) {
    if ((*text)[at] != '#') return false;
    at = text->find('\n', at);
  }
  return true;
}

Result<void> check_number(const ControlData& control, TimelineId first_free) {
  const auto line = control.reached_timeline();
  if (line >= first_free) return {};
  return Error(
      errc::command_failed,
      fmt::format("PostgreSQL is a primary on timeline {}, but this promotion had to begin "
                  "timeline {} or a later one: another server may use the lower numbers",
                  to_int(line),
                  to_int(first_free)));
}

}  // namespace

Async<void> TimelineMarks::take_lower(TimelineId first_free, TimePoint deadline) {
  ++promotions_;
  clean_ = 0;
  DiskWriter::Files files = [this, first_free] { return marks_below(first_free); };
  auto written = co_await writer_.write(std::move(files), deadline);
  if (written.has_error()) co_return written.error().in("marking a timeline as taken");
  co_return written;
}

Async<void> TimelineMarks::give_back(TimePoint deadline) {
  // If the disk answers late, the next promotion may already need its own marks.
  DiskWriter::Files files = [this, promotion = promotions_] {
    if (promotion == promotions_) remove_topmost();
    return Result<std::vector<NewFile>>(std::vector<NewFile>());
  };
  co_return co_await writer_.write(std::move(files), deadline);
}

void TimelineMarks::clean(pid_t standby) {
  if (clean_ == standby) return;
  clean_ = standby;
  background_.spawn(give_back(TimePoint::max()), "remove the marks of a cancelled promotion");
}

Result<std::vector<NewFile>> TimelineMarks::marks_below(TimelineId first_free) const {
  const auto directory = places_.data_dir() + "/pg_wal";
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) return control.error();
  auto own = to_int(control->reached_timeline());
  if (const auto told = timelines_.told_by(postmaster_.pid())) {
    own = std::max(own, to_int(*told));
  } else {
    // Mark only numbers above the timeline of the newest segment. This is either our own timeline,
    // or a timeline from a promotion that no agent noticed.
    for (const auto& file : list_wal(directory))
      if (!file.history) own = std::max(own, file.timeline);
  }
  std::vector<NewFile> out;
  for (auto number = own + 1; number < to_int(first_free); ++number) {
    auto path = fmt::format("{}/{:08X}.history", directory, number);
    if (!exists(path)) out.push_back({std::move(path), std::string(timeline_mark_text), 0600});
  }
  return out;
}

// When a standby starts, it looks for history files up to the first missing number. The last file
// that it finds counts as the newest timeline. So that file must not be a mark.
void TimelineMarks::remove_topmost() {
  std::set<std::uint32_t> known;
  std::vector<WalFile> marks;
  for (auto& file : list_wal(places_.data_dir() + "/pg_wal")) {
    if (!file.history) continue;
    known.insert(file.timeline);
    if (is_mark(file) || says_nothing(file)) marks.push_back(std::move(file));
  }
  std::ranges::sort(marks, std::ranges::greater(), &WalFile::timeline);
  for (const auto& file : marks) {
    if (known.contains(file.timeline + 1)) continue;
    ::unlink(file.path.c_str());
    known.erase(file.timeline);
  }
}

// A standby fetches the history of each server that it connects to, even if it then can't follow that
// server. At its next start it would not replay the end of its own WAL, or not start at all.
void TimelineMarks::remove_above(TimelineId newest) {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) return;
  newest = std::max({newest, control->timeline, control->min_recovery_timeline});
  for (const auto& file : list_wal(places_.data_dir() + "/pg_wal"))
    if (file.timeline > to_int(newest)) ::unlink(file.path.c_str());
}

TimelineId TimelineMarks::newest() const {
  std::uint32_t out = 0;
  for (const auto& file : list_wal(places_.data_dir() + "/pg_wal"))
    if (!file.history) out = std::max(out, file.timeline);
  return TimelineId{out};
}

bool TimelineMarks::knows_unreached(TimelineId first_free, Lsn end) const {
  const auto own = to_int(newest());
  for (const auto& file : list_wal(places_.data_dir() + "/pg_wal")) {
    if (!file.history || file.timeline <= own || file.timeline >= to_int(first_free)) continue;
    const auto text = read_file(file.path);
    if (text.has_error()) continue;
    const auto history = parse_timeline_history(*text);
    if (!history.empty() && history.back().end != end && !is_mark(file)) return true;
  }
  return false;
}

bool TimelineMarks::knows_abandoned(const std::vector<TimelineEnd>& upstream_history,
                                    TimelineId upstream_timeline) const {
  const auto own = newest();
  for (const auto& file : list_wal(places_.data_dir() + "/pg_wal")) {
    const TimelineId line{file.timeline};
    if (!file.history || line <= own || line >= upstream_timeline || is_mark(file)) continue;
    if (!std::ranges::contains(upstream_history, line, &TimelineEnd::timeline)) return true;
  }
  return false;
}

Async<void> TimelineMarks::complete_newest(TimePoint deadline, bool may_have_gaps) {
  const auto repair = [this, may_have_gaps]() -> Result<DiskWriter::Work> {
    const auto control = read_control_file(places_.data_dir());
    if (control.has_error()) return DiskWriter::Work();
    return first_segment_repair(places_.data_dir(), *control, newest(), may_have_gaps);
  };
  // Usually no page is missing. Then do not wait for earlier writes.
  if (!*repair()) co_return Result<void>{};
  std::function<Result<DiskWriter::Work>()> choose = repair;
  co_return co_await writer_.run(std::move(choose), deadline);
}

TimelineId TimelineMarks::above_standby() const {
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error() || !control->was_in_recovery()) return TimelineId{};
  const auto own = control->reached_timeline();
  const auto told = timelines_.told_by(postmaster_.pid()).value_or(own);
  return TimelineId{to_int(std::max(own, told)) + 1};
}

// Checks the number of the new timeline, because some marks might have been missing. If the number
// is too low, the caller ends the server: no primary is better than two different timelines with
// the same number. PostgreSQL even begins no timeline at all if one of its processes is killed after
// the promotion has removed standby.signal: it then restarts itself as a primary.
//
// PostgreSQL writes the number to the control file before it accepts writes, so this function reads
// that file. A query would need a time limit. If the answer came too late, the agent would end a
// good primary. If the file can't be read, for example because no file descriptor is free, try again
// for a moment.
Async<void> TimelineMarks::check_new(TimelineId first_free) const {
  const auto limit = clock_.now() + 2s;
  auto control = read_control_file(places_.data_dir());
  while (control.has_error() && clock_.now() < limit) {
    const bool slept = co_await sleep_until(clock_, clock_.now() + 10ms);
    if (!slept) break;
    control = read_control_file(places_.data_dir());
  }
  if (control.has_error()) co_return control.error().in("promote: which timeline?");
  co_return check_number(*control, first_free);
}

// The note is not synced to disk. A crash of the machine also ends the server, and then the note is
// not needed.
void TimelineMarks::note_promotion(TimelineId first_free) {
  const auto written =
      write_unsynced(places_.promoting_marker(), fmt::format("{}\n", to_int(first_free)));
  if (written.has_error()) log_.warning("{}", written.error().text());
}

void TimelineMarks::forget_promotion() {
  ::unlink(places_.promoting_marker().c_str());
}

Async<void> TimelineMarks::end_unseen_promotion() {
  // An earlier version of the agent always put the marker beside the data directory.
  const auto before = places_.given_data_dir() + ".promoting";
  const auto marker = exists(places_.promoting_marker()) ? places_.promoting_marker() : before;
  const auto text = read_file(marker);
  if (text.has_error()) co_return Result<void>{};
  const bool runs = postmaster_.live().has_value();
  const auto control = read_control_file(places_.data_dir());
  if (runs && control.has_error()) co_return Result<void>{};  // the next observation tries again
  if (control.has_value()) {
    const auto first_free = first_number<std::uint32_t>(*text);
    const auto numbered = check_number(*control, TimelineId{first_free});
    const bool promoted = runs ? control->state == "in production" : !control->was_in_recovery();
    // A server that is down and was not promoted starts as a standby again.
    if ((runs && !promoted) || (promoted && numbered.has_error())) {
      log_.warning(
          "the previous agent ended during a promotion: {}; ending PostgreSQL",
          promoted ? numbered.error().text() : "the server may become a primary at any time");
      const auto killed = postmaster_.kill_now();
      if (killed.has_error()) co_return killed;
      auto signals = standby_signal(places_.data_dir(), true);
      auto demoted = co_await writer_.write(std::move(signals), clock_.now() + 5s);
      if (demoted.has_error()) co_return demoted;
      remove_topmost();
    }
  }
  std::vector<NewFile> note;
  note.push_back({.path = marker, .content = {}, .removed = true});
  co_return co_await writer_.write(std::move(note), clock_.now() + 1s);
}

void TimelineMarks::keep_history(TimelineId line) {
  if (line <= TimelineId{1}) return;
  const auto path = history_path(places_.data_dir(), line);
  const auto text = read_file(path);
  if (text.has_value()) history_ = NewFile{path, *text, 0600};
  if (text.has_value() || !text.error().is(errc::not_found) || history_.path != path) return;
  log_.warning("{} was deleted, but the replicas need it: writing it again", path);
  // The write waits for earlier ones. If the server has ended by then, its data directory may have been replaced.
  DiskWriter::Files files = [this, file = history_, server = postmaster_.pid()] {
    return postmaster_.pid() == server ? std::vector{file} : std::vector<NewFile>{};
  };
  background_.spawn(writer_.write(std::move(files), clock_.now() + 5s), "write " + path);
}

void TimelineMarks::offer_to_archive(pid_t primary, IsArchived is_archived) {
  if (offered_by_ == primary) return;
  offered_by_ = primary;
  background_.spawn(archive(std::move(is_archived)), "archive the marks");
}

// Archives the marks as PostgreSQL archives its history files, but one at a time, and the highest
// number first. If the archive had a mark without the next higher number, no standby could start
// from the archive.
//
// The archive may already have a history file with that number, from a promotion that no agent
// noticed or from another cluster. Then it does not need the mark, and an archive_command might
// replace that file. Without a restore_command the agent can't look into the archive. So if the
// archive refuses a mark, give up after a while. Otherwise PostgreSQL could not archive any more WAL.
//
// If this work is interrupted, the next observation of the primary starts it again.
Async<void> TimelineMarks::archive(IsArchived is_archived) {
  const auto served_by = postmaster_.pid();
  auto files = list_wal(places_.data_dir() + "/pg_wal");
  std::erase_if(files, [](const WalFile& file) { return !file.history; });
  if (std::ranges::none_of(files, is_mark)) co_return Result<void>{};
  // After a failure, the next observation of this primary calls this function again.
  const auto not_offered = [this](Error why) {
    offered_by_ = 0;
    return why;
  };
  const auto mode = co_await session_.ask("SHOW archive_mode", clock_.now() + 5s);
  if (mode.has_error()) co_return not_offered(mode.error());
  const bool archives = mode->text(0, 0) != "off";
  if (!archives) co_return Result<void>{};
  std::ranges::sort(files, std::ranges::greater(), &WalFile::timeline);
  for (const auto& file : files) {
    const auto slash = file.path.find_last_of('/');
    const auto status = file.path.substr(0, slash) + "/archive_status" + file.path.substr(slash);
    const auto ready = status + ".ready";
    const auto done = status + ".done";
    const bool mark = is_mark(file);
    // A standby notes each history file that it fetches as archived, but the previous primary may not
    // have archived it. Offer such a mark again, unless it would be the archive's highest number.
    // The status file of a mark that the archive has refused is not empty.
    if (const auto noted = read_file(done); mark && noted.has_value() && noted->empty()) {
      bool missing = !co_await is_archived(TimelineId{file.timeline});
      if (missing) missing = co_await is_archived(TimelineId{file.timeline + 1});
      if (postmaster_.pid() != served_by) co_return Result<void>{};
      if (missing) ::unlink(done.c_str());
    }
    const bool offered = !mark || exists(done);
    const bool archived = !offered && co_await is_archived(TimelineId{file.timeline});
    if (postmaster_.pid() != served_by) co_return Result<void>{};
    if (archived) {
      ::unlink(ready.c_str());
      const auto created = write_unsynced(done, "");
      if (created.has_error()) co_return not_offered(created.error());
    } else if (!offered) {
      const auto created = write_unsynced(ready, "");  // PostgreSQL does not sync this file either
      if (created.has_error()) co_return not_offered(created.error());
    }
    // Without a signal, the archiver looks for files only once a minute and after each segment.
    if (exists(ready)) postmaster_.signal(archiver_of(served_by).pid, SIGUSR1);
    const auto limit = clock_.now() + archive_patience;
    Duration pause = 100ms;
    while (exists(ready)) {
      if (mark && clock_.now() >= limit && ::rename(ready.c_str(), done.c_str()) == 0) {
        std::ignore = write_unsynced(done, "refused\n");
        log_.warning(
            "archiving {} did not succeed within {} s and is not tried again. If the archive lacks "
            "this file, set recovery_target_timeline to the number of a later timeline when you "
            "restore an older backup: 'latest' does not find it",
            file.path,
            std::chrono::duration_cast<std::chrono::seconds>(archive_patience).count());
        break;
      }
      const bool slept = co_await sleep_until(clock_, clock_.now() + pause);
      if (!slept || postmaster_.pid() != served_by) co_return Result<void>{};
      pause = std::min<Duration>(pause * 2, 5s);
    }
  }
  co_return Result<void>{};
}

}  // namespace spilo::pg
