#include "wal/timelines.hpp"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <chrono>

#include "base/files.hpp"
#include "core/numbers.hpp"
#include "model/codec.hpp"
#include "pg/wal/history_file.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {

namespace {

// The time of the last write to a file, in the format of the key `history`. Empty: unknown.
std::string written_at(const std::string& path) {
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0) return {};
  const auto since = std::chrono::seconds(info.st_mtim.tv_sec) +
                     std::chrono::milliseconds(info.st_mtim.tv_nsec / 1'000'000);
  return codec::dump_wall_time(WallTime(since));
}

// Whether pg_wal can be read, and has no segment and no history file of a timeline after `line`.
bool has_nothing_after(const std::string& data_dir, TimelineId line) {
  const auto names = names_in(data_dir + "/pg_wal");
  return !names.empty() && std::ranges::none_of(names, [line](const std::string& name) {
    return name.size() >= 16 && first_number<std::uint32_t>(name.substr(0, 8), 16) > to_int(line);
  });
}

}  // namespace

void Timelines::note(const NodeView& view) {
  replayed_ = view.timeline;
  at_ = view.replayed;
  of_ = view.postmaster_pid;
}

std::optional<TimelineId> Timelines::told_by(pid_t postmaster) const {
  if (of_ == 0 || of_ != postmaster) return {};
  return replayed_;
}

// Asks the standby only if it may have changed its timeline, because the login delays a failover. For
// such a change the standby must replay WAL, and have files of the new timeline.
Async<void> Timelines::find(NodeView* view, TimePoint deadline) {
  const bool known = of_ == view->postmaster_pid;
  if (known) view->timeline = std::max(view->timeline, replayed_);
  if (known && (at_ == view->replayed || has_nothing_after(places_.data_dir(), replayed_)))
    co_return Result<void>{};
  const auto file = postmaster_.live();
  if (!file) co_return Result<void>{};
  auto params = session_.params(*file, false);
  // Connect for logical replication, which needs a database. For physical replication pg_hba.conf
  // would need a separate line.
  params.set("replication", "database");
  const auto answer = co_await query_once(clock_, params, "IDENTIFY_SYSTEM", deadline);
  if (answer.has_error()) co_return answer.error().in("IDENTIFY_SYSTEM");
  const TimelineId line{first_number<std::uint32_t>(answer->text(0, 1))};
  view->timeline = std::max(view->timeline, line);
  note(*view);
  co_return Result<void>{};
}

// Finds a standby's timeline in its WAL files. Without a WAL receiver, no SQL function returns it.
// The control file has only the timeline of the last restartpoint, which can be many promotions
// old. If several timelines have a segment with the position `end`, the standby is on the newest
// one. A timeline without a history file does not count: an interrupted promotion can leave its
// first segment, and the next promotion uses this number again.
TimelineId Timelines::of_wal(TimelineId known, Lsn end) const {
  constexpr std::uint32_t promotions_max = 64;  // between two restartpoints
  if (to_int(end) == 0 || wal_segment_bytes_ == 0) return known;
  const auto segment = segment_with(Lsn{to_int(end) - 1}, wal_segment_bytes_);
  for (auto line = to_int(known) + promotions_max; line > to_int(known); --line)
    if (exists(fmt::format("{}/pg_wal/{:08X}{}", places_.data_dir(), line, segment)) &&
        exists(fmt::format("{}/pg_wal/{:08X}.history", places_.data_dir(), line)))
      return TimelineId{line};
  return known;
}

// A history file is written at the promotion and never changes. But a new copy of the data can have
// another timeline with the same number. So read the file once for each postmaster.
const std::vector<HistoryLine>& Timelines::history(TimelineId line) {
  if (line == history_of_ && history_for_ == postmaster_.pid()) return history_lines_;
  history_of_ = TimelineId{};
  history_for_ = postmaster_.pid();
  history_lines_.clear();
  if (to_int(line) > 1) {
    const auto path = history_path(places_.data_dir(), line);
    const auto text = read_file(path);
    if (text.has_value()) history_lines_ = parse_history_lines(*text);
    if (history_lines_.empty()) return history_lines_;  // missing or unusable: read again next time
    history_lines_.back().timestamp = written_at(path);
  }
  history_of_ = line;
  return history_lines_;
}

}  // namespace spilo::pg
