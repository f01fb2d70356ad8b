// For programs that write a node's configuration, such as `spilod --generate-sample-config`.
#pragma once

#include <string>
#include <vector>

#include "spilo/core/json.hpp"

namespace spilo::config {

// Returns an example of a node's configuration file. It sets everything that the first node of a
// cluster needs, and shows the default of every other setting as a comment. `host` is this
// machine's name, and `bin_dir` is the directory with PostgreSQL's programs.
std::string sample_config(const std::string& host, const std::string& bin_dir);

// The top-level keys that can configure a store in `document`: the sections of the registered
// stores, and that of the plug-in which `store_plugin` names. Loads no plug-in.
std::vector<std::string> store_sections(const json::Value& document);

// 128 random bits in hexadecimal digits.
std::string random_password();

}  // namespace spilo::config
