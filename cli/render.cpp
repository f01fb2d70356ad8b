#include "cli/render.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "cli/yaml_text.hpp"
#include "core/code_point.hpp"

namespace spilo::cli {
namespace {

// Removes the first line of `text`, and returns it.
std::string_view take_cell_line(std::string_view& text) {
  const auto line = text.substr(0, text.find('\n'));
  text.remove_prefix(std::min(text.size(), line.size() + 1));
  return line;
}

// The result is a view of `cell` or of `buffer`.
std::string_view cell_text(const json::Value& cell, std::string& buffer) {
  if (const auto* text = cell.as_string()) return *text;
  buffer = cell.is_null() ? std::string() : cell.scalar_text();
  return buffer;
}

struct BoxColumn {
  std::size_t index = 0;  // in a row of the table
  bool right = false;
  std::size_t width = 0;
  std::string_view rest;  // the lines of the present cell that are not drawn yet
  std::string buffer;
};

void draw_cells(std::string& out, std::vector<BoxColumn>& columns) {
  for (bool more = true; std::exchange(more, false);) {
    for (auto& column : columns) {
      const auto size = column.rest.size();
      const auto line = take_cell_line(column.rest);
      more = more || line.size() < size;
      const auto fill = column.width - display_width(line);
      out.append("| ").append(column.right ? fill : 0, ' ');
      out.append(line).append(column.right ? 1 : fill + 1, ' ');
    }
    out += "|\n";
  }
}

// Writes the title over the top border of the table, between the two corners.
std::string with_title(std::string rule, std::string_view title) {
  const std::size_t border = rule.size() - 1;
  if (title.empty() || border < 2) return rule;
  const std::size_t room = border - 2;
  std::string shown(title);
  while (display_width(shown) > room) {
    do shown.pop_back();
    while (!shown.empty() && (static_cast<unsigned char>(shown.back()) & 0xc0) == 0x80);
  }
  return "+" + shown + rule.substr(1 + display_width(shown));
}

json::Value as_objects(const Table& table) {
  json::Value list = json::Value::array();
  for (const auto& row : table.rows) {
    json::Value item = json::Value::object();
    for (std::size_t i = 0; i < row.size(); ++i) {
      if (table.drop_empty && row[i] == json::Value("")) continue;
      item.set(table.columns[i].name, row[i]);
    }
    list.push(std::move(item));
  }
  return list;
}

std::string render_tsv(const Table& table) {
  std::string out;
  std::string buffer;
  for (std::size_t i = 0; table.headings && i < table.columns.size(); ++i)
    append_tsv(out, table, i, table.columns[i].name);
  for (const auto& row : table.rows)
    for (std::size_t i = 0; i < row.size(); ++i)
      append_tsv(out, table, i, cell_text(row[i], buffer));
  return out;
}

// If any cell has more than one line, there is a border between all rows.
std::string render_box(const Table& table) {
  std::vector<BoxColumn> columns;
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    const auto& column = table.columns[i];
    const std::string_view heading = column.heading.empty() ? column.name : column.heading;
    if (!column.machine_only) columns.push_back({i, column.right, display_width(heading), heading});
  }

  bool tall = false;
  for (const auto& row : table.rows)
    for (auto& column : columns) {
      auto text = cell_text(row[column.index], column.buffer);
      tall = tall || text.contains('\n');
      while (!text.empty())
        column.width = std::max(column.width, display_width(take_cell_line(text)));
    }
  std::string rule = "+";
  for (const auto& column : columns) rule.append(column.width + 2, '-').append("+");
  rule += "\n";

  auto out = with_title(rule, table.title);
  out.reserve(rule.size() * (table.rows.size() + 4));
  draw_cells(out, columns);
  out += rule;
  for (const auto& row : table.rows) {
    for (auto& column : columns) column.rest = cell_text(row[column.index], column.buffer);
    draw_cells(out, columns);
    if (tall && &row != &table.rows.back()) out += rule;
  }
  out += rule;
  return out;
}

}  // namespace

std::optional<Format> parse_format(std::string_view name) noexcept {
  if (name == "pretty" || name == "table") return Format::pretty;
  if (name == "topology") return Format::topology;
  if (name == "tsv") return Format::tsv;
  if (name == "json") return Format::json;
  if (name == "yaml" || name == "yml") return Format::yaml;
  return std::nullopt;
}

std::size_t display_width(std::string_view text) noexcept {
  std::size_t width = 0;
  while (width < text.size() && static_cast<unsigned char>(text[width]) < 0x80) ++width;
  text.remove_prefix(width);
  while (!text.empty()) {
    const auto code = take_code_point(text);
    const bool combining = (code >= 0x300 && code <= 0x36f) || code == 0x200d || code == 0xfe0f;
    const bool wide = (code >= 0x1100 && code <= 0x115f) || (code >= 0x2e80 && code <= 0xa4cf) ||
                      (code >= 0xac00 && code <= 0xd7a3) || (code >= 0xf900 && code <= 0xfaff) ||
                      (code >= 0xfe30 && code <= 0xfe6f) || (code >= 0xff00 && code <= 0xff60) ||
                      (code >= 0xffe0 && code <= 0xffe6) || (code >= 0x1f300 && code <= 0x1faff) ||
                      (code >= 0x20000 && code <= 0x3fffd);
    width += combining ? 0 : wide ? 2 : 1;
  }
  return width;
}

std::int64_t lag_in_mb(std::int64_t bytes) noexcept {
  constexpr std::int64_t mib = 1024 * 1024;
  const std::int64_t whole = bytes / mib;
  const std::int64_t twice_rest = 2 * (bytes % mib);
  if (twice_rest > mib || (twice_rest == mib && whole % 2 != 0)) return whole + 1;
  return whole;
}

std::string title_case(std::string_view snake) {
  std::string out;
  bool start = true;
  for (const char letter : snake) {
    const char shown = letter == '_' ? ' ' : letter;
    const bool lower = shown >= 'a' && shown <= 'z';
    out += start && lower ? static_cast<char>(shown - 'a' + 'A') : shown;
    start = shown == ' ';
  }
  return out;
}

void append_tsv(std::string& out, const Table& table, std::size_t column, std::string_view text) {
  const auto from = out.size();
  out += text;
  // A line feed or a tab would end the row or the column.
  for (const char end : {'\n', '\t'})
    for (auto at = out.find(end, from); at != out.npos; at = out.find(end, at)) out[at] = ' ';
  out += column + 1 == table.columns.size() ? std::string_view("\n")
                                            : std::string_view(table.delimiter);
}

std::string render(const Table& table, Format format) {
  switch (format) {
    case Format::pretty:
    case Format::topology:
      return render_box(table);
    case Format::tsv:
      return render_tsv(table);
    case Format::json:
      return json::dump(as_objects(table), json::Style::spaced) + "\n";
    case Format::yaml:
      return yaml_text(as_objects(table)) + "\n";
  }
  return {};
}

std::string phase_line(const ReportedDecision& decision, WallTime start) {
  const auto since = static_cast<double>((decision.time - start).count()) / 1000.0;
  return fmt::format(
      "{:>9.3f} s  {:<12} {:<18} {}", since, decision.node, decision.phase(), decision.sentence);
}

}  // namespace spilo::cli
