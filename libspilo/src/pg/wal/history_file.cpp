// Reads PostgreSQL's timeline history files.
#include <algorithm>
#include <boost/algorithm/string/trim.hpp>
#include <charconv>

#include "core/lines.hpp"
#include "pg/rejoin/rejoin.hpp"

namespace spilo::pg {

std::vector<TimelineEnd> parse_timeline_history(std::string_view text) {
  std::vector<TimelineEnd> out;
  for (const auto& line : parse_history_lines(text))
    out.push_back(TimelineEnd{line.timeline, line.switch_lsn});
  return out;
}

std::vector<HistoryLine> parse_history_lines(std::string_view text) {
  const std::vector<HistoryLine> unreadable;
  std::vector<HistoryLine> out;
  for (auto line : split_lines(text)) {
    const auto begin = line.find_first_not_of(" \t\r");
    if (begin == std::string_view::npos || line[begin] == '#') continue;
    line.remove_prefix(begin);
    std::uint32_t timeline = 0;
    const auto number = std::from_chars(line.data(), line.data() + line.size(), timeline);
    if (number.ec != std::errc{}) return unreadable;
    line.remove_prefix(static_cast<std::size_t>(number.ptr - line.data()));
    const auto word = line.find_first_not_of(" \t");
    if (word == std::string_view::npos) return unreadable;
    line.remove_prefix(word);
    const auto space = line.find_first_of(" \t\r");
    const auto lsn = parse_lsn(line.substr(0, space));
    const auto before = out.empty() ? 0 : to_int(out.back().timeline);
    if (!lsn || timeline <= before) return unreadable;
    HistoryLine entry;
    entry.timeline = TimelineId{timeline};
    entry.switch_lsn = *lsn;
    line.remove_prefix(std::min(space, line.size()));
    entry.reason = boost::trim_copy_if(std::string(line), boost::is_any_of(" \t\r"));
    out.push_back(std::move(entry));
  }
  return out;
}

}  // namespace spilo::pg
