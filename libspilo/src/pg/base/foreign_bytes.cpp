#include "base/foreign_bytes.hpp"

#include <algorithm>

namespace spilo::pg {
namespace {

// The byte B, which is at least 0x80, becomes U+10FE00 + B. These characters begin with two fixed
// bytes. Their third byte has the two highest bits of B, and their fourth one has the rest.
constexpr std::string_view escape_prefix = "\xF4\x8F";
constexpr int escape_row = 0xb8;

std::size_t first_escape(std::string_view text) {
  for (auto at = text.find(escape_prefix); at != text.npos; at = text.find(escape_prefix, at + 1))
    if (at + 3 < text.size() && (text[at + 2] == '\xBA' || text[at + 2] == '\xBB')) return at;
  return text.npos;
}

}  // namespace

Result<json::Value> parse_server_json(std::string_view text) {
  if (text.empty()) return json::Value();
  std::string valid;
  // A name that has such a character itself is escaped, too.
  const auto next = [&text] {
    const auto good = text.substr(0, json::first_bad_utf8(text));
    return std::min(first_escape(good), good.size());
  };
  for (auto at = next(); at < text.size(); at = next()) {
    const auto byte = static_cast<unsigned char>(text[at]);
    valid.append(text.substr(0, at)).append(escape_prefix);
    valid += static_cast<char>(escape_row | (byte >> 6));
    valid += static_cast<char>(0x80 | (byte & 0x3f));
    text.remove_prefix(at + 1);
  }

  auto parsed = json::parse(valid.append(text));
  if (parsed.has_value()) return parsed;
  return Error(errc::command_failed, "PostgreSQL's answer is " + parsed.error().detail());
}

std::string original_bytes(std::string_view text) {
  std::string out;
  for (auto at = first_escape(text); at != text.npos; at = first_escape(text)) {
    out.append(text.substr(0, at));
    out += static_cast<char>(((text[at + 2] & 3) << 6) | (text[at + 3] & 0x3f));
    text.remove_prefix(at + 4);
  }
  return out.append(text);
}

}  // namespace spilo::pg
