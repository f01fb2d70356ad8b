#include "observe/replay_watch.hpp"

#include <algorithm>
#include <chrono>

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {
// An archive that is away for a few minutes is no reason to copy a large database.
constexpr Duration restore_patience = 10min;
}  // namespace

// If the startup process waits for more WAL, it has replayed all WAL on disk. While a slow
// restore_command runs, PostgreSQL does not show this wait. So then the replay also counts as
// complete once its position has not moved for 5 s.
void ReplayWatch::look(NodeView& view, bool busy, bool restores, TimePoint now) {
  busy_ = busy;
  view.replay_delay = delay_of(view, now);
  if (!busy || view.replayed != own_log_at_) own_log_moved_ = now;
  own_log_at_ = view.replayed;
  // A standby with an incomplete record alternates between its wait and restore_command. If it has
  // waited twice at the same position, more than a second apart, these calls are no replay.
  const std::pair position{view.received, view.replayed};
  if (std::exchange(waits_at_, position) != position) first_wait_ = last_wait_ = TimePoint{};
  if (!busy && view.received != Lsn{} && view.received != view.replayed) last_wait_ = now;
  if (first_wait_ == TimePoint{}) first_wait_ = last_wait_;
  const bool at_end = last_wait_ > first_wait_ + 1s || now >= own_log_moved_ + 5s;
  view.replays = busy && !(restores && at_end);
  view.makes_progress = busy && now < own_log_moved_ + 30s;
  // Received WAL can end with an incomplete record, which can't be replayed yet. If the replay
  // stops much earlier than that, the standby can't replay the rest at all. Then only the replayed
  // WAL counts in an election.
  constexpr std::uint64_t part_of_record = 128 * 1024;
  const bool idled = idles_;
  idles_ = !busy && !view.replay_paused &&
           to_int(view.received) > to_int(view.replayed) + part_of_record;
  if (!idled || view.replayed != stalled_at_) stalled_since_ = now;
  stalled_at_ = view.replayed;
  stalled_ = idles_ && now >= stalled_since_ + 1s;
  if (stalled_)
    view.received = view.replayed;
  else if (view.received != Lsn{} && view.received == damage_.received)
    view.received = std::max(damage_.intact, view.replayed);
}

// The time of the last replayed commit would not do: it also grows old while the primary is idle.
std::chrono::seconds ReplayWatch::delay_of(const NodeView& view, TimePoint now) {
  // A standby that waits for WAL can have a part of a record.
  const Lsn end = busy_ || view.replay_paused ? view.received : view.replayed;
  std::erase_if(arrivals_,
                [&](const auto& one) { return one.first <= view.replayed || one.first > end; });
  if (end <= view.replayed) return 0s;

  if (arrivals_.empty()) arrivals_.emplace_back(end, now);
  const auto delay = now - arrivals_.front().second;
  // The distance grows with the delay, so that a delay of days needs few entries.
  if (end > arrivals_.back().first && now > arrivals_.back().second + delay / 50)
    arrivals_.emplace_back(end, now);
  return std::chrono::floor<std::chrono::seconds>(delay);
}

TimelineId ReplayWatch::waits_at_end_of(const NodeView* live,
                                        const std::vector<TimelineEnd>& history) const {
  if (live == nullptr || live->streaming || !stalled_) return {};
  const auto line = std::ranges::find(history, live->replayed, &TimelineEnd::end);
  return line != history.end() ? line->timeline : TimelineId{};
}

bool ReplayWatch::refuses_log(const NodeView& live, TimePoint now) {
  // While the replay is paused, is delayed or waits for a query, the standby asks for no WAL and
  // does not restart its WAL receiver. That is no sign of a problem.
  const bool asks = !live.replay_paused && !busy_;
  return refused_log_.lasts(asks, live.replayed, now) >= 1min;
}

bool ReplayWatch::lacks_wal(const NodeView& live, bool refused, bool restores, TimePoint now) {
  const bool stuck = refused && !live.replay_paused;
  const auto since = missing_log_.lasts(stuck, live.replayed, now);
  if (!stuck || (restores && since < restore_patience)) return false;
  lacks_again_ = live.replayed <= lacked_at_;
  lacked_at_ = live.replayed;
  return true;
}

}  // namespace spilo::pg
