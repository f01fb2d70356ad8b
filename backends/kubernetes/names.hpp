// Kubernetes' rules for names, for settings.cpp and open.cpp.
#pragma once

#include <algorithm>
#include <string_view>

namespace spilo::kubernetes {

// At most 63 letters, digits and characters of `inner`, with a letter or digit at both ends.
inline bool is_word(std::string_view text, std::string_view inner, bool with_capitals) {
  const auto is_plain = [&](char letter) {
    return (letter >= 'a' && letter <= 'z') || (letter >= '0' && letter <= '9') ||
           (with_capitals && letter >= 'A' && letter <= 'Z');
  };
  return !text.empty() && text.size() <= 63 && is_plain(text.front()) && is_plain(text.back()) &&
         std::ranges::all_of(
             text, [&](char letter) { return is_plain(letter) || inner.contains(letter); });
}

inline bool is_dns_label(std::string_view text) {
  return is_word(text, "-", false);
}
// The scope is the value of a label, and begins the names of objects.
inline bool is_scope(std::string_view text) {
  return is_word(text, "-.", false);
}
inline constexpr const char* scope_rule =
    "on Kubernetes the cluster's name has at most 63 small letters, digits, '-' and '.'";

inline bool is_label_value(std::string_view text) {
  return text.empty() || is_word(text, "-_.", true);
}
inline bool is_label_name(std::string_view text) {
  const auto slash = text.find('/');
  if (slash == std::string_view::npos) return is_word(text, "-_.", true);
  return is_word(text.substr(0, slash), "-.", false) &&
         is_word(text.substr(slash + 1), "-_.", true);
}

}  // namespace spilo::kubernetes
