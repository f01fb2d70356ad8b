#include "wal/wal_dump.hpp"

#include <algorithm>
#include <string>

#include "core/numbers.hpp"

namespace spilo::pg {

std::uint64_t counted(std::string_view text, std::string_view mark) {
  std::uint64_t all = 0;
  for (auto at = text.find(mark); at != std::string_view::npos; at = text.find(mark, at + 1)) {
    const auto word = text.find(' ', at);
    const auto number = text.find_first_not_of(' ', word);
    if (word == std::string_view::npos || number == std::string_view::npos) break;
    all += first_number<std::uint64_t>(text.substr(number));
  }
  return all;
}

std::function<void(std::string_view)> by_line(std::function<void(std::string_view)> read) {
  return [read = std::move(read), rest = std::string()](std::string_view piece) mutable {
    rest += piece;
    std::size_t begin = 0;
    for (auto end = rest.find('\n'); end != std::string::npos; end = rest.find('\n', begin)) {
      read(std::string_view(rest).substr(begin, end - begin));
      begin = end + 1;
    }
    rest.erase(0, begin);
  };
}

std::vector<WalSpan> spans_after(const Divergence& parted, WalExtent own) {
  std::vector<WalSpan> spans;
  Lsn begin{};
  own.history.push_back(TimelineEnd{own.timeline, own.end});
  for (const auto& line : own.history) {
    const WalSpan span{line.timeline, std::max(begin, parted.at), line.end};
    begin = line.end;
    if (span.begin < span.end) spans.push_back(span);
  }
  return spans;
}

}  // namespace spilo::pg
