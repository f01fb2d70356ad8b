// Reads the characters of a text that need not be valid UTF-8.
#pragma once

#include <algorithm>
#include <boost/locale/utf.hpp>
#include <string_view>

namespace spilo {

// Removes the first character of `text`, which must not be empty, and returns its code point. A byte
// that begins no complete sequence counts as a character. Overlong forms and surrogates are decoded,
// not refused. The names of slots depend on these rules.
inline char32_t take_code_point(std::string_view& text) noexcept {
  using Utf8 = boost::locale::utf::utf_traits<char>;
  const auto lead = static_cast<unsigned char>(text.front());
  const std::size_t size = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc2 ? 2 : 1;
  const bool is_sequence = size > 1 && size <= text.size() &&
                           std::ranges::all_of(text.substr(1, size - 1), Utf8::is_trail);
  const char* first = text.data();
  text.remove_prefix(is_sequence ? size : 1);
  return is_sequence ? Utf8::decode_valid(first) : lead;
}

}  // namespace spilo
