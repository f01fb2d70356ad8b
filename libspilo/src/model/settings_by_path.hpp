// The keys of the section `postgresql` in which a node's file overrides the cluster's configuration.
#pragma once

#include <map>
#include <string>

#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"

namespace spilo {

inline std::string path_of_parameter(const std::string& name) {
  return "postgresql.parameters." + lower_case(name);
}

// Returns the values by paths such as postgresql.pg_hba and postgresql.parameters.work_mem. It omits
// the settings that only the cluster's configuration can set. `section` may be null.
inline std::map<std::string, json::Value> settings_by_path(const json::Value* section) {
  std::map<std::string, json::Value> out;
  if (section == nullptr || !section->is_object()) return out;

  for (const auto& [key, value] : *section->as_object()) {
    if (value.is_null() || key == "use_slots") continue;
    if (!key.starts_with("parameters") || !value.is_object()) {
      out["postgresql." + key] = value;
      continue;
    }
    for (const auto& [name, setting] : *value.as_object())
      if (!setting.is_null() && shared_parameter(lower_case(name)) == nullptr)
        out["postgresql." + key + '.' + lower_case(name)] = setting;
  }
  return out;
}

}  // namespace spilo
