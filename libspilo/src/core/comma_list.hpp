// Lists with commas, as in settings and in keys of the store.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

namespace spilo {

// "a, b,c" -> a b c. Removes the characters of `padding` around each item, and leaves out empty items.
inline std::vector<std::string> split_list(std::string_view text, std::string_view padding = " ") {
  std::vector<std::string> out;
  while (!text.empty()) {
    const auto item = text.substr(0, text.find(','));
    text.remove_prefix(std::min(item.size() + 1, text.size()));
    const auto first = item.find_first_not_of(padding);
    if (first != std::string_view::npos)
      out.emplace_back(item.substr(first, item.find_last_not_of(padding) + 1 - first));
  }
  return out;
}

}  // namespace spilo
