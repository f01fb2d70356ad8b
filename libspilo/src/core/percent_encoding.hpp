// The escapes in URLs.
#pragma once

#include <charconv>
#include <string>
#include <string_view>

namespace spilo {

// "a%20b" -> "a b". A percent sign without two hexadecimal digits stays as it is.
inline std::string percent_decoded(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    unsigned char byte = 0;
    const bool escape =
        text.size() >= 3 && text.front() == '%' &&
        std::from_chars(text.data() + 1, text.data() + 3, byte, 16).ptr == text.data() + 3;
    out += escape ? static_cast<char>(byte) : text.front();
    text.remove_prefix(escape ? 3 : 1);
  }
  return out;
}

}  // namespace spilo
