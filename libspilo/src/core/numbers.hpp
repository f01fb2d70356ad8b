// Reads whole numbers from a text. The locale has no influence.
#pragma once

#include <charconv>
#include <optional>
#include <string_view>

namespace spilo {

// The number at the beginning of `text`. 0 if there is none, or if it does not fit into T.
template <class T>
T first_number(std::string_view text, int base = 10) noexcept {
  T value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value, base);
  return value;
}

// Empty unless all of `text` is one number that fits into T.
template <class T>
std::optional<T> exact_number(std::string_view text, int base = 10) noexcept {
  T value = 0;
  const auto read = std::from_chars(text.data(), text.data() + text.size(), value, base);
  if (read.ec != std::errc{} || read.ptr != text.data() + text.size()) return std::nullopt;
  return value;
}

}  // namespace spilo
