#include "rest/target.hpp"

#include <algorithm>

#include "core/percent_encoding.hpp"

namespace spilo::rest {
namespace {

std::string decode(std::string_view text) {
  std::string spaced(text);
  std::ranges::replace(spaced, '+', ' ');
  return percent_decoded(spaced);
}

}  // namespace

Target::Target(std::string_view text) {
  text = text.substr(0, text.find('#'));
  const auto mark = text.find('?');
  path_ = std::string(text.substr(0, mark));
  if (path_.empty()) path_ = "/";
  if (mark == std::string_view::npos) return;
  for (auto rest = text.substr(mark + 1); !rest.empty();) {
    const auto end = rest.find('&');
    const auto pair = rest.substr(0, end);
    const auto equals = pair.find('=');
    if (!pair.empty()) {
      parameters_.emplace_back(
          decode(pair.substr(0, equals)),
          equals == std::string_view::npos ? std::string() : decode(pair.substr(equals + 1)));
    }
    if (end == std::string_view::npos) break;
    rest.remove_prefix(end + 1);
  }
}

std::string_view Target::first_segment() const noexcept {
  std::string_view rest = path_;
  while (!rest.empty() && rest.front() == '/') rest.remove_prefix(1);
  return rest.substr(0, rest.find('/'));
}

std::optional<std::string_view> Target::find(std::string_view name) const noexcept {
  for (const auto& [key, value] : parameters_)
    if (key == name) return std::string_view(value);
  return std::nullopt;
}

}  // namespace spilo::rest
