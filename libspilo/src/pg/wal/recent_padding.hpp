// Finds NodeView::padding. Each segment is examined once, and on another thread, because the disk of
// the WAL may hang.
#pragma once

#include <future>
#include <map>
#include <string>

#include "base/disk_work.hpp"
#include "model/node_view.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class RecentPadding : Part {
 public:
  using Part::Part;

  // If the disk is slow, only a later view gets the padding of the newest segments.
  boost::asio::awaitable<void> add_to(NodeView* view, TimePoint deadline);

 private:
  struct Examined {
    std::string home;
    TimelineId timeline{};
    std::uint64_t end = 0;  // of the last examined segment
    std::map<Lsn, Lsn> padding;

    bool is_part_of(const NodeView& view) const {
      return home == view.home && timeline == view.timeline && end <= to_int(view.last_lsn());
    }
  };

  void examine_new_segments(const NodeView& view);
  void take_result();

  Examined known_;
  DiskWork work_;  // null: no segment is being examined
  std::future<Examined> result_;
};

}  // namespace spilo::pg
