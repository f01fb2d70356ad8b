#include "wal/recent_padding.hpp"

#include <algorithm>

#include "runtime/with_deadline.hpp"
#include "wal/log_end.hpp"

namespace spilo::pg {

using namespace std::chrono_literals;

boost::asio::awaitable<void> RecentPadding::add_to(NodeView* view, TimePoint deadline) {
  const bool knows_end = view->has_shut_down() || view->problem.empty();
  if (!knows_end || view->last_lsn() == Lsn{}) co_return;

  // The position of a running server is published again at the next heartbeat.
  if (view->running()) deadline = std::min<TimePoint>(deadline, clock_.now() + 100ms);

  // The first wait can be for the work of an earlier view.
  for (bool in_time = true; in_time;) {
    take_result();
    if (!work_) examine_new_segments(*view);
    if (!work_) break;
    auto waiting = wait_for(work_);
    const auto ended = co_await with_deadline(clock_, deadline, std::move(waiting));
    in_time = ended.has_value() && clock_.now() < deadline;
  }

  take_result();
  if (known_.is_part_of(*view)) view->padding = known_.padding;
}

void RecentPadding::take_result() {
  if (!work_ || result_.wait_for(0s) != std::future_status::ready) return;
  known_ = result_.get();
  work_.reset();
}

void RecentPadding::examine_new_segments(const NodeView& view) {
  constexpr std::uint64_t segments = 16;  // limits the size of the key `status`
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error() || control->wal_segment_size == 0 || control->wal_block_size == 0) return;

  const std::uint64_t size = control->wal_segment_size;
  const auto end = to_int(view.last_lsn()) / size * size;
  if (!known_.is_part_of(view)) known_ = {view.home, view.timeline, 0, {}};
  if (known_.end == end) return;

  const auto task = std::make_shared<std::packaged_task<Examined()>>(
      [next = known_, directory = places_.data_dir(), layout = *control, size, end]() mutable {
        const auto oldest = end - std::min(end, segments * size);
        next.padding.erase(next.padding.begin(), next.padding.lower_bound(Lsn{oldest}));
        for (next.end = std::max(next.end, oldest); next.end < end; next.end += size) {
          const auto begin = padding_begin(directory, layout, {next.timeline, Lsn{next.end}});
          if (begin != Lsn{}) next.padding[begin] = Lsn{next.end + size};
        }
        return next;
      });
  result_ = task->get_future();
  work_ = start_disk_work(background_.executor(), [task] { (*task)(); });
}

}  // namespace spilo::pg
