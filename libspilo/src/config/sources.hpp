// Merges configuration files, directories with such files, and environment variables into one
// document.
#pragma once

#include <string>
#include <vector>

#include "reporter.hpp"
#include "settings_table.hpp"

namespace spilo::config {

enum class Purpose { node, ctl };  // ctl: does not read the passwords of PostgreSQL's accounts

// Merges all sources of the configuration, and reads the files with secrets. Problems go to
// `report`. The document is then as complete as possible, so that the rest of it can still be
// checked.
json::Value gather(const std::vector<std::string>& paths,
                   const Environment& environment,
                   Purpose purpose,
                   Reporter& report,
                   const std::vector<std::string>& own_stores = {});

// Sets the value at a path such as "a.b.c", and creates missing objects.
void set_path(json::Value& document, std::string_view dotted, json::Value value);

// An environment variable. `name` is without the prefix PATRONI_ or SPILO_. `path` is the key that
// the variable sets.
struct Variable {
  std::string name;
  std::string path;
  Kind kind = Kind::text;
};
// Returns all variables that set a key. They are derived from the tables of settings.
std::vector<Variable> variables();

// Sets the values of the variables PATRONI_* and SPILO_* in the document.
void apply_environment(json::Value& document,
                       const Environment& environment,
                       Reporter& report,
                       const std::vector<std::string>& own_stores = {});

// Returns the value of SPILO_<name>, else of PATRONI_<name>. An empty variable counts as not set.
const std::string* find_variable(const Environment& environment, std::string_view name);

// Whether a key with this name holds a secret, whose value must not appear in messages.
bool is_secret(std::string_view key) noexcept;

}  // namespace spilo::config
