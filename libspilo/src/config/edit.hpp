// Changes a configuration document in the same way as the options of `spiloctl edit-config`. No
// I/O.
#pragma once

#include <string>
#include <string_view>

#include "spilo/core/error.hpp"
#include "spilo/core/json.hpp"

namespace spilo::config {

// Applies "a.b.c=value", the argument of the option -s. The value is YAML. Missing objects are
// created. null or an empty value removes the key, and also the objects that are then empty.
//
// Parameter names can contain dots. So below postgresql.parameters, the rest of the path is one
// key.
//
// Fails with errc::invalid_argument if there is no "=", a key is empty, or the value is no YAML.
// `config` is then unchanged.
Result<void> apply_setting(json::Value& config, std::string_view assignment);

// Applies "name=value", the argument of the option -p, to a key below postgresql.parameters. In all
// other respects it does the same as apply_setting().
Result<void> apply_parameter(json::Value& config, std::string_view assignment);

// Returns the differences in the format of `diff -u`, with three unchanged lines before and after
// each. Returns an empty text if there are none. Unlike `diff`, it does not report a missing
// newline at the end.
std::string unified_diff(std::string_view before, std::string_view after);

}  // namespace spilo::config
