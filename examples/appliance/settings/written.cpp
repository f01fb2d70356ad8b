#include "appliance/settings/written.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <initializer_list>
#include <string_view>

#include "core/trimmed.hpp"
#include "model/spelling.hpp"

namespace appliance {
namespace {

// Returns true if one pair of quotes encloses the whole text. This is false for a list such as
// 'a','b'.
bool is_quoted(std::string_view text) {
  return text.size() >= 2 && (text.front() == '"' || text.front() == '\'') &&
         text.find(text.front(), 1) == text.size() - 1;
}

bool is_password(std::string_view name) {
  const auto lower = spilo::lower_case(name);
  return !lower.ends_with("_file") &&
         std::ranges::any_of(
             std::initializer_list<std::string_view>{"password", "passphrase", "secret", "token"},
             [&](auto word) { return lower.contains(word); });
}

}  // namespace

std::vector<std::string> clean_values(spilo::config::Environment& environment) {
  std::vector<std::string> warnings;
  for (auto& [name, value] : environment) {
    const std::string_view line(value.data(), value.find_last_not_of("\r\n") + 1);
    if (line.contains('\n')) continue;  // YAML, or a certificate
    const auto inner = spilo::trimmed(line, " \t");
    if (!is_password(name)) {
      value = std::string(
          is_quoted(inner) ? spilo::trimmed(inner.substr(1, inner.size() - 2), " \t") : inner);
      continue;
    }
    if (is_quoted(line) || inner.size() != line.size())
      warnings.push_back(
          fmt::format("{}: the quotes or spaces around the value are part of the secret", name));
    value = std::string(line);
  }
  return warnings;
}

}  // namespace appliance
