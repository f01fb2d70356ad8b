// Internal.
// The example configuration that `spilod --generate-sample-config` writes.
#pragma once

#include <string>

namespace spilo::config {

// Returns an example of a node's configuration file. It sets everything that the first node of a
// cluster needs, and shows the default of every other setting as a comment. `host` is this
// machine's name, and `bin_dir` is the directory with PostgreSQL's programs.
std::string sample_config(const std::string& host, const std::string& bin_dir);

// 128 random bits in hexadecimal digits.
std::string random_password();

}  // namespace spilo::config
