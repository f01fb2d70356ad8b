#include "pg/wal/history_file.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/string/trim.hpp>
#include <charconv>

#include "core/lines.hpp"

namespace spilo::pg {
namespace {

struct Span {  // one timeline of a history: where it began and ended
  TimelineId timeline{};
  Lsn begin{};
  Lsn end{};
};

std::vector<Span> spans(TimelineId current, const std::vector<TimelineEnd>& history) {
  std::vector<Span> out;
  Lsn begin{};
  for (const auto& entry : history) {
    out.push_back(Span{entry.timeline, begin, entry.end});
    begin = entry.end;
  }
  out.push_back(Span{current, begin, no_end});
  return out;
}

}  // namespace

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

std::string to_text(const Divergence& place) {
  return fmt::format("{}@{}", to_int(place.timeline), to_text(place.at));
}

std::optional<Divergence> find_divergence(TimelineId local,
                                          const std::vector<TimelineEnd>& local_history,
                                          TimelineId upstream,
                                          const std::vector<TimelineEnd>& upstream_history) {
  const auto ours = spans(local, local_history);
  const auto theirs = spans(upstream, upstream_history);
  // One of the two histories can be incomplete. For example, a server that was restored without the
  // older history files knows only its latest timelines, or only the current one. So the comparison
  // begins at the first timeline that is in both histories.
  const auto first = [](const std::vector<Span>& longer, const std::vector<Span>& shorter) {
    const auto found = std::ranges::find(longer, shorter.front().timeline, &Span::timeline);
    return static_cast<std::size_t>(found - longer.begin());
  };
  std::size_t i = first(ours, theirs);
  std::size_t j = i == ours.size() ? first(theirs, ours) : 0;
  if (i == ours.size()) i = 0;
  std::optional<Divergence> found;
  for (; i < ours.size() && j < theirs.size(); ++i, ++j) {
    const bool same_begin = !found || ours[i].begin == theirs[j].begin;
    if (ours[i].timeline != theirs[j].timeline || !same_begin) break;
    found = Divergence{ours[i].timeline, std::min(ours[i].end, theirs[j].end)};
  }
  return found;
}

}  // namespace spilo::pg
