#include "backup/engine/last_commit.hpp"

#include <algorithm>
#include <filesystem>

#include "spilo/core/ids.hpp"

namespace backup {

std::optional<std::uint64_t> position_after_last_commit(const Archive& archive,
                                                        const Route& route,
                                                        const CommitLimit& limit,
                                                        const FetchSegment& fetch) {
  const auto backup_end = spilo::parse_lsn(route.backup.stop_lsn);
  if (!backup_end || !archive.segments.contains(route.backup.first_wal)) return {};
  const auto size = std::filesystem::file_size(fetch(route.backup.first_wal));
  const auto names = segments_on(archive, route, size);

  // The times of the files only save downloads. The search goes back until it finds an earlier commit.
  const auto later = std::ranges::find_if(names, [&](const std::string& name) {
    const auto time = archive.archived.find(name);
    return time == archive.archived.end() || number_of_segment(name, size) >= limit.lsn / size ||
           std::chrono::sys_seconds(std::chrono::seconds(time->second)) >= limit.time;
  });
  auto first = static_cast<std::size_t>(later - names.begin());
  for (std::size_t step = 1;; step *= 2) {
    first -= std::min(first, step);
    std::uint64_t last_before = 0, first_after = 0;  // the starts of these records
    const bool has_read_all =
        read_records(std::span(names).subspan(first), fetch, [&](const WalRecord& record) {
          const auto time = record.time();
          if (record.start >= limit.lsn || time > limit.time)
            first_after = record.start;
          else if (time)
            last_before = record.start;
          return first_after == 0;
        });
    if (last_before == 0 && first > 0) continue;

    const bool is_complete = limit.is_within_archive && has_read_all && !names.empty() &&
                             names.back() == last_segment(archive, route.timeline);
    if (!is_complete && first_after < to_int(*backup_end)) return {};
    return std::max(last_before + 1, to_int(*backup_end));
  }
}

}  // namespace backup
