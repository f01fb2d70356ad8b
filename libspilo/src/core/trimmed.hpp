// Removes padding around a text.
#pragma once

#include <algorithm>
#include <string_view>

namespace spilo {

// The part of `text` without the characters of `padding` at its ends. The locale has no influence.
constexpr std::string_view trimmed(std::string_view text, std::string_view padding = " \t\r\n") {
  text.remove_prefix(std::min(text.find_first_not_of(padding), text.size()));
  return text.substr(0, text.find_last_not_of(padding) + 1);
}

}  // namespace spilo
