#include <fmt/format.h>

#include "core/code_point.hpp"
#include "model/codec.hpp"

namespace spilo::codec {
namespace {

// Converts Latin, Greek and Cyrillic letters to lower case, independent of the locale.
char32_t small_letter(char32_t code) {
  if (code >= 'A' && code <= 'Z') return code + 0x20;
  if (code >= 0xc0 && code <= 0xde && code != 0xd7) return code + 0x20;     // Latin-1
  if (code >= 0x391 && code <= 0x3a9 && code != 0x3a2) return code + 0x20;  // Greek
  if (code >= 0x400 && code <= 0x40f) return code + 0x50;                   // Cyrillic
  if (code >= 0x410 && code <= 0x42f) return code + 0x20;
  return code;
}

constexpr std::size_t longest = 63;

}  // namespace

bool is_slot_name(std::string_view text) noexcept {
  return !text.empty() && text.size() <= longest &&
         text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == std::string_view::npos;
}

std::string slot_name(const NodeName& member) {
  std::string out;
  for (std::string_view rest = member.str(); !rest.empty();) {
    const auto code = small_letter(take_code_point(rest));
    if ((code >= 'a' && code <= 'z') || (code >= '0' && code <= '9') || code == '_') {
      out += static_cast<char>(code);
    } else if (code == '-' || code == '.') {
      out += '_';
    } else {
      out += fmt::format("u{:04}", static_cast<unsigned>(code));
    }
  }
  if (out.size() > longest) out.resize(longest);
  return out;
}

}  // namespace spilo::codec
