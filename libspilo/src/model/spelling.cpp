#include "model/spelling.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>

namespace spilo {
namespace {

constexpr std::size_t longest_name = 48;

char lower(char letter) noexcept {
  return letter >= 'A' && letter <= 'Z' ? static_cast<char>(letter - 'A' + 'a') : letter;
}

char folded(char letter) noexcept {
  return letter == '-' ? '_' : lower(letter);
}

// Returns the number of changes that turn one name into the other (optimal string alignment). A
// change inserts, removes or replaces one letter, or swaps two neighbouring letters.
std::size_t distance(std::string_view a, std::string_view b) noexcept {
  using Row = std::array<std::size_t, longest_name + 1>;
  Row before_last{}, last{}, row{};
  for (std::size_t j = 0; j <= b.size(); ++j) last[j] = j;
  for (std::size_t i = 1; i <= a.size(); ++i) {
    row[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const bool same = folded(a[i - 1]) == folded(b[j - 1]);
      row[j] = std::min({last[j] + 1, row[j - 1] + 1, last[j - 1] + (same ? 0u : 1u)});
      if (i > 1 && j > 1 && folded(a[i - 1]) == folded(b[j - 2]) &&
          folded(a[i - 2]) == folded(b[j - 1]))
        row[j] = std::min(row[j], before_last[j - 2] + 1);
    }
    before_last = last;
    last = row;
  }
  return last[b.size()];
}

}  // namespace

std::string lower_case(std::string_view text) {
  std::string out(text);
  std::ranges::transform(out, out.begin(), lower);
  return out;
}

std::string_view closest_name(std::string_view name,
                              std::span<const std::string_view> known) noexcept {
  if (name.size() > longest_name || std::ranges::contains(known, name)) return {};
  std::string_view best;
  std::size_t best_distance = std::min<std::size_t>(2, std::max<std::size_t>(1, name.size() / 3));
  ++best_distance;
  for (const auto candidate : known) {
    if (candidate.size() > longest_name) continue;
    const auto found = distance(name, candidate);
    if (found < best_distance) {
      best_distance = found;
      best = candidate;
    }
  }
  return best;
}

std::string invisible_in_key(std::string_view key) {
  for (const auto& [letter, name] : invisible_characters)
    if (key.contains(letter))
      return fmt::format("has no effect: its name has an invisible character ({}); delete it",
                         name);
  return {};
}

std::string_view placeholder(std::string_view text) noexcept {
  struct Brackets {
    std::string_view begin;
    std::string_view end;
  };
  for (const auto& [begin, end] :
       {Brackets{"${", "}"}, {"$(", ")"}, {"{{", "}}"}, {"%(", ")s"}, {"<", ">"}}) {
    const auto from = text.find(begin);
    const auto to = from == text.npos ? text.npos : text.find(end, from + begin.size());
    if (to != text.npos) return text.substr(from, to + end.size() - from);
  }
  constexpr std::string_view upper = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_";
  const auto from = text.find('$');
  if (from == text.npos || text.find_first_of(upper, from) != from + 1) return {};
  return text.substr(from, text.find_first_not_of(upper, from + 1) - from);
}

std::string described(const json::Value& value) {
  if (value.is_object()) return "is an object";
  if (value.is_array()) return "is a list";
  if (value.is_null()) return "is empty";
  if (!value.is_string()) return fmt::format("is {}", json::dump(value));
  auto text = json::dump(value);
  if (text.size() > 60) text = text.substr(0, 57) + "...";
  return fmt::format("is the text {}", text);
}

}  // namespace spilo
