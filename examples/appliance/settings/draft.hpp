// The unfinished configuration of a node. configure() completes it in several steps, and each step
// sees the values that the earlier steps have set.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "appliance/settings/configure.hpp"
#include "appliance/settings/variables.hpp"

namespace appliance {

inline const std::string by_default = "default";  // the source of a value that no variable has set

class Draft {
 public:
  Draft(const spilo::config::Environment& given_environment, const Facts& given_facts);

  // ---- environment variables

  // Returns the value of a variable, or null if it is not set or empty.
  const std::string* given(std::string_view name) const;
  // Returns the value of a variable, or its default from the table in variables.cpp.
  std::string value(std::string_view name) const;
  // Returns the source of a value, for messages: `name`, or `by_default` if this variable is not
  // set.
  std::string source(std::string_view name) const;
  bool flag(std::string_view name) const;
  std::int64_t port(std::string_view name);
  std::string path(std::string_view name, const std::string& otherwise = {});

  // Adds an error. Its text is `name` followed by `sentence`.
  void error(std::string_view name, std::string_view sentence);
  void warning(std::string_view name, std::string_view sentence);

  // ---- the agent's configuration

  using Source = std::function<std::string(const std::string& key)>;
  void merge(const spilo::json::Value& from, const Source& source);
  void set(std::string_view key, spilo::json::Value value, const std::string& source);
  const spilo::json::Value* find(std::string_view key) const;
  // Returns the value of `key` as text, or an empty text if it is not set.
  std::string text(std::string_view key) const;
  // Returns the name of the variable that has set `key`, or `otherwise` if no variable has set it.
  std::string source_of(const std::string& key, const std::string& otherwise) const;

  // Returns a parameter of PostgreSQL that is set for the node or for the cluster, or null.
  const spilo::json::Value* parameter(const std::string& name) const;
  // Sets a parameter of PostgreSQL if the user has not set it. `section` is "postgresql" for this
  // node, or "bootstrap.dcs.postgresql" for the cluster.
  void derive(const std::string& section,
              const std::string& name,
              spilo::json::Value setting,
              const std::string& from);

  const spilo::config::Environment& environment;
  mutable common::Lookup lookup;
  const Facts& facts;
  Configuration out;
  // By the section of a store: the variable that has switched this store on.
  std::map<std::string, std::string> store_switches;
  // True if a variable of the agent could not be read. This error is already reported. The
  // variable's value is missing in the configuration, which must not be reported as a second error.
  bool incomplete = false;

 private:
  void forget(const std::string& key);
  void merge(spilo::json::Value& target,
             const spilo::json::Value& from,
             const std::string& prefix,
             const Source& source);
};

// Returns true if `value` switches a boolean parameter of PostgreSQL on.
bool switched_on(const spilo::json::Value* value);
// quoted_name() quotes a name for pg_hba.conf or SQL, and quoted_text() quotes a text for SQL.
std::string quoted_name(std::string_view name);
std::string quoted_text(std::string_view text);
// Returns one setting for a connection string of libpq, with the necessary quotes.
std::string connection_setting(std::string_view name, std::string_view value);

}  // namespace appliance
