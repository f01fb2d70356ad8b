// Splits a text into lines.
#pragma once

#include <algorithm>
#include <string_view>
#include <vector>

namespace spilo {

// The lines without their '\n', which the last line may lack. They point into `text`.
inline std::vector<std::string_view> split_lines(std::string_view text) {
  std::vector<std::string_view> out;
  while (!text.empty()) {
    out.push_back(text.substr(0, text.find('\n')));
    text.remove_prefix(std::min(out.back().size() + 1, text.size()));
  }
  return out;
}

}  // namespace spilo
