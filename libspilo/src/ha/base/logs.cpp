// Comparisons of log positions and of the versions of keys.
#include "base/base.hpp"

namespace spilo::ha {

bool is_past_timeline_end(const std::vector<HistoryLine>& history, const LogPosition& position) {
  return std::ranges::any_of(history, [&](const HistoryLine& line) {
    return line.timeline == position.timeline && line.switch_lsn < position.lsn;
  });
}

Lsn left_at(const std::vector<HistoryLine>& history, TimelineId timeline) noexcept {
  Lsn out{};
  for (const auto& line : history)
    if (line.timeline <= timeline) out = line.switch_lsn;
  return out;
}

bool may_end_in_record(Lsn received) noexcept {
  constexpr std::uint64_t page = 8192;  // XLOG_BLCKSZ
  return to_int(received) % page == 0;
}

bool went_back(const dcs::Version& now, const dcs::Version& before) noexcept {
  if (now == dcs::Version{} || before == dcs::Version{}) return false;
  return now.era < before.era || (now.era == before.era && now.count < before.count);
}

bool is_older(const LogPosition& end, const LogPosition& led, bool recovered) noexcept {
  // The log of a crashed server can end with an incomplete record, which recovery removes. So after
  // a crash a log that is up to 1 MB shorter does not count as older.
  const std::uint64_t part_of_record = recovered ? 1024 * 1024 : 0;
  return end.timeline < led.timeline ||
         (end.timeline == led.timeline && to_int(end.lsn) + part_of_record < to_int(led.lsn));
}

bool promotion_unrecorded(const ClusterView& cluster) noexcept {
  return !cluster.term.keeps_timeline &&
         cluster.term.reserved > std::max(cluster.newest_timeline(), TimelineId{1});
}

}  // namespace spilo::ha
