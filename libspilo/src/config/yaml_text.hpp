// The encodings and line ends of a YAML file.
#pragma once

#include <string>
#include <string_view>

namespace spilo::config {

// Converts UTF-16 with a byte order mark, which Windows programs write. Also converts lines that
// end with a carriage return alone. Invalid UTF-16 is returned unchanged, and the caller reports
// it.
std::string as_utf8(std::string_view text);

}  // namespace spilo::config
