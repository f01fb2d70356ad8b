// Tables as values, and their output in patronictl's formats. Pure functions: no terminal, files or
// clock.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/reported_decisions.hpp"
#include "spilo/core/json.hpp"

namespace spilo::cli {

enum class Format { pretty, topology, tsv, json, yaml };

// Reads the name of a format: "pretty" (also "table"), "topology", "tsv", "json", "yaml" or "yml".
std::optional<Format> parse_format(std::string_view name) noexcept;

struct Column {
  std::string name;           // in tsv, json and yaml
  std::string heading;        // in tables for people; empty: same as `name`
  bool right = false;         // numbers and positions are aligned to the right
  bool machine_only = false;  // left out of tables for people, because the title has it
};

struct Table {
  std::string title;  // written over the top border; empty: none
  std::vector<Column> columns;
  std::vector<std::vector<json::Value>> rows;  // each as long as `columns`
  bool drop_empty = false;                     // json and yaml leave out cells that are empty text
  bool headings = true;                        // tsv begins with the names of the columns
  std::string delimiter = "\t";                // between the cells of tsv
};

// The result ends with a line feed. YAML ends with an additional empty line, as in Patroni.
std::string render(const Table& table, Format format);

// Appends one cell in the format tsv, with the delimiter or the line feed that follows it.
void append_tsv(std::string& out, const Table& table, std::size_t column, std::string_view text);

// Returns the number of columns that `text` takes on a terminal. Wide characters count as two,
// combining characters as none.
std::size_t display_width(std::string_view text) noexcept;

// Converts bytes to MiB and rounds the result. A half is rounded to the even neighbour.
std::int64_t lag_in_mb(std::int64_t bytes) noexcept;

// Converts "sync_standby" to "Sync Standby".
std::string title_case(std::string_view snake);

// Formats one line: "  0.012 s  n1        checkpoint      sentence". The first column is the time
// since `start`.
std::string phase_line(const ReportedDecision& decision, WallTime start);

}  // namespace spilo::cli
