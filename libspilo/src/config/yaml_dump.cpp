#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <cmath>

#include "config/yaml.hpp"
#include "yaml_scalar.hpp"

namespace spilo::config {
namespace {

// If the text begins with a character that must be escaped, returns the length of that character in
// bytes, otherwise 0. Such characters are invisible, or YAML 1.1 reads them as the end of a line.
std::size_t hidden_character(std::string_view text) {
  const auto byte = [&](std::size_t at) {
    return at < text.size() ? static_cast<unsigned char>(text[at]) : 0U;
  };
  if (byte(0) < 0x20 || byte(0) == 0x7f) return 1;
  if (byte(0) < 0x80) return 0;
  if (byte(0) == 0xc2 && byte(1) < 0xa0) return 2;
  constexpr std::string_view others[] = {"\u2028", "\u2029", "\uFEFF", "\uFFFE", "\uFFFF"};
  return std::ranges::any_of(others, [&](auto each) { return text.starts_with(each); }) ? 3 : 0;
}

std::string escaped(std::string_view character) {
  const auto bits = [&](std::size_t at, unsigned mask) {
    return static_cast<unsigned char>(character[at]) & mask;
  };
  if (character.size() == 3)
    return fmt::format("\\u{:04x}", bits(0, 0x0f) << 12 | bits(1, 0x3f) << 6 | bits(2, 0x3f));
  return fmt::format("\\x{:02x}", bits(character.size() - 1, 0xff));
}

bool has_hidden(std::string_view text) {
  for (; !text.empty(); text.remove_prefix(1))
    if (hidden_character(text) > 0) return true;
  return false;
}

// Whether YAML's syntax allows this text without quotes in block style. The text might still be
// read as another type, such as a number: see is_ambiguous_plain().
bool fits_plain(std::string_view text) {
  constexpr std::string_view never_first = "#,[]{}&*!|>'\"%@`";
  if (text.empty() || text.front() == ' ' || text.back() == ' ') return false;
  if (text.starts_with("---") || text.starts_with("...")) return false;
  if (never_first.contains(text.front())) return false;
  const bool lone_indicator = text.size() == 1 || text[1] == ' ';
  if ((text.front() == '-' || text.front() == '?' || text.front() == ':') && lone_indicator)
    return false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == ':' && (i + 1 == text.size() || text[i + 1] == ' ')) return false;
    if (text[i] == '#' && i > 0 && text[i - 1] == ' ') return false;
  }
  return true;
}

std::string quoted(std::string_view text) {
  if (!has_hidden(text)) return "'" + boost::replace_all_copy(std::string(text), "'", "''") + "'";
  std::string out = "\"";
  for (; !text.empty(); text.remove_prefix(1)) {
    switch (text.front()) {
      case '"':
        out += "\\\"";
        break;
      case '\\':
        out += "\\\\";
        break;
      case '\n':
        out += "\\n";
        break;
      case '\t':
        out += "\\t";
        break;
      case '\r':
        out += "\\r";
        break;
      default:
        if (const auto size = hidden_character(text); size > 0) {
          out += escaped(text.substr(0, size));
          text.remove_prefix(size - 1);
        } else {
          out += text.front();
        }
    }
  }
  return out + "\"";
}

std::string text_scalar(std::string_view text) {
  const bool plain = fits_plain(text) && !has_hidden(text) && !is_ambiguous_plain(text);
  return plain ? std::string(text) : quoted(text);
}

std::string number_scalar(double number) {
  if (std::isnan(number)) return ".nan";
  if (std::isinf(number)) return number > 0 ? ".inf" : "-.inf";
  auto digits = fmt::format("{}", number);
  if (const auto e = digits.find('e'); !digits.contains('.')) {
    // A float without a decimal point would be read as text or as an integer.
    digits.insert(e == std::string::npos ? digits.size() : e, ".0");
  }
  return digits;
}

class Writer {
 public:
  explicit Writer(KeyOrder order) : order_(order) {}

  void root(const json::Value& value) {
    if (is_block(value))
      block(value, 0);
    else
      out_ += flat(value) + "\n";
  }
  std::string take() { return std::move(out_); }

 private:
  static bool is_block(const json::Value& value) {
    if (const auto* array = value.as_array()) return !array->empty();
    const auto* object = value.as_object();
    return object != nullptr && !object->empty();
  }

  static std::string flat(const json::Value& value) {
    if (value.is_null()) return "null";
    if (const auto boolean = value.as_bool()) return *boolean ? "true" : "false";
    if (const auto integer = value.as_int()) return fmt::format("{}", *integer);
    if (const auto number = value.as_double()) return number_scalar(*number);
    if (const auto* text = value.as_string()) return text_scalar(*text);
    return value.is_array() ? "[]" : "{}";
  }

  // Writes the value in lines that begin at `indent`. The caller has already indented the first
  // line.
  void block(const json::Value& value, std::size_t indent) {
    if (const auto* array = value.as_array())
      sequence(*array, indent);
    else
      mapping(*value.as_object(), indent);
  }

  void sequence(const json::Array& items, std::size_t indent) {
    bool first = true;
    for (const auto& item : items) {
      if (!first) out_.append(indent, ' ');
      first = false;
      out_ += "- ";
      if (is_block(item))
        block(item, indent + 2);
      else
        out_ += flat(item) + "\n";
    }
  }

  void mapping(const json::Object& members, std::size_t indent) {
    std::vector<const json::Member*> sorted;
    for (const auto& member : members) sorted.push_back(&member);
    if (order_ == KeyOrder::sorted)
      std::ranges::stable_sort(sorted, {}, [](const json::Member* member) -> const std::string& {
        return member->first;
      });
    bool first = true;
    for (const auto* member : sorted) {
      if (!first) out_.append(indent, ' ');
      first = false;
      const auto& [key, value] = *member;
      const auto name = text_scalar(key);
      // YAML limits a plain "key:" to 1,024 characters. A longer key needs a "?" before it.
      const bool is_long = name.size() > 1000;
      if (is_long) {
        out_ += "? " + name + "\n";
        out_.append(indent, ' ');
        out_ += ":";
      } else {
        out_ += name + ":";
      }
      if (!is_block(value)) {
        out_ += " " + flat(value) + "\n";
        continue;
      }
      // A list stands under its key without an indent of its own.
      const auto below = value.is_array() && !is_long ? indent : indent + 2;
      out_ += "\n";
      out_.append(below, ' ');
      block(value, below);
    }
  }

  KeyOrder order_;
  std::string out_;
};

}  // namespace

std::string dump_yaml(const json::Value& value, KeyOrder order) {
  Writer writer(order);
  writer.root(value);
  return writer.take();
}

}  // namespace spilo::config
