// Reads settings that have the form of environment variables.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace common {

// flag_of() reads a value of the type flag, and number_of() reads a value of the type integer.
std::optional<bool> flag_of(std::string_view text);
std::optional<std::int64_t> number_of(std::string_view text);

// Reads variables, and records their names. So the log can name the variables that have no effect.
class Lookup {
 public:
  explicit Lookup(const std::map<std::string, std::string>& environment) : all(environment) {}

  // Returns the value of a variable, or null if it is not set or empty.
  const std::string* find(std::string_view name);

  const std::map<std::string, std::string>& all;
  std::set<std::string> used;
};

bool starts_with_any(std::string_view name, std::initializer_list<std::string_view> beginnings);

// Returns true for a variable that Kubernetes sets for a service, such as
// ETCD_PORT=tcp://10.0.0.1:2379 for the service etcd. It does not configure this program.
bool is_service_link(std::string_view name, std::string_view text);

}  // namespace common
