// Lists with commas, as in settings and in keys of the store.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "core/trimmed.hpp"

namespace spilo {

// "a, b,c" -> a b c. Removes the characters of `padding` around each item, and leaves out empty items.
inline std::vector<std::string> split_list(std::string_view text, std::string_view padding = " ") {
  std::vector<std::string> out;
  while (!text.empty()) {
    const auto item = text.substr(0, text.find(','));
    text.remove_prefix(std::min(item.size() + 1, text.size()));
    if (const auto inner = trimmed(item, padding); !inner.empty()) out.emplace_back(inner);
  }
  return out;
}

}  // namespace spilo
