#include "yaml_mistake.hpp"

#include <fmt/format.h>
#include <yaml-cpp/exceptions.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "core/lines.hpp"

namespace spilo::config {
namespace {

constexpr auto npos = std::string_view::npos;

// Characters that look like characters with a meaning in YAML. They get into a configuration when a
// user copies text from a web page or a word processor.
struct Lookalike {
  std::string_view letter;
  std::string_view advice;
  bool only_first = false;  // harmless after the beginning of a line
};
constexpr Lookalike lookalikes[] = {
    {"\u00A0", "a non-breaking space (U+00A0): replace it by a blank"},
    {"\u3000", "an ideographic space (U+3000): replace it by a blank"},
    {"\uFF1A", "a full-width colon (U+FF1A): write : and a blank"},
    {"\u2013", "a dash (U+2013): write -", true},
    {"\u2014", "a dash (U+2014): write -", true},
    {"\u2022", "a bullet (U+2022): write -", true}};

class Explainer {
 public:
  explicit Explainer(std::string_view text) : lines_(split_lines(text)) {}

  YamlMistake explain(YamlMistake found) const {
    // Some messages of yaml-cpp end with a colon and a part of the user's text. Remove this part,
    // because it might be a password.
    found.what.resize(std::min(found.what.find(':'), found.what.size()));
    const int here = std::clamp(found.line, 0, static_cast<int>(lines_.size()) - 1);
    const int before = content_before(here);
    if (auto mistake = odd_letter(here)) return std::move(*mistake);
    if (found.what == YAML::ErrorMsg::MAP_VALUE)
      if (auto mistake = odd_letter(before)) return std::move(*mistake);
    if (auto mistake = broken_quotes(found.line)) return std::move(*mistake);
    if (auto mistake = special_sign(here, found.column)) return std::move(*mistake);
    if (auto mistake = text_after_bracket(here)) return std::move(*mistake);
    if (found.what == YAML::ErrorMsg::MAP_VALUE) return second_colon(here, before, found.column);
    if (found.what == YAML::ErrorMsg::BLOCK_ENTRY)
      found.what = "a list begins on the line below its key";
    const bool unfinished =
        found.what == YAML::ErrorMsg::END_OF_MAP || found.what == YAML::ErrorMsg::END_OF_SEQ;
    if (found.what == YAML::ErrorMsg::END_OF_MAP) {
      const auto line = lines_[static_cast<std::size_t>(here)];
      if (line.substr(std::min(line.find_first_not_of(' '), line.size())).starts_with("- "))
        return {here, begin(here), "a list entry among keys: put it below the key of the list"};
      if (lacks_colon(here)) return missing_colon(here);
    }
    if (unfinished && found.column > 0 && found.column == begin(here)) {
      // The line above probably lacks a colon or the blank after it: see second_colon(). yaml-cpp
      // reports this in another way if a comment follows that line, because a comment ends the
      // value.
      if (before >= 0 && begin(before) == begin(here))
        return second_colon(here, before, found.column);
      found.what = "no line above begins in this column: align the keys that belong together";
    }
    return found;
  }

 private:
  static YamlMistake at(int line, std::size_t column, std::string what) {
    return {line, static_cast<int>(column), std::move(what)};
  }

  // The column of the first letter; -1 in an empty line.
  int begin(int line) const {
    const auto found = lines_[static_cast<std::size_t>(line)].find_first_not_of(" \t\r");
    return found == npos ? -1 : static_cast<int>(found);
  }

  // The last line before `line` that is neither empty nor a comment; -1: there is none.
  int content_before(int line) const {
    for (--line; line >= 0; --line)
      if (const int first = begin(line);
          first >= 0 &&
          lines_[static_cast<std::size_t>(line)][static_cast<std::size_t>(first)] != '#')
        break;
    return line;
  }

  std::optional<YamlMistake> odd_letter(int number) const {
    if (number < 0) return {};
    const auto line = lines_[static_cast<std::size_t>(number)];
    const auto content = line.substr(0, line.find(" #"));
    const auto first = line.find_first_not_of(" \t");
    if (first == npos) return {};
    if (line.substr(first).starts_with("```"))
      return at(number, first, "``` marks an example in a page and is not YAML: remove this line");
    for (const auto& one : lookalikes)
      if (const auto found = content.find(one.letter);
          found != npos && (!one.only_first || found == first))
        return at(number, found, std::string(one.advice));
    if (const auto tab = line.find('\t'); tab <= first)
      return at(number, tab, "a tab: indent with blanks");
    return {};
  }

  // Finds a value without a closing quote, or with text after the closing quote. `noticed` is the
  // line in which yaml-cpp noticed the mistake. For YAML, a value without a closing quote goes on
  // up to the next quote, which may be many lines below.
  std::optional<YamlMistake> broken_quotes(int noticed) const {
    char quote = 0;
    std::pair<int, std::size_t> opened;
    const auto unclosed = [&] {
      return at(opened.first, opened.second, "this quote has no end: close it on the same line");
    };
    for (int n = 0; n < static_cast<int>(lines_.size()) && (n <= noticed || quote != 0); ++n) {
      const auto line = lines_[static_cast<std::size_t>(n)];
      for (std::size_t i = 0; i < line.size(); ++i) {
        if (quote == 0) {
          if (line[i] == '#' && (i == 0 || line[i - 1] == ' ')) break;
          if ((line[i] != '"' && line[i] != '\'') || !begins_value(line, i)) continue;
          quote = line[i];
          opened = {n, i};
        } else if ((quote == '"' && line[i] == '\\') ||
                   (quote == '\'' && line.substr(i).starts_with("''"))) {
          ++i;
        } else if (line[i] == quote) {
          quote = 0;
          const auto next = line.find_first_not_of(" \t\r", i + 1);
          const bool in_flow = line.substr(0, i).find_first_of("[{") != npos;
          const bool ends = next == npos || line[next] == ':' || line[next] == '#' ||
                            (in_flow && std::string_view(",]}").find(line[next]) != npos);
          if (ends || n < noticed) continue;
          if (opened.first != n) return unclosed();
          return at(n, next, "text after the closing quote: put the whole value in quotes");
        }
      }
    }
    return quote == 0 ? std::nullopt : std::optional(unclosed());
  }

  static bool begins_value(std::string_view line, std::size_t column) {
    const auto before = line.substr(0, column).find_last_not_of(" \t");
    return before == npos || std::string_view(":,[{").find(line[before]) != npos ||
           (line[before] == '-' && before + 1 < column);
  }

  std::optional<YamlMistake> special_sign(int number, int column) const {
    const auto line = lines_[static_cast<std::size_t>(number)];
    for (const auto near : {column, column - 1}) {
      if (near < 0 || near >= static_cast<int>(line.size())) continue;
      const char sign = line[static_cast<std::size_t>(near)];
      if (std::string_view("*&!%@`").find(sign) != npos)
        return YamlMistake{number,
                           near,
                           fmt::format("a value that begins with {} has another meaning in YAML: "
                                       "put it in quotes",
                                       sign)};
    }
    return {};
  }

  // Finds a value such as [::]:8008.
  std::optional<YamlMistake> text_after_bracket(int number) const {
    const auto line = lines_[static_cast<std::size_t>(number)];
    const auto colon = line.find(": ");
    const auto value = line.find_first_not_of(" -", colon == npos ? 0 : colon + 1);
    if (value == npos || (line[value] != '[' && line[value] != '{')) return {};
    int depth = 0;
    auto end = value;
    for (; end < line.size(); ++end) {
      if (line[end] == '[' || line[end] == '{') ++depth;
      if ((line[end] == ']' || line[end] == '}') && --depth == 0) break;
    }
    const auto next = line.find_first_not_of(" \t\r", std::min(end + 1, line.size()));
    if (next == npos || line[next] == '#') return {};
    return at(number,
              value,
              fmt::format("a value that begins with {} is read as {}: put it in quotes",
                          line[value],
                          line[value] == '[' ? "a list" : "an object"));
  }

  // Explains why YAML has found a second colon in one value. There are three possible reasons: the
  // value itself contains a colon, the line above lacks a colon or the blank after it, or this line
  // is indented further than the line above and so continues the value there.
  YamlMistake second_colon(int here, int before, int column) const {
    const auto line = lines_[static_cast<std::size_t>(here)];
    if (before < 0 || column > static_cast<int>(std::min(line.find(": "), line.size())))
      return {here, column, "a second colon in one line: put the value in quotes"};
    if (begin(here) > begin(before))
      return {
          here,
          begin(here),
          "this line is indented further than the line above, so YAML reads it as a part of that "
          "value: align it with the other keys"};
    return missing_colon(before);
  }

  // Whether this line has neither a colon and a blank nor a colon at its end, and is no list entry.
  bool lacks_colon(int number) const {
    auto line = lines_[static_cast<std::size_t>(number)];
    line = line.substr(0, line.find(" #"));
    const auto first = line.find_first_not_of(" \t\r");
    const auto last = line.find_last_not_of(" \t\r");
    return first != npos && line[first] != '-' && line[last] != ':' && line.find(": ") == npos;
  }

  YamlMistake missing_colon(int number) const {
    const auto colon = lines_[static_cast<std::size_t>(number)].find(':');
    if (colon != npos) return at(number, colon, "a blank is missing after this colon");
    return {number, begin(number), "a colon and a blank are missing between key and value"};
  }

  std::vector<std::string_view> lines_;
};

}  // namespace

YamlMistake explained(std::string_view text, YamlMistake found) {
  if (found.line < 0 || text.empty()) return found;
  return Explainer(text).explain(std::move(found));
}

}  // namespace spilo::config
