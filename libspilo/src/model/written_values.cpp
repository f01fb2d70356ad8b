#include "model/written_values.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <limits>

#include "core/trimmed.hpp"
#include "model/shell_word.hpp"
#include "model/spelling.hpp"

namespace spilo {
namespace {

struct Quantity {
  std::int64_t count = 0;
  double fraction = 0;    // has the sign of the whole number
  std::string_view unit;  // empty: none; a view into the value
};

std::optional<Quantity> quantity(double number) {
  if (!std::isfinite(number) || std::abs(number) > 9e15) return {};
  Quantity out;
  out.count = static_cast<std::int64_t>(number);
  out.fraction = number - std::trunc(number);
  return out;
}

// Returns the base of the number by the rules of C, and removes a leading 0x: 0x10 has base 16 and
// 010 has base 8. 08 and 0.5 are decimal.
int base_of(std::string_view& digits) {
  if (digits.starts_with("0x") || digits.starts_with("0X")) {
    digits.remove_prefix(2);
    return 16;
  }
  const auto end = std::min(digits.find_first_not_of("0123456789"), digits.size());
  const auto whole = digits.substr(0, end);
  const bool octal = whole.size() > 1 && whole.front() == '0' &&
                     whole.find_first_of("89") == whole.npos &&
                     (end == digits.size() || digits[end] != '.');
  return octal ? 8 : 10;
}

// Reads a number with or without a unit: "30", "30min", "1.5 h", or the JSON number 30.
std::optional<Quantity> quantity(const json::Value& value) {
  if (const auto number = value.as_int()) return Quantity{.count = *number};
  if (const auto number = value.as_double()) return quantity(*number);
  const auto* text = value.as_string();
  if (text == nullptr) return {};
  auto rest = trimmed(*text);
  const bool negative = rest.starts_with('-');
  if (negative || rest.starts_with('+')) rest.remove_prefix(1);
  if (rest.empty() || rest.front() < '0' || rest.front() > '9') return {};
  const int base = base_of(rest);
  const auto* end = rest.data() + rest.size();
  Quantity out;
  const auto whole = std::from_chars(rest.data(), end, out.count, base);
  if (whole.ec != std::errc{}) return {};
  const auto* at = whole.ptr;
  if (base == 10 && at != end && *at == '.') {
    const auto* digits = at + 1;
    at = std::find_if(digits, end, [](char c) { return c < '0' || c > '9'; });
    double weight = 0.1;
    for (const auto* digit = digits; digit != at; ++digit, weight /= 10)
      out.fraction += (*digit - '0') * weight;
  }
  if (negative) {
    out.count = -out.count;
    out.fraction = -out.fraction;
  }
  out.unit = trimmed(std::string_view(at, static_cast<std::size_t>(end - at)));
  return out;
}

std::optional<std::int64_t> scaled(const Quantity& quantity, std::int64_t factor) {
  constexpr auto limit = std::numeric_limits<std::int64_t>::max();
  if (quantity.count >= limit / factor || quantity.count <= -(limit / factor)) return {};
  return quantity.count * factor + std::llround(quantity.fraction * static_cast<double>(factor));
}

// Reads a text such as 1e+06. Helm writes large numbers in this way, and YAML reads them as texts.
std::optional<Quantity> with_exponent(const json::Value& value) {
  const auto* text = value.as_string();
  if (text == nullptr) return {};
  const auto digits = trimmed(*text);
  double number = 0;
  const auto* end = digits.data() + digits.size();
  const auto read = std::from_chars(digits.data(), end, number);
  return read.ec == std::errc{} && read.ptr == end ? quantity(number) : std::nullopt;
}

std::string quoted_word(const std::string& word) {
  if (!word.empty() && word.find_first_of(" \t\n\"'\\") == word.npos) return word;
  return shell_word(word);
}

}  // namespace

std::optional<bool> parse_switch(const json::Value& value) {
  if (const auto boolean = value.as_bool()) return boolean;
  if (value.is_null() || value.is_array() || value.is_object()) return {};
  const auto word = lower_case(trimmed(value.scalar_text()));
  for (const char* truth : {"on", "true", "yes", "1"})
    if (word == truth) return true;
  for (const char* lie : {"off", "false", "no", "0"})
    if (word == lie) return false;
  return {};
}

std::optional<std::int64_t> parse_integer(const json::Value& value) {
  auto found = quantity(value);
  if (found && !found->unit.empty()) found = with_exponent(value);
  return found ? scaled(*found, 1) : std::nullopt;
}

std::optional<Duration> parse_duration(const json::Value& value, Duration base) {
  const auto found = quantity(value);
  if (!found) return {};
  struct Unit {
    std::string_view name;
    std::int64_t nanoseconds;
  };
  static constexpr std::array<Unit, 6> units = {{{"us", 1'000},
                                                 {"ms", 1'000'000},
                                                 {"s", 1'000'000'000},
                                                 {"min", 60'000'000'000},
                                                 {"h", 3'600'000'000'000},
                                                 {"d", 86'400'000'000'000}}};
  std::int64_t factor = base.count();
  if (!found->unit.empty()) {
    const auto unit = std::ranges::find(units, found->unit, &Unit::name);
    if (unit == units.end()) return {};
    factor = unit->nanoseconds;
  }
  const auto total = scaled(*found, factor);
  return total ? std::optional(Duration(*total)) : std::nullopt;
}

std::optional<std::int64_t> parse_bytes(const json::Value& value) {
  const auto found = quantity(value);
  if (!found) return {};
  if (found->unit.empty() || found->unit == "B") return scaled(*found, 1);
  std::int64_t factor = 1;
  for (const std::string_view unit : {"kB", "MB", "GB", "TB"}) {
    factor *= 1024;
    if (found->unit == unit) return scaled(*found, factor);
  }
  return {};
}

bool is_set(const json::Value& value) noexcept {
  if (const auto boolean = value.as_bool()) return *boolean;
  if (const auto number = value.as_double()) return *number != 0;
  if (const auto* text = value.as_string()) return !text->empty();
  if (const auto* array = value.as_array()) return !array->empty();
  const auto* object = value.as_object();
  return object != nullptr && !object->empty();
}

json::Value parse_object(const json::Value& value) {
  if (value.is_object()) return value;
  const auto* items = value.as_array();
  if (items == nullptr || items->empty()) return {};
  auto out = json::Value::object();
  for (const auto& item : *items) {
    if (!item.is_object()) return {};
    for (const auto& [name, member] : *item.as_object()) out.set(name, member);
  }
  return out;
}

std::string parse_command(const json::Value& value) {
  if (const auto* text = value.as_string()) return *text;
  std::string out;
  const auto* words = value.as_array();
  if (words == nullptr) return out;
  for (const auto& word : *words) {
    if (word.is_array() || word.is_object()) return {};
    out += (out.empty() ? "" : " ") + quoted_word(word.scalar_text());
  }
  return out;
}

}  // namespace spilo
