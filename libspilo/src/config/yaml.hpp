// Converts YAML to json::Value and back. The rules are those of YAML 1.1, as in Patroni: on, off,
// yes and no are booleans, 010 is 8, 0x1F is 31, 1:30 is 90, 1_000 is 1000, 1e3 is text, dates are
// text. Quoted scalars are text. The functions have no state.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/error.hpp"
#include "spilo/core/json.hpp"

namespace spilo::config {

struct YamlDocument {
  struct Duplicate {
    std::string path;  // "postgresql.parameters.work_mem"
    int line = 0;
    int first_line = 0;
  };
  json::Value value;                 // null for an empty document; keys in their order in the file
  std::map<std::string, int> lines;  // dotted path of each key -> its line, from 1
  // Keys that occur more than once in the same mapping. `value` has the last occurrence.
  std::vector<Duplicate> duplicates;
};

// Reads one YAML document, and resolves anchors, aliases and merge keys (<<). Fails with
// errc::invalid_argument, line and column if the text:
//   is no YAML, or has several documents
//   is nested deeper than 64 levels, or has more than 100,000 values after its aliases are resolved
//   has application-specific tags
Result<YamlDocument> parse_yaml(std::string_view text);

// Reads one YAML value in the form in which it could stand after "key: ", such as the value in
// `edit-config -s key=value`. An empty text is null.
Result<json::Value> parse_yaml_value(std::string_view text);

enum class KeyOrder { as_is, sorted };
// Writes YAML in the format of `show-config`: block style, without indentation of lists. Text is
// quoted only if YAML 1.1 would otherwise read it as another value. If the result is read again, it
// gives the same value.
std::string dump_yaml(const json::Value& value, KeyOrder order = KeyOrder::sorted);

}  // namespace spilo::config
