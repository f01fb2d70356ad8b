#include "common/system/lookup.hpp"

#include <algorithm>
#include <array>

#include "model/spelling.hpp"

namespace common {

std::optional<bool> flag_of(std::string_view text) {
  const auto word = spilo::lower_case(text);
  for (const char* yes : {"true", "yes", "on", "1", "t", "y"})
    if (word == yes) return true;
  for (const char* no : {"false", "no", "off", "0", "f", "n"})
    if (word == no) return false;
  return {};
}

std::optional<std::int64_t> number_of(std::string_view text) {
  if (text.empty() || text.size() > 9 || text.find_first_not_of("0123456789") != text.npos)
    return {};
  return std::stoll(std::string(text));
}

const std::string* Lookup::find(std::string_view name) {
  const auto found = all.find(*used.emplace(name).first);
  return found == all.end() || found->second.empty() ? nullptr : &found->second;
}

bool starts_with_any(std::string_view name, std::initializer_list<std::string_view> beginnings) {
  return std::ranges::any_of(beginnings,
                             [&](auto beginning) { return name.starts_with(beginning); });
}

bool is_service_link(std::string_view name, std::string_view text) {
  return text.starts_with("tcp://") || text.starts_with("udp://") ||
         std::ranges::any_of(std::array{"_SERVICE_", "_TCP", "_UDP"},
                             [&](const char* part) { return name.contains(part); });
}

}  // namespace common
